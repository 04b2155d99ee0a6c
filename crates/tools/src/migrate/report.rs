//! Turns the inspection of a server into findings about migrating it. No I/O.

use super::profile::{CARRIED, ServerProfile};
use super::server::can_follow;
use super::{Cutover, MigrateOptions};
use crate::connection::InfoFacts;
use redoubt_commands::spec::{FindKeys, Flags, KeySpec};
use redoubt_commands::specs::module::BUILT_IN;
use redoubt_commands::table;
use redoubt_config::Source;
use redoubt_store::ValueRef;
use std::collections::BTreeMap;
use std::fmt::{Display, Formatter};

/// Calls that this program makes itself, and modules that are parts of the server: no application has them.
const NO_ONES: [&str; 4] = ["acl|users", "module|list", "lua", "vectorset"];

/// The version of Redis whose snapshots and commands are ours.
pub(super) const OURS: u32 = 7;

/// The weight of a finding, from the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FindingWeight {
    Note,
    /// The move would lose something. `--force` accepts that.
    Risk,
    /// The move cannot succeed.
    Fatal,
}

/// A problem or note that the operator should know of before migrating.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MigrationFinding {
    pub(super) weight: FindingWeight,
    text: String,
}

impl MigrationFinding {
    pub(super) fn new(weight: FindingWeight, text: String) -> MigrationFinding {
        MigrationFinding { weight, text }
    }
}

impl Display for MigrationFinding {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", if self.weight == FindingWeight::Note { "[note]" } else { "[stop]" }, self.text)
    }
}

/// Summarizes the server's identity and data in a few lines.
pub(super) fn summary(address: &str, profile: &ServerProfile) -> String {
    let field = |name: &str| profile.info.field(name).unwrap_or("?");
    let name = profile.info.field("server_name").unwrap_or("redis");
    let version = profile.info.field(&format!("{name}_version")).unwrap_or(field("redis_version"));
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

/// Returns the findings about migrating this server. `own` has the settings of the new server.
pub(super) fn findings(
    profile: &ServerProfile,
    options: &MigrateOptions,
    own: &BTreeMap<String, String>,
) -> Vec<MigrationFinding> {
    let (from, copies) = (&options.from, options.copies);
    let mut findings = Vec::new();
    let mut add = |blocks, text: String| {
        findings.push(MigrationFinding::new(
            if blocks { FindingWeight::Risk } else { FindingWeight::Note },
            text,
        ));
    };
    about_following(profile, from, copies, &mut add);
    if profile.info.major() < 7 && options.cutover != Cutover::Never {
        let has_scripts = called(profile).any(|name| name.starts_with("eval"));
        let text = "Before Redis 7.0 a script can write although the server refuses writes, and such writes are lost after the \
                    takeover. Stop all clients that run scripts first.";
        add(has_scripts, text.into());
    }
    about_types(profile, options, &mut add);
    let modules: Vec<&str> = profile.modules.iter().map(String::as_str).filter(is_of_somebody).collect();
    if !modules.is_empty() {
        add(false, format!("Modules are loaded there and will not be here: {}.", modules.join(", ")));
    }
    let missing = missing_commands(profile);
    if !missing.is_empty() {
        let (target, names) = (target_name(profile), missing.join(", "));
        add(false, format!("Clients have used commands that {target} does not have: {names}."));
    }
    about_users(profile, copies, own)
        .into_iter()
        .chain(about_slots(profile, own))
        .chain(about_replays(profile).filter(|_| !copies))
        .for_each(|text| add(false, text));
    match &profile.settings {
        None => add(false, "CONFIG is forbidden: settings cannot be compared.".into()),
        Some(settings) => {
            for name in CARRIED {
                let Some((own, theirs)) = own.get(name).zip(settings.get(name)) else { continue };
                // Advice to match the old server must not cost the new one its append-only file.
                if own != theirs && (name, theirs.as_str()) != ("appendonly", "no") {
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
    findings
}

fn target_name(profile: &ServerProfile) -> &'static str {
    if profile.lacking.is_some() { "the new server" } else { "Redoubt" }
}

/// Adds findings about the values that the new server does not know.
fn about_types(profile: &ServerProfile, options: &MigrateOptions, add: &mut dyn FnMut(bool, String)) {
    let (gaps, target) = (profile.lacking.as_ref(), target_name(profile));
    let is_foreign = |kind: &str| match gaps {
        Some(gaps) => gaps.types.contains(&kind),
        None => !ValueRef::type_names().any(|known| known == kind),
    };
    let foreign = profile.types.iter().filter(|(kind, _)| is_foreign(kind));
    let foreign = foreign.map(|(kind, found)| (format!("type {kind}"), found));
    let unreadable = profile.unreadable.iter().map(|(kind, found)| (format!("a kind of {kind}"), found));
    // Only Redoubt leaves keys out of a snapshot.
    let can_skip = options.copies || gaps.is_none();
    let (blocks, what) = match (can_skip, options.skips_unknown) {
        (true, true) => (false, "They will be left out."),
        (true, false) => (true, "They do not come along: --skip-unknown moves the others."),
        (false, _) => (true, "They do not come along: --copy --skip-unknown moves the others."),
    };
    for (kind, (count, key)) in foreign.chain(unreadable) {
        add(
            blocks,
            format!(
                "{count} of the keys looked at are of {kind}, which {target} does not have, such as '{key}'. {what}"
            ),
        );
    }
    if let Some(why) = gaps.and_then(|gaps| gaps.timed_hash.as_ref()) {
        add(
            true,
            format!(
                "The new server has no fields of hashes that expire, and {why}. Use HPERSIST on all such fields, or delete them."
            ),
        );
    }
}

/// Returns a note about the commands in use whose replay can give other data than Redis has.
fn about_replays(profile: &ServerProfile) -> Option<String> {
    let differs =
        |name: &&str| ["json.del", "sort", "xnack"].iter().any(|own| own.eq_ignore_ascii_case(name));
    let names = Vec::from_iter(called(profile).filter(differs).map(shown_name)).join(", ");
    (!names.is_empty() && !profile.info.has("redoubt_version")).then(|| {
        format!("Some forms of {names} give other data in a replica that is Redoubt (docs/migration.md#commands-that-replicate-differently). --copy avoids that.")
    })
}

/// Returns a note about the users that the new server will not have.
fn about_users(profile: &ServerProfile, copies: bool, own: &BTreeMap<String, String>) -> Option<String> {
    let is_on = |name: &str| own.get(name).is_some_and(|value| value == "yes");
    if !copies && profile.info.is("ha_enabled", "1") && is_on("ha-enabled") && is_on("ha-follow-users") {
        return None;
    }
    if profile.hides_users {
        return Some(
            "Users are not copied, and ACL USERS is forbidden: make sure that the new server has them."
                .into(),
        );
    }
    (!profile.users.is_empty()).then(|| {
        format!("Users are not copied, and the new server lacks these: {}.", profile.users.join(", "))
    })
}

/// Returns a note about the calls that may fail if the new server is a cluster.
fn about_slots(profile: &ServerProfile, own: &BTreeMap<String, String>) -> Option<String> {
    let is = |name: &str, value: &str| own.get(name).is_some_and(|own| own == value);
    let splits = is("ha-one-server", "yes") || is("ha-route", "forward");
    let may_cross = |name: &&str| {
        table::table().lookup_full(name.as_bytes()).is_some_and(|command| {
            let spec = command.spec;
            let is_single = |key: &KeySpec| matches!(key.find, FindKeys::Range { last: 0, .. });
            let is_split = splits
                && spec.tips.contains(&"request_policy:multi_shard")
                && !spec.flags.has(Flags::MOVABLEKEYS);
            *name == "exec" || ((spec.keys.len() > 1 || !spec.keys.iter().all(is_single)) && !is_split)
        })
    };
    let names = Vec::from_iter(called(profile).filter(may_cross).map(shown_name));
    (is("cluster-enabled", "yes") && !names.is_empty() && !profile.info.is("redis_mode", "cluster")).then(|| {
        format!(
            "Clients have used commands that get CROSSSLOT in a cluster unless all keys of a call or transaction are in one slot: {}. \
             Give such keys one {{tag}}.",
            names.join(", ")
        )
    })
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
}

fn is_of_somebody(name: &&str) -> bool {
    !NO_ONES.contains(name) && BUILT_IN.iter().all(|(built_in, _)| built_in != name)
}

/// Returns the commands that were called successfully on the old server.
pub(super) fn called(profile: &ServerProfile) -> impl Iterator<Item = &str> {
    profile.info.fields().filter_map(|(name, value)| {
        let name = name.strip_prefix("cmdstat_")?;
        let figure = |what: &str| {
            redoubt_status::parts(value).get(what).and_then(|part| part.parse::<u64>().ok()).unwrap_or(0)
        };
        (figure("calls") > figure("failed_calls")).then_some(name)
    })
}

fn shown_name(name: &str) -> String {
    name.replace('|', " ").to_uppercase()
}

/// Returns those of them that the new server does not have.
fn missing_commands(profile: &ServerProfile) -> Vec<String> {
    let is_missing = |name: &&str| match &profile.lacking {
        Some(gaps) => gaps.commands.iter().any(|lacking| lacking == name),
        None => table::table().lookup_full(name.as_bytes()).is_none(),
    };
    called(profile).filter(is_missing).filter(is_of_somebody).map(shown_name).collect()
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
    fn a_server_is_named_with_its_own_version() {
        for name in ["valkey", "redoubt"] {
            let mut profile = profile();
            report(&mut profile, "server_name", name);
            report(&mut profile, &format!("{name}_version"), "9.1.0");
            assert!(summary("old:1", &profile).starts_with(&format!("old:1: {name} 9.1.0, ")));
        }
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
        assert!(
            found(|profile| report(profile, "cmdstat_sort", "calls=3"))
                .starts_with("[note] Some forms of SORT")
        );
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
    fn no_note_advises_to_switch_the_append_only_file_off() {
        let profile = ServerProfile { settings: Some(map(&[("appendonly", "no")])), ..profile() };
        assert_eq!(super::findings(&profile, &options("--check"), &map(&[("appendonly", "yes")])), []);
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
    fn a_cluster_as_the_new_server_names_the_calls_that_need_one_slot() {
        let mut profile = profile();
        for name in ["rename", "exec", "brpop", "mget", "evalsha", "zadd"] {
            report(&mut profile, &format!("cmdstat_{name}"), "calls=1");
        }
        for (one_server, names) in [("yes", "EVALSHA, BRPOP"), ("no", "EVALSHA, MGET, BRPOP")] {
            let own = map(&[("cluster-enabled", "yes"), ("ha-one-server", one_server)]);
            let found = super::findings(&profile, &options("--check --copy"), &own);
            assert!(found[0].text.contains(&format!("slot: {names}, EXEC, RENAME.")), "{found:?}");
        }
    }

    #[test]
    fn an_old_version_has_no_way_back_and_lets_scripts_write() {
        let mut profile = profile();
        report(&mut profile, "redis_version", "6.2.14");
        let weights =
            |profile: &ServerProfile| Vec::from_iter(findings(profile).iter().map(|finding| finding.weight));
        assert!(findings(&profile)[0].text.contains("no way back"));
        assert_eq!(weights(&profile), [FindingWeight::Note; 2]);
        report(&mut profile, "cmdstat_evalsha", "calls=3");
        assert_eq!(weights(&profile), [FindingWeight::Note, FindingWeight::Risk]);
    }

    #[test]
    fn commands_that_only_failed_are_not_missed() {
        let mut profile = profile();
        report(&mut profile, "cmdstat_no.such", "calls=3,failed_calls=3");
        assert_eq!(findings(&profile), []);
    }
}
