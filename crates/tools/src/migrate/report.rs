//! Turns the inspection of a server into findings about migrating it. No I/O.

use super::MigrateOptions;
use super::profile::{CARRIED, ServerProfile};
use super::server::can_follow;
use crate::connection::InfoFacts;
use redoubt_server::commands::specs::module::BUILT_IN;
use redoubt_server::commands::table;
use redoubt_server::config::Source;
use redoubt_server::store::ValueRef;
use std::collections::BTreeMap;
use std::fmt::{Display, Formatter};

/// Calls that this program makes itself, and modules that are parts of the server: no application has them.
const NO_ONES: [&str; 4] = ["acl|users", "module|list", "lua", "vectorset"];

/// The version of Redis whose snapshots and commands are ours.
const OURS: u32 = 7;

/// A problem or note that the operator should know of before migrating.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MigrationFinding {
    /// Moving is not possible, or loses something, until this is dealt with.
    pub(super) blocks: bool,
    text: String,
}

impl Display for MigrationFinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", if self.blocks { "[stop]" } else { "[note]" }, self.text)
    }
}

/// Summarizes the server's identity and data in a few lines.
pub(super) fn summary(address: &str, profile: &ServerProfile) -> String {
    let field = |name: &str| profile.info.field(name).unwrap_or("?");
    let name = profile.info.field("server_name").unwrap_or("redis");
    let version = profile.info.field("valkey_version").unwrap_or(field("redis_version"));
    let keys = profile.info.keys();
    let count = profile.info.databases().count();
    format!(
        "{address}: {name} {version}, {}\n{keys} keys in {count} database{}, {} in memory\n{} clients connected, {} commands per second\n",
        field("role"),
        if count == 1 { "" } else { "s" },
        field("used_memory_human"),
        field("connected_clients"),
        field("instantaneous_ops_per_sec"),
    )
}

/// Returns the findings about migrating this server, blocking ones first. `own` has the settings of the new server.
pub(super) fn findings(
    profile: &ServerProfile,
    options: &MigrateOptions,
    own: &BTreeMap<String, String>,
) -> Vec<MigrationFinding> {
    let (from, copies) = (&options.from, options.copies);
    let mut findings = Vec::new();
    let mut add = |blocks, text: String| findings.push(MigrationFinding { blocks, text });
    about_following(profile, from, copies, &mut add);
    let is_foreign = |kind: &str| !ValueRef::type_names().any(|known| known == kind);
    let foreign = profile.types.iter().filter(|(kind, _)| is_foreign(kind));
    let foreign = foreign.map(|(kind, found)| (format!("type {kind}"), found));
    let unreadable = profile.unreadable.iter().map(|(kind, found)| (format!("a kind of {kind}"), found));
    for (kind, (count, key)) in foreign.chain(unreadable) {
        let what = match options.skips_unknown {
            true => "They will be left out.",
            false => "They do not come along: --skip-unknown moves the others.",
        };
        add(
            !options.skips_unknown,
            format!(
                "{count} of the keys looked at are of {kind}, which Redoubt does not have, such as '{key}'. {what}"
            ),
        );
    }
    let modules: Vec<&str> = profile.modules.iter().map(String::as_str).filter(is_of_somebody).collect();
    if !modules.is_empty() {
        add(false, format!("Modules are loaded there and will not be here: {}.", modules.join(", ")));
    }
    let missing = missing_commands(profile);
    if !missing.is_empty() {
        add(false, format!("Clients have used commands that Redoubt does not have: {}.", missing.join(", ")));
    }
    let is_on = |name: &str| own.get(name).is_some_and(|value| value == "yes");
    let copies_users =
        !copies && profile.info.is("ha_enabled", "1") && is_on("ha-enabled") && is_on("ha-follow-users");
    if !profile.users.is_empty() && !copies_users {
        add(false, format!("Users are not copied: {}.", profile.users.join(", ")));
    }
    match &profile.settings {
        None => add(false, "CONFIG is forbidden: settings cannot be compared.".into()),
        Some(settings) => {
            for name in CARRIED {
                let Some((own, theirs)) = own.get(name).zip(settings.get(name)) else { continue };
                if own != theirs {
                    add(
                        false,
                        format!(
                            "{name} is '{theirs}' there, and '{own}' here. To have the same, start the new server with --{name} '{theirs}'"
                        ),
                    );
                }
            }
        }
    }
    findings.sort_by_key(|finding| !finding.blocks);
    findings
}

/// Adds findings that keep the new server from replicating this one, or this one from replicating it later.
fn about_following(profile: &ServerProfile, from: &Source, copies: bool, add: &mut dyn FnMut(bool, String)) {
    let field = |name: &str| profile.info.get(name);
    let is_cluster = field("redis_mode") == "cluster";
    if field("role") == "slave" && !(is_cluster && copies) {
        let (host, port) = (field("master_host"), field("master_port"));
        add(true, format!("This is a replica of {host}:{port}. Look at its primary, which has all writes."));
    }
    if is_cluster && !copies {
        add(
            true,
            "This is a node of a cluster, whose primaries have a part of the keys each. --copy reads those of all, one by one.".into(),
        );
    }
    if profile.sentinels > 0 && from.sentinel.is_none() {
        add(
            true,
            "Sentinels watch this server, and would put one of its replicas in the place of the new one. Name them, so that they \
             are told: --from sentinel://host:26379/name.".into(),
        );
    }
    if !can_follow(profile.info.major(), OURS) && !copies {
        add(
            false,
            "This version is too old to follow the new server. After the takeover it keeps its data as they are then, and refuses \
             writes: there is no way back with what is written later.".into(),
        );
    }
    if !profile.feeds_replicas && !copies {
        add(
            true,
            "Replicas cannot be attached: PSYNC is renamed or forbidden, as managed services have it. --copy reads the \
             keys one by one instead.".into(),
        );
    }
}

fn is_of_somebody(name: &&str) -> bool {
    !NO_ONES.contains(name) && BUILT_IN.iter().all(|(built_in, _)| built_in != name)
}

/// Returns the commands that were called successfully on the old server and that Redoubt does not have.
fn missing_commands(profile: &ServerProfile) -> Vec<String> {
    let called = profile.info.fields().filter_map(|(name, value)| {
        let name = name.strip_prefix("cmdstat_")?;
        let figure = |what: &str| {
            redoubt_status::parts(value).get(what).and_then(|part| part.parse::<u64>().ok()).unwrap_or(0)
        };
        (figure("calls") > figure("failed_calls")).then_some(name)
    });
    let known = |name: &&str| table::table().lookup_full(name.as_bytes()).is_none();
    called.filter(known).filter(is_of_somebody).map(|name| name.replace('|', " ").to_uppercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migrate::profile::defaults;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn findings(profile: &ServerProfile) -> Vec<MigrationFinding> {
        super::findings(profile, &options("--check"), &defaults())
    }

    fn options(more: &str) -> MigrateOptions {
        let line = format!("migrate {more} --from redis://old");
        let Ok(crate::cli::ToolCommand::Migrate(options)) = crate::cli::parse(line.split(' ').collect())
        else {
            panic!("{line}")
        };
        options
    }

    /// Gives a field of INFO another value.
    fn report(profile: &mut ServerProfile, name: &str, value: &str) {
        profile.info.sections[0].1.insert(0, (name.into(), value.into()));
    }

    fn profile() -> ServerProfile {
        ServerProfile {
            info: redoubt_status::ServerInfo::parse(
                "redis_version:7.2.4\nrole:master\ndb0:keys=10,expires=1\ndb3:keys=5,expires=0\n\
                 cmdstat_get:calls=5,usec=1,failed_calls=0\ncmdstat_client|setname:calls=5,usec=1,failed_calls=0",
            ),
            settings: Some(map(&[("maxmemory", "0"), ("databases", "16")])),
            types: [("string".to_owned(), (15, "a".to_owned()))].into(),
            feeds_replicas: true,
            ..ServerProfile::default()
        }
    }

    #[test]
    fn a_plain_server_has_nothing_in_the_way() {
        assert_eq!(findings(&profile()), []);
        let summary = summary("old:6379", &profile());
        assert!(summary.starts_with("old:6379: redis 7.2.4, master\n15 keys in 2 databases, "), "{summary}");
    }

    #[test]
    fn each_obstacle_is_found() {
        let found = |change: fn(&mut ServerProfile)| {
            let mut profile = profile();
            change(&mut profile);
            let findings = findings(&profile);
            assert_eq!(findings.len(), 1, "{findings:?}");
            findings[0].to_string()
        };
        assert!(found(|profile| report(profile, "role", "slave")).starts_with("[stop] This is a replica"));
        assert!(found(|profile| report(profile, "redis_mode", "cluster")).starts_with("[stop]"));
        assert!(found(|profile| profile.sentinels = 3).starts_with("[stop] Sentinels watch"));
        assert!(found(|profile| profile.feeds_replicas = false).contains("PSYNC"));
        assert!(found(|profile| report(profile, "redis_version", "6.2.14")).contains("no way back"));
        let graph = found(|profile| drop(profile.types.insert("graphdata".into(), (2, "g:1".into()))));
        assert_eq!(
            graph,
            "[stop] 2 of the keys looked at are of type graphdata, which Redoubt does not have, such as 'g:1'. They do not \
             come along: --skip-unknown moves the others."
        );
        let timed = found(|profile| drop(profile.unreadable.insert("set".into(), (2, "s:1".into()))));
        assert!(timed.starts_with("[stop] 2 of the keys looked at are of a kind of set, which"), "{timed}");
        assert!(found(|profile| profile.modules.push("graph".into())).starts_with("[note] Modules"));
        assert!(found(|profile| profile.users.push("app".into())).contains("app"));
        assert!(found(|profile| profile.settings = None).contains("CONFIG"));
        let used = found(|profile| report(profile, "cmdstat_ft.profile", "calls=3,failed_calls=1"));
        assert!(used.ends_with("FT.PROFILE."), "{used}");
        let policy = found(|profile| {
            profile.settings = Some([("maxmemory-policy".to_owned(), "allkeys-lfu".to_owned())].into());
        });
        assert!(
            policy.starts_with("[note] maxmemory-policy is 'allkeys-lfu' there, and 'noeviction'"),
            "{policy}"
        );
        let saves =
            found(|profile| profile.settings = Some([("appendonly".to_owned(), "yes".to_owned())].into()));
        assert!(saves.contains("appendonly"), "{saves}");
    }

    #[test]
    fn what_redis_has_in_modules_and_redoubt_has_too_is_no_finding() {
        let mut profile = profile();
        profile.types.insert("MBbloom--".into(), (1, "visitors".into()));
        profile.modules.push("bf".into());
        report(&mut profile, "cmdstat_bf.add", "calls=3,failed_calls=0");
        assert_eq!(findings(&profile), []);
    }

    #[test]
    fn what_is_left_out_stands_in_nobodys_way() {
        let mut profile = profile();
        profile.types.insert("graphdata".into(), (1, "a".into()));
        let found = super::findings(&profile, &options("--check --skip-unknown"), &defaults());
        assert!(
            found[0].to_string().starts_with("[note] 1 of the keys looked at are of type graphdata"),
            "{found:?}"
        );
    }

    #[test]
    fn commands_that_only_failed_are_not_missed() {
        let mut profile = profile();
        report(&mut profile, "cmdstat_no.such", "calls=3,failed_calls=3");
        assert_eq!(findings(&profile), []);
    }
}
