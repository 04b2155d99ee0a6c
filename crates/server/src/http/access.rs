//! Access control for metrics and the status page: HTTP basic authentication against the server's users.

use crate::state::Shared;
use base64ct::{Base64, Encoding};
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use redoubt_acl::{DEFAULT, User};
use redoubt_commands::Args;
use redoubt_commands::table::find;
use std::net::IpAddr;

/// Reason why an HTTP request is denied.
pub(super) enum HttpDenial {
    /// Credentials are missing, or not those of a permitted user.
    Unknown,
    /// Protected mode: there is no password, so other machines are denied.
    Protected,
}

/// Longest header that is looked at, bytes.
const LOGIN_MAX: usize = 1024;

pub(super) fn check(shared: &Shared, headers: &HeaderMap, from: IpAddr) -> Result<(), HttpDenial> {
    let users = shared.acl.users();
    let login = headers.get(AUTHORIZATION).and_then(|value| decode(value.as_bytes()));
    let (name, password) = login.unwrap_or_else(|| (DEFAULT.to_vec(), Vec::new()));
    let name = if name.is_empty() { DEFAULT.to_vec() } else { name };
    if shared.acl.is_open() && shared.values().protected_mode && !from.to_canonical().is_loopback() {
        return Err(HttpDenial::Protected);
    }
    let user = users.get(&name).filter(|user| user.accepts(&password));
    if user.is_some_and(|user| may_look(user)) { Ok(()) } else { Err(HttpDenial::Unknown) }
}

fn may_look(user: &User) -> bool {
    [&[&b"INFO"[..]][..], &[b"SLOWLOG", b"GET"]].into_iter().all(|words| {
        let args = Args::new(words);
        find(&args).is_ok_and(|command| user.check(command, &args, 0).is_ok())
    })
}

/// Decodes the value of an HTTP Basic `Authorization` header into user and password. Returns `None` if it is
/// malformed or too long.
fn decode(header: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let text = std::str::from_utf8(header).ok().filter(|text| text.len() <= LOGIN_MAX)?;
    let (scheme, login) = text.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let login = Base64::decode_vec(login.trim()).ok()?;
    let colon = login.iter().position(|byte| *byte == b':')?;
    Some((login[..colon].to_vec(), login[colon + 1..].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_decoded() {
        assert_eq!(decode(b"Basic YXBwOmE6Yg=="), Some((b"app".to_vec(), b"a:b".to_vec())));
        assert_eq!(decode(b"basic OnB3"), Some((Vec::new(), b"pw".to_vec())));
        for bad in [&b"Bearer x"[..], b"Basic", b"Basic !!", b"Basic YXBw", b"\xff"] {
            assert_eq!(decode(bad), None);
        }
    }
}
