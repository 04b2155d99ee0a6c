//! Ciphers and versions of TLS that connections may have: `tls-protocols`, `tls-ciphers` and `tls-ciphersuites`, as OpenSSL reads them.

use redoubt_config::TlsValues;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{CipherSuite, SupportedProtocolVersion, version};

/// A cipher suite of TLS 1.2, with its OpenSSL name and the OpenSSL groups that it belongs to.
struct Cipher(&'static str, CipherSuite, &'static [&'static str]);

/// Groups that have all ciphers of TLS 1.2 that there are here.
const ALL: [&str; 10] =
    ["DEFAULT", "PROFILE=SYSTEM", "ALL", "HIGH", "ECDHE", "EECDH", "kECDHE", "kEECDH", "AEAD", "TLSv1.2"];

/// The ciphers of TLS 1.2, best first.
const CIPHERS: [Cipher; 6] = [
    Cipher(
        "ECDHE-ECDSA-AES256-GCM-SHA384",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        &["ECDSA", "aECDSA", "AES", "AES256", "AESGCM", "FIPS"],
    ),
    Cipher(
        "ECDHE-RSA-AES256-GCM-SHA384",
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        &["aRSA", "AES", "AES256", "AESGCM", "FIPS"],
    ),
    Cipher(
        "ECDHE-ECDSA-CHACHA20-POLY1305",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        &["ECDSA", "aECDSA", "CHACHA20"],
    ),
    Cipher(
        "ECDHE-RSA-CHACHA20-POLY1305",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        &["aRSA", "CHACHA20"],
    ),
    Cipher(
        "ECDHE-ECDSA-AES128-GCM-SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        &["ECDSA", "aECDSA", "AES", "AES128", "AESGCM", "FIPS"],
    ),
    Cipher(
        "ECDHE-RSA-AES128-GCM-SHA256",
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        &["aRSA", "AES", "AES128", "AESGCM", "FIPS"],
    ),
];

/// The ciphers of TLS 1.3, best first.
const SUITES: [(&str, CipherSuite); 3] = [
    ("TLS_AES_256_GCM_SHA384", CipherSuite::TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
    ("TLS_AES_128_GCM_SHA256", CipherSuite::TLS13_AES_128_GCM_SHA256),
];

impl Cipher {
    /// True if a word of `tls-ciphers` means this cipher: its name, a group, or groups with `+` between them.
    fn is_meant(&self, word: &str) -> bool {
        let is_in = |group: &str| ALL.contains(&group) || self.2.contains(&group);
        word == self.0 || word.split('+').all(is_in)
    }
}

/// The ciphers of TLS 1.2 that a list leaves, in its order. Words that are not known mean nothing, as in OpenSSL.
///
/// Rules: <https://docs.openssl.org/master/man1/openssl-ciphers/#cipher-list-format>
fn chosen(list: &str) -> Vec<CipherSuite> {
    let (mut on, mut never): (Vec<&Cipher>, Vec<CipherSuite>) = (Vec::new(), Vec::new());
    for word in list.split([':', ',', ' ']) {
        let (action, name) = match word.chars().next() {
            Some(action @ ('!' | '-' | '+')) => (action, &word[1..]),
            _ => (' ', word),
        };
        let meant: Vec<&Cipher> =
            CIPHERS.iter().filter(|cipher| cipher.is_meant(name) && !never.contains(&cipher.1)).collect();
        let is_on = |cipher: &&Cipher, on: &[&Cipher]| on.iter().any(|other| other.1 == cipher.1);
        let further: Vec<&Cipher> = match action {
            ' ' => meant.iter().copied().filter(|cipher| !is_on(cipher, &on)).collect(),
            '+' => meant.iter().copied().filter(|cipher| is_on(cipher, &on)).collect(),
            _ => Vec::new(),
        };
        if action != ' ' {
            on.retain(|cipher| !is_on(cipher, &meant));
        }
        if action == '!' {
            never.extend(meant.iter().map(|cipher| cipher.1));
        }
        on.extend(further);
    }
    on.iter().map(|cipher| cipher.1).collect()
}

/// Builds the rustls crypto provider with the cipher suites of `tls-ciphersuites` and `tls-ciphers`, in their order.
/// Fails if either leaves none.
pub(super) fn provider(values: &TlsValues) -> Result<CryptoProvider, String> {
    let named = |name: &str| SUITES.iter().find(|(known, _)| *known == name).map(|(_, suite)| *suite);
    let new = match values.ciphersuites.trim() {
        "" => SUITES.map(|(_, suite)| suite).to_vec(),
        list => list.split(':').filter_map(named).collect(),
    };
    let old = chosen(if values.ciphers.trim().is_empty() { "DEFAULT" } else { &values.ciphers });
    for (setting, value, left) in
        [("tls-ciphersuites", &values.ciphersuites, &new), ("tls-ciphers", &values.ciphers, &old)]
    {
        if left.is_empty() {
            return Err(format!("{setting}: none of the ciphers '{value}' is supported"));
        }
    }
    let mut provider = aws_lc_rs::default_provider();
    let all = std::mem::take(&mut provider.cipher_suites);
    let wanted = new.iter().chain(&old);
    provider.cipher_suites =
        wanted.filter_map(|wanted| all.iter().find(|suite| suite.suite() == *wanted).copied()).collect();
    Ok(provider)
}

/// Parses `tls-protocols`, spelled as in Redis, into the TLS versions to offer. An empty setting means 1.2 and 1.3.
pub(super) fn versions(setting: &str) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let mut versions = Vec::new();
    for name in setting.split_whitespace() {
        match name.to_ascii_lowercase().as_str() {
            "tlsv1.3" => versions.push(&version::TLS13),
            "tlsv1.2" => versions.push(&version::TLS12),
            "tlsv1" | "tlsv1.1" => {
                tracing::warn!("{name} is not offered: it is broken. Clients need TLSv1.2 or newer");
            }
            _ => return Err(format!("tls-protocols: '{name}' is none; TLSv1.2 and TLSv1.3 are")),
        }
    }
    if setting.trim().is_empty() {
        versions = vec![&version::TLS13, &version::TLS12];
    }
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names without what they have in common. The expected lists are those of `openssl ciphers -tls1_2 -s`, as far as there are such
    /// ciphers here.
    fn left(list: &str) -> String {
        let name =
            |suite: &CipherSuite| CIPHERS.iter().find(|cipher| cipher.1 == *suite).map(|cipher| cipher.0);
        let names: Vec<&str> = chosen(list).iter().filter_map(name).collect();
        names.join(" ").replace("ECDHE-", "").replace("-GCM-SHA384", "").replace("-GCM-SHA256", "")
    }

    #[test]
    fn lists_mean_what_they_mean_to_openssl() {
        for (list, expected) in [
            ("DEFAULT:!AES128", "ECDSA-AES256 RSA-AES256 ECDSA-CHACHA20-POLY1305 RSA-CHACHA20-POLY1305"),
            ("HIGH:!aNULL:!MD5:!CHACHA20:-ECDSA", "RSA-AES256 RSA-AES128"),
            ("ECDHE-RSA-AES128-GCM-SHA256:ECDHE+AESGCM+aRSA", "RSA-AES128 RSA-AES256"),
            ("ECDHE+AES256:+aECDSA", "RSA-AES256 ECDSA-AES256"),
            ("!AES:ALL", "ECDSA-CHACHA20-POLY1305 RSA-CHACHA20-POLY1305"),
            ("AES128-SHA:NULL", ""),
        ] {
            assert_eq!(left(list), expected, "{list}");
        }
    }
}
