//! `ping`, `health` and `verify`: probes for containers that have no shell.

use crate::encryption::TlsArgs;
use redoubt_server::remote::{Client, Encryption, fields, text};
use std::time::Duration;

/// Kind of probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeKind {
    /// Checks that the server answers at all, as it does while loading.
    Ping,
    /// Checks that the server has all data and is ready for clients.
    Health,
    /// Checks that the copies of each shard are equal.
    Verify,
}

/// Kind, target, credentials and timeout of a probe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProbeOptions {
    kind: ProbeKind,
    host: String,
    port: u16,
    user: Option<String>,
    password: Option<String>,
    tls: Option<Encryption>,
    limit: Duration,
}

/// Understands what follows the name, with the letters of redis-cli.
pub(crate) fn parse(
    kind: ProbeKind,
    args: &[String],
    variable: impl Fn(&str) -> Option<String>,
) -> Result<ProbeOptions, String> {
    let password = ["REDISCLI_AUTH", "REDIS_PASSWORD"].into_iter().find_map(&variable);
    let (host, limit) =
        ("127.0.0.1".to_owned(), Duration::from_secs(if kind == ProbeKind::Verify { 3600 } else { 3 }));
    let password = password.filter(|password| !password.is_empty());
    // Inside a container it is that of the server.
    let password =
        password.map_or_else(|| crate::password::read(&variable), |password| Ok(Some(password)))?;
    let mut probe = ProbeOptions { kind, host, port: 6379, user: None, password, tls: None, limit };
    let (mut files, mut encrypts) = (TlsArgs::default(), false);
    let mut words = args.iter();
    while let Some(option) = words.next() {
        if option == "--tls" {
            encrypts = true;
            continue;
        }
        if files.take(option, &mut words)? {
            continue;
        }
        let value = words.next().ok_or_else(|| format!("{option} needs a value"))?;
        let bad = || format!("{option} {value} makes no sense");
        match option.as_str() {
            "-h" => probe.host.clone_from(value),
            "-p" => probe.port = value.parse().map_err(|_| bad())?,
            "-a" | "--pass" => probe.password = Some(value.clone()),
            "--user" => probe.user = Some(value.clone()),
            "-t" => {
                let seconds = value.parse().ok().filter(|seconds: &f64| (0.001..1e6).contains(seconds));
                probe.limit = Duration::from_secs_f64(seconds.ok_or_else(bad)?);
            }
            _ => {
                return Err(format!(
                    "{option} is no option: -h host, -p port, --user, -a password, -t seconds, --tls, --cacert, --cert, --key, \
                     --insecure"
                ));
            }
        }
    }
    probe.tls = files.finish()?.or_else(|| encrypts.then(Encryption::default));
    Ok(probe)
}

/// Runs the probe. Returns the text to print, or the reason for failure.
pub(crate) fn run(probe: &ProbeOptions) -> Result<String, String> {
    let address = format!("{}:{}", probe.host, probe.port);
    let failed = |error: std::io::Error| format!("{address}: {error}");
    let client = match &probe.tls {
        Some(tls) => Client::connect_encrypted(tls, &probe.host, probe.port, probe.limit),
        None => Client::connect(&probe.host, probe.port, probe.limit),
    };
    let mut client = client.map_err(failed)?;
    if let Some(password) = &probe.password {
        client.log_in(probe.user.as_deref(), password).map_err(failed)?;
    }
    if probe.kind == ProbeKind::Verify {
        if fields(&client.call(&["INFO", "ha"]).map_err(failed)?)
            .get("ha_enabled")
            .is_some_and(|on| on == "0")
        {
            return Err(format!("{address} is a single server: there are no copies to compare"));
        }
        let answer = text(&client.call(&["REPLCONF", "redoubt", "1", "verify"]).map_err(failed)?);
        return if answer.split('\n').all(|line| line.contains(": ok: ")) { Ok(answer) } else { Err(answer) };
    }
    if probe.kind == ProbeKind::Ping {
        let answer = text(&client.call(&["PING"]).map_err(failed)?);
        let is_there =
            ["PONG", "LOADING", "MASTERDOWN", "MISCONF"].iter().any(|word| answer.starts_with(word));
        return if is_there { Ok(answer) } else { Err(answer) };
    }
    let mut facts = std::collections::BTreeMap::new();
    for section in ["persistence", "replication", "ha"] {
        let reply = client.call(&["INFO", section]).map_err(failed)?;
        let found = fields(&reply);
        if found.is_empty() {
            return Err(text(&reply));
        }
        facts.extend(found);
    }
    let is = |name: &str, value: &str| facts.get(name).is_some_and(|found| found == value);
    let node = facts.get("ha_node_id").map(|id| format!("id={id},")).unwrap_or_default();
    let own = facts.iter().find(|(name, value)| name.starts_with("ha_node") && value.starts_with(&node));
    if is("loading", "1") {
        Err("loading the data".into())
    } else if is("ha_enabled", "1") && is("ha_majority", "0") {
        Err("a majority of the deployment's nodes cannot be reached".into())
    } else if is("ha_enabled", "1")
        && !is("ha_ready", "1")
        && own.is_none_or(|(_, value)| !value.contains(",in_sync=1,"))
    {
        Err("not in sync with the primary".into())
    } else if is("ha_ready", "0") {
        Err("not able to serve yet".into())
    } else if !is("ha_enabled", "1") && is("master_link_status", "down") {
        Err("no connection to the primary".into())
    } else {
        Ok("ok".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_those_of_redis_cli() {
        let args: Vec<String> = "-h a -p 7 --user u -t 0.5".split(' ').map(str::to_owned).collect();
        let probe =
            parse(ProbeKind::Ping, &args, |name| (name == "REDIS_PASSWORD").then(|| "pw".into())).unwrap();
        assert_eq!((probe.host.as_str(), probe.port, probe.password.as_deref()), ("a", 7, Some("pw")));
        assert_eq!(probe.limit, Duration::from_millis(500));
        let args: Vec<String> = "--tls --cacert ca --cert c --key k".split(' ').map(str::to_owned).collect();
        let tls = parse(ProbeKind::Ping, &args, |_| None).unwrap().tls.unwrap();
        assert_eq!((tls.ca_file, tls.certificate), (Some("ca".into()), Some(("c".into(), "k".into()))));
        for bad in ["-p x", "-t 0", "--foo 1", "-p", "--cert a"] {
            let args: Vec<String> = bad.split(' ').map(str::to_owned).collect();
            assert!(parse(ProbeKind::Health, &args, |_| None).is_err(), "{bad}");
        }
    }
}
