//! The address of another server, as clients write it: `redis://[[user]:password@]host[:port]`, or
//! `sentinel://[[user]:password@]host[:port][,host[:port]...]/name` where Sentinels say which server that is. With TLS they begin with
//! `rediss://` and `sentinels://`.

use super::ha::{host_and_port, join_host_port};
use std::fmt::{Display, Formatter};
use std::str::FromStr;

const REDIS_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
const FORM: &str = "an address looks like redis://[[user]:password@]host[:port]";
const SENTINEL_FORM: &str = "an address looks like sentinel://[[user]:password@]host[:port][,...]/name";

/// Address, credentials and TLS flag of another server, parsed from a URL. The address may be that of its Sentinels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source {
    /// Host and port of the server; where `sentinel` is set, those of its Sentinels.
    pub hosts: Vec<(String, u16)>,
    /// The name by which Sentinels know the server.
    pub sentinel: Option<String>,
    /// The user; none: `default`.
    pub user: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// True if connections to it are encrypted.
    pub tls: bool,
}

impl Source {
    /// The address without the password, for people.
    #[must_use]
    pub fn shown(&self) -> String {
        let hosts: Vec<String> = self.hosts.iter().map(|(host, port)| join_host_port(host, *port)).collect();
        match &self.sentinel {
            Some(name) => format!("{name} of the Sentinels at {}", hosts.join(", ")),
            None => hosts.join(","),
        }
    }
}

/// The address with the password, as `FromStr` reads it.
impl Display for Source {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        let kind = if self.sentinel.is_some() { "sentinel" } else { "redis" };
        write!(f, "{kind}{}://", if self.tls { "s" } else { "" })?;
        if self.user.is_some() || self.password.is_some() {
            let encoded = |part: &Option<String>| encode(part.as_deref().unwrap_or_default());
            write!(f, "{}:{}@", encoded(&self.user), encoded(&self.password))?;
        }
        let hosts: Vec<String> = self.hosts.iter().map(|(host, port)| join_host_port(host, *port)).collect();
        f.write_str(&hosts.join(","))?;
        self.sentinel.iter().try_for_each(|name| write!(f, "/{}", encode(name)))
    }
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Source, String> {
        let (scheme, rest) = text.trim().split_once("://").ok_or(FORM)?;
        let (is_sentinel, tls) = match scheme.to_ascii_lowercase().as_str() {
            "redis" | "valkey" => (false, false),
            "rediss" | "valkeys" => (false, true),
            "sentinel" => (true, false),
            "sentinels" => (true, true),
            _ => return Err(FORM.into()),
        };
        let (default_port, form) =
            if is_sentinel { (SENTINEL_PORT, SENTINEL_FORM) } else { (REDIS_PORT, FORM) };
        // A password may have a slash in it, so the login goes first.
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (addresses, path) = rest.split_once('/').unwrap_or((rest.split('?').next().unwrap_or(rest), ""));
        let name = path.split('?').next().unwrap_or_default();
        let sentinel = is_sentinel.then(|| decode(name)).transpose()?;
        if sentinel.as_deref() == Some("") {
            return Err(SENTINEL_FORM.into());
        }
        let parse_address = |address: &str| {
            let (host, port) = match address.rsplit_once(':') {
                // A colon of an IPv6 address in brackets.
                Some(_) if address.ends_with(']') => (address.to_owned(), default_port),
                Some(_) => host_and_port(address).ok_or(form)?,
                None => (address.to_owned(), default_port),
            };
            let bare = host.trim_start_matches('[').trim_end_matches(']').to_owned();
            if bare.is_empty() || port == 0 { Err(form) } else { Ok((bare, port)) }
        };
        let hosts: Vec<(String, u16)> = addresses.split(',').map(parse_address).collect::<Result<_, _>>()?;
        if !is_sentinel && hosts.len() > 1 {
            return Err(FORM.into());
        }
        let (user, password) = match login.map(|login| login.split_once(':')) {
            None => (None, None),
            Some(None) => return Err("a password stands behind a colon: redis://:password@host".into()),
            Some(Some((user, password))) => (Some(user), Some(password)),
        };
        let decoded = |part: Option<&str>| part.filter(|part| !part.is_empty()).map(decode).transpose();
        Ok(Source { hosts, sentinel, user: decoded(user)?, password: decoded(password)?, tls })
    }
}

/// Percent-encodes a text for use in a URL: `@` becomes `%40`.
fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => out.push(char::from(byte)),
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

fn decode(text: &str) -> Result<String, String> {
    let wrong = || "a percent sign in an address is written %25".to_owned();
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let code = part.get(..2).filter(|code| code.bytes().all(|byte| byte.is_ascii_hexdigit()));
        bytes.push(code.and_then(|code| u8::from_str_radix(code, 16).ok()).ok_or_else(wrong)?);
        bytes.extend(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).map_err(|_| wrong())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(text: &str) -> Source {
        text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn addresses_are_read_as_clients_write_them() {
        let full = source("redis://me:p%40s/s:word@old.example:7000/3");
        assert_eq!(full.hosts, [("old.example".to_owned(), 7000)]);
        assert_eq!((full.user.as_deref(), full.password.as_deref()), (Some("me"), Some("p@s/s:word")));
        assert_eq!(full.shown(), "old.example:7000");
        let short = source(" REDIS://:secret@Old?x=1 ");
        assert_eq!(
            (short.shown().as_str(), short.user, short.password.as_deref()),
            ("Old:6379", None, Some("secret"))
        );
        for (text, shown) in [
            ("redis://[::1]:7000", "[::1]:7000"),
            ("redis://[fe80::1]", "[fe80::1]:6379"),
            ("valkey://old", "old:6379"),
            ("sentinel://a,b:5,[::1]/my%20master", "my master of the Sentinels at a:26379, b:5, [::1]:26379"),
        ] {
            assert_eq!(source(text).shown(), shown, "{text}");
        }
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for wrong in [
            "",
            "old:6379",
            "redis://",
            "redis://a:b",
            "redis://a:0",
            "redis://a:66000",
            "redis://pw@a",
            "redis://:a%4@b",
            "redis://:%+1@b",
            "redisss://a",
            "http://a",
            "redis://a,b",
            "sentinel://a",
            "sentinel://a/",
            "sentinel://,/x",
            "redis://::1",
        ] {
            assert!(wrong.parse::<Source>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_is_written_is_read_again() {
        for text in [
            "redis://old:6379",
            "redis://u%2F:p%40%3A%25@[::1]:7",
            "sentinel://:x@a:1,b:2/m%20y",
            "redis://u:@a:1",
            "rediss://a:1",
            "sentinels://a:1/x",
        ] {
            let read = source(text);
            assert_eq!(read.to_string(), text);
            assert_eq!(source(&read.to_string()), read);
        }
    }
}
