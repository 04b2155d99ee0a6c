//! Certificates and keys in the files that the settings name, in all forms that OpenSSL reads.

use aes::{Aes128, Aes192, Aes256};
use base64ct::{Base64, Encoding};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::TdesEde3;
use md5::{Digest, Md5};
use pkcs8::EncryptedPrivateKeyInfoRef;
use redoubt_config::TlsValues;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use x509_cert::der::{AnyRef, Decode};

/// A list of DER-encoded certificates: a chain, or the trusted authorities.
pub(super) type CertificateList = Vec<CertificateDer<'static>>;

/// Message where a key needs a password.
const ENCRYPTED: &str = "the key is encrypted: set tls-key-file-pass";
const WRONG_PASSWORD: &str = "tls-key-file-pass does not open it";

pub(super) fn unreadable(path: &Path, why: &dyn std::fmt::Display) -> String {
    format!("the TLS file {} cannot be used: {why}", path.display())
}

/// Returns the modification times of the certificate and key files.
pub(super) fn times(values: &TlsValues) -> Vec<Option<SystemTime>> {
    let files = [
        &values.cert_file,
        &values.key_file,
        &values.client_cert_file,
        &values.client_key_file,
        &values.ca_file,
        &values.ca_dir,
    ];
    let authorities =
        std::fs::read_dir(&values.ca_dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let paths =
        files.iter().map(std::path::PathBuf::from).chain(std::collections::BTreeSet::from_iter(authorities));
    paths.map(|path| std::fs::metadata(path).and_then(|file| file.modified()).ok()).collect()
}

pub(super) fn certificates(path: &Path) -> Result<CertificateList, String> {
    let all = CertificateDer::pem_file_iter(path).map_err(|error| unreadable(path, &error))?;
    let all = all.collect::<Result<Vec<_>, _>>().map_err(|error| unreadable(path, &error))?;
    if all.is_empty() { Err(unreadable(path, &"there is no certificate in it")) } else { Ok(all) }
}

/// Reads the CA certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`. Skips other files in the folder.
pub(super) fn authorities(values: &TlsValues) -> Result<CertificateList, String> {
    let mut all = match values.ca_file.is_empty() {
        true => Vec::new(),
        false => certificates(Path::new(&values.ca_file))?,
    };
    if !values.ca_dir.is_empty() {
        let folder = Path::new(&values.ca_dir);
        let entries = std::fs::read_dir(folder).map_err(|error| unreadable(folder, &error))?;
        let mut files: Vec<PathBuf> =
            entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()).collect();
        files.sort();
        for file in files {
            match certificates(&file) {
                Ok(mut found) => all.append(&mut found),
                Err(why) => tracing::debug!("{why}"),
            }
        }
    }
    Ok(all)
}

/// Returns the start and end of a certificate's validity in Unix seconds, or `None` if it cannot be parsed.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<(i64, i64)> {
    let certificate = x509_cert::Certificate::from_der(certificate).ok()?;
    let validity = certificate.tbs_certificate().validity();
    let seconds = |time: x509_cert::time::Time| i64::try_from(time.to_unix_duration().as_secs()).ok();
    Some((seconds(validity.not_before)?, seconds(validity.not_after)?))
}

pub(super) fn key(path: &Path, password: &str) -> Result<PrivateKeyDer<'static>, String> {
    let failed = |why: &dyn std::fmt::Display| unreadable(path, why);
    let text = std::fs::read(path).map_err(|error| failed(&error))?;
    if let Some(encrypted) = pkcs8_of(&text) {
        if password.is_empty() {
            return Err(failed(&ENCRYPTED));
        }
        let info = EncryptedPrivateKeyInfoRef::try_from(&*encrypted).map_err(|error| failed(&error))?;
        let key = info.decrypt(password).ok().filter(|key| is_key(key.as_bytes()));
        let key = key.ok_or_else(|| failed(&WRONG_PASSWORD))?;
        return Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into());
    }
    if let Some(old) = OldKey::find(&String::from_utf8_lossy(&text)) {
        if password.is_empty() {
            return Err(failed(&ENCRYPTED));
        }
        return old.open(password).ok_or_else(|| failed(&WRONG_PASSWORD));
    }
    PrivateKeyDer::from_pem_slice(&text).map_err(|error| failed(&error))
}

/// True for a DER sequence that begins with a version number, as all forms of private keys do. One wrong password in
/// 256 gives random bytes with a valid padding, and some of those have a valid DER header too.
fn is_key(decrypted: &[u8]) -> bool {
    let fields = Vec::<AnyRef<'_>>::from_der(decrypted).unwrap_or_default();
    fields.first().is_some_and(|version| version.decode_as::<u8>().is_ok())
}

/// The bytes of the first encrypted key of PKCS #8 in a PEM file.
fn pkcs8_of(text: &[u8]) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(text);
    let end = "-----END ENCRYPTED PRIVATE KEY-----";
    let from = text.find("-----BEGIN ENCRYPTED PRIVATE KEY-----")?;
    let to = from + text[from..].find(end)? + end.len();
    let (_, document) = pkcs8::SecretDocument::from_pem(&text[from..to]).ok()?;
    Some(document.as_bytes().to_vec())
}

/// A private key that is encrypted in the form of OpenSSL before version 1.0: the cipher stands in the header of the
/// PEM file.
struct OldKey {
    /// `RSA` or `EC`.
    kind: String,
    cipher: String,
    /// Initialization vector, whose first bytes are the salt.
    vector: Vec<u8>,
    bytes: Vec<u8>,
}

impl OldKey {
    fn find(text: &str) -> Option<OldKey> {
        let (before, rest) = text.split_once("Proc-Type: 4,ENCRYPTED")?;
        let kind = before.trim_end().strip_suffix(" PRIVATE KEY-----")?.rsplit("BEGIN ").next()?;
        let (cipher, rest) = rest.split_once("DEK-Info: ")?.1.split_once(',')?;
        let (vector, rest) = rest.split_once('\n')?;
        let body: String = rest.split_once("-----END")?.0.split_whitespace().collect();
        let vector = vector.trim().as_bytes().chunks(2);
        let vector = vector.map(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok());
        Some(OldKey {
            kind: kind.to_owned(),
            cipher: cipher.to_owned(),
            vector: vector.collect::<Option<_>>()?,
            bytes: Base64::decode_vec(&body).ok()?,
        })
    }

    fn open(&self, password: &str) -> Option<PrivateKeyDer<'static>> {
        let key = match self.cipher.as_str() {
            "AES-128-CBC" => self.decrypt::<Aes128>(password),
            "AES-192-CBC" => self.decrypt::<Aes192>(password),
            "AES-256-CBC" => self.decrypt::<Aes256>(password),
            "DES-EDE3-CBC" => self.decrypt::<TdesEde3>(password),
            _ => None,
        };
        let key = key.filter(|key| is_key(key))?;
        match self.kind.as_str() {
            "RSA" => Some(PrivateKeyDer::Pkcs1(key.into())),
            "EC" => Some(PrivateKeyDer::Sec1(key.into())),
            _ => None,
        }
    }

    /// Decrypts with the key that OpenSSL makes of the password: MD5 sums, each of the one before, the password and the salt.
    fn decrypt<C: BlockCipherDecrypt + KeyInit>(&self, password: &str) -> Option<Vec<u8>> {
        let (mut key, mut sum) = (Vec::new(), Vec::new());
        while key.len() < C::key_size() {
            let hash =
                Md5::new().chain_update(&sum).chain_update(password).chain_update(self.vector.get(..8)?);
            sum = hash.finalize().to_vec();
            key.extend_from_slice(&sum);
        }
        let cipher = cbc::Decryptor::<C>::new_from_slices(&key[..C::key_size()], &self.vector).ok()?;
        cipher.decrypt_padded_vec::<Pkcs7>(&self.bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cbc::cipher::BlockModeEncrypt;

    fn opens(plain: &[u8]) -> bool {
        let (password, vector) = ("secret", [7; 16]);
        let key = Md5::new().chain_update(password).chain_update(&vector[..8]).finalize();
        let bytes = cbc::Encryptor::<Aes128>::new(&key, &vector.into()).encrypt_padded_vec::<Pkcs7>(plain);
        let old = OldKey { kind: "EC".into(), cipher: "AES-128-CBC".into(), vector: vector.into(), bytes };
        old.open(password).is_some()
    }

    #[test]
    fn random_bytes_with_a_der_header_mean_a_wrong_password() {
        assert!(opens(b"\x30\x06\x02\x01\x01\x04\x01k"));
        assert!(!opens(b"\x04\x06random"));
        assert!(!opens(b"\x30\x06random"));
        assert!(!opens(b"\x30\x06\x04\x04four"));
    }
}
