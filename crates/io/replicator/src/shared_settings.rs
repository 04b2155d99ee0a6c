//! Settings that all copies of the data must have alike: a replica says them in its handshake, as capabilities that others ignore, and
//! its primary says in the log what differs.

use redoubt_config::Config;
use redoubt_engine::core::Core;
use sha2::{Digest, Sha256};

/// Beginning of the capability that says what the commands of a stream do.
const COMMANDS: &str = "redoubt-alike:";
/// Beginning of the capabilities that say settings.
const SETTINGS: &str = "redoubt-settings:";
/// Settings by which nodes judge each other, or which hold for all data whoever leads. With different values of `ha-node-timeout` a
/// lease could outlive what the voters have promised.
const COMMON: [&str; 6] =
    ["ha-node-timeout", "ha-replica-timeout", "ha-stall-timeout", "ha-name", "maxmemory", "maxmemory-policy"];

/// Returns a hash of the configured command renames, for comparison between servers.
fn renamed(config: &Config) -> u64 {
    let mut renames: Vec<(&str, &str)> =
        config.renames().iter().map(|rename| (rename.from.as_str(), rename.to.as_str())).collect();
    renames.sort_unstable();
    let mut hash = Sha256::new();
    for (from, to) in renames {
        hash.update(format!("{} {}\n", from.to_ascii_lowercase(), to.to_ascii_lowercase()));
    }
    hash.finalize().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn value(config: &Config, name: &str) -> Option<String> {
    config.get(&[name]).into_iter().next().map(|(_, value)| value)
}

/// Encodes the settings as capabilities. A node of 93318ed2 looks for the digest behind the number of databases.
fn say(config: &Config, databases: usize) -> [String; 2] {
    let settings = COMMON.iter().filter_map(|name| Some(format!("{name}={}", value(config, name)?)));
    [
        format!("{COMMANDS}{databases}:{:016x}", renamed(config)),
        format!("{SETTINGS}{}", settings.collect::<Vec<_>>().join(",")),
    ]
}

/// Returns a description of each setting in which a replica with these capabilities differs from `config`.
fn compare(config: &Config, words: &[&[u8]]) -> Vec<String> {
    let after = |prefix: &str| {
        let word = words.iter().find_map(|word| word.strip_prefix(prefix.as_bytes()));
        word.and_then(|word| std::str::from_utf8(word).ok())
    };
    let theirs = after(COMMANDS).and_then(|word| u64::from_str_radix(word.split_once(':')?.1, 16).ok());
    let commands = theirs.filter(|theirs| *theirs != renamed(config));
    let settings = after(SETTINGS).into_iter().flat_map(|settings| settings.split(','));
    let differs = |setting: &str| {
        let (name, theirs) = setting.split_once('=')?;
        let name = COMMON.into_iter().find(|common| *common == name)?;
        let ours = value(config, name).filter(|ours| ours != theirs)?;
        Some(format!("{name} is {theirs} there and {ours} here"))
    };
    let commands = commands.map(|_| "other commands are renamed".to_owned());
    commands.into_iter().chain(settings.filter_map(differs)).collect()
}

/// Returns this server's settings, encoded as capabilities.
pub(crate) fn capabilities(core: &Core) -> [String; 2] {
    say(&core.config.read(), core.keyspace.databases())
}

/// Describes the settings in which a replica with these capabilities differs from this server, if any.
pub fn difference(core: &Core, words: &[&[u8]]) -> Option<String> {
    // Acknowledgements come this way too, and name none.
    let names_some = words.iter().any(|word| word.starts_with(b"redoubt-"));
    let differences = if names_some { compare(&core.config.read(), words) } else { Vec::new() };
    (!differences.is_empty()).then(|| differences.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(lines: &str) -> Config {
        let mut config = Config::new();
        config.reader().stdin(lines).unwrap();
        config
    }

    #[test]
    fn what_differs_is_named() {
        let plain = config("");
        let difference = |lines: &str| {
            let other = config(lines);
            let [commands, settings] = say(&other, other.values().databases);
            compare(&plain, &[b"capa", b"eof", b"capa", commands.as_bytes(), b"capa", settings.as_bytes()])
        };
        assert!(difference("").is_empty());
        assert!(difference("databases 32").is_empty(), "a replica takes those of its primary");
        assert_eq!(difference("rename-command SET SETX"), ["other commands are renamed"]);
        assert_eq!(
            difference("ha-node-timeout 900\nmaxmemory 1gb"),
            ["ha-node-timeout is 900 there and 500 here", "maxmemory is 1073741824 there and 0 here"]
        );
        for other in [&b"redoubt-alike:x"[..], b"redoubt-settings:", b"redoubt-settings:later=1,x"] {
            assert!(compare(&plain, &[b"capa", other]).is_empty());
        }
    }
}
