//! The passwords in the rules of a user, as ACL LIST shows them: flags, then digests, then rights.

use sha2::{Digest, Sha256};

/// The rules of the default user of a server without a password.
pub const OPEN: &str = "on nopass sanitize-payload ~* &* +@all";
/// The digest of the empty text, which stands for no password.
pub const NONE: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
const NOPASS: &str = "nopass";

/// Returns the SHA-256 digest of a text, as the rules of users have it.
#[must_use]
pub fn digest(text: &str) -> String {
    let digits = Sha256::digest(text).into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

/// Splits rules into their flags and digests, and the rest.
fn split(rules: &str) -> (&str, &str) {
    let is_login = |word: &&str| {
        word.starts_with('#')
            || ["on", "off", NOPASS].contains(word)
            || word.ends_with("sanitize-payload") && word.starts_with('s')
    };
    let length: usize = rules.split(' ').take_while(is_login).map(|word| word.len() + 1).sum();
    rules.split_at(length.saturating_sub(1))
}

/// Returns the digests of the passwords. That of the empty text stands for `nopass`.
#[must_use]
pub fn of(rules: &str) -> Vec<String> {
    let password = |word: &str| {
        if word == NOPASS { Some(NONE.to_owned()) } else { word.strip_prefix('#').map(str::to_owned) }
    };
    split(rules).0.split(' ').filter_map(password).collect()
}

/// Returns the rules with these digests in place of their passwords. The digest of the empty text means `nopass`.
#[must_use]
pub fn replaced(rules: &str, digests: &[String]) -> String {
    let (login, rights) = split(rules);
    let mut words = Vec::from_iter(
        login.split(' ').filter(|word| *word != NOPASS && !word.starts_with('#')).map(str::to_owned),
    );
    if digests.iter().any(|digest| digest == NONE) {
        words.insert(1, NOPASS.into());
    } else {
        words.extend(digests.iter().map(|digest| format!("#{digest}")));
    }
    words.join(" ") + rights
}

/// True if a client logs in with the password that has this digest.
#[must_use]
pub fn admit(rules: &str, password: &str) -> bool {
    let admits = |word: &str| word == NOPASS || word.strip_prefix('#') == Some(password);
    rules.starts_with("on ") && split(rules).0.split(' ').any(admits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_replaced_and_rights_stay() {
        let closed = replaced(OPEN, &[digest("a"), digest("b")]);
        assert_eq!(closed, format!("on sanitize-payload #{} #{} ~* &* +@all", digest("a"), digest("b")));
        assert!(admit(&closed, &digest("b")) && !admit(&closed, &digest("")) && admit(OPEN, &digest("c")));
        assert_eq!(replaced(&closed, &[digest("")]), OPEN);
        assert!(of("off sanitize-payload ~sanitize-payload (~a #b)").is_empty());
    }
}
