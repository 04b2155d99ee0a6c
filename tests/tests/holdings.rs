//! All that a server holds besides keys arrives by a backup and by a copy, or is named before the target changes.

use crate::backup_checks::{QUICK, assert_fails, load_library, tool, url};
use redoubt_tests::TestServer;
use redoubt_tests::data::TestDir;

/// For each kind: the calls that make one, a question that shows it, the command that a target needs, and its name in a refusal.
const KINDS: [(&[&str], &str, &str, &str); 5] = [
    (&["FT.CREATE cars SCHEMA name TEXT"], "FT._LIST", "ft._createifnx", "the search index 'cars'"),
    (
        &["FT.ALIASADD all cars", "HSET 1 name automobile"],
        "FT.SEARCH all automobile",
        "ft._aliasaddifnx",
        "the alias 'all'",
    ),
    (
        &["FT.SYNUPDATE cars g car automobile"],
        "FT.SEARCH cars car",
        "ft.synupdate",
        "the synonyms of the index 'cars'",
    ),
    (&["FT.DICTADD slang ride wheels"], "FT.DICTDUMP slang", "ft.dictdel", "the dictionary 'slang'"),
    (
        &["TS.CREATE raw", "TS.CREATE hours", "TS.CREATERULE raw hours AGGREGATION avg 3600000"],
        "TS.DELETERULE raw hours",
        "ts.createrule",
        "the compaction rules of 'raw'",
    ),
];

#[test]
fn each_kind_arrives_or_is_named_first() {
    let (source, folder) = (TestServer::ours(&[QUICK]), TestDir::empty());
    load_library(&source, 7);
    KINDS.iter().for_each(|(calls, ..)| source.client().run_all(calls));
    let file = format!("{}/b.rdb", folder.path());
    tool(&format!("backup --from {} {file}", url(&source)), b"").unwrap();
    let ways = [format!("restore {file}"), format!("migrate --copy --cutover never --from {}", url(&source))];
    let targets = ways.map(|way| {
        let target = TestServer::ours(&[]);
        let (mut admin, line) = (target.client(), format!("{way} --to redis://mover:p@{}", target.address()));
        for (_, _, command, name) in KINDS {
            admin.run(&format!("ACL SETUSER mover on >p ~* +@all -{command}"));
            assert_fails(tool(&line, b""), &format!("cannot take {name}"));
            let held = ["DBSIZE", "FT._LIST", "FUNCTION LIST"].map(|question| admin.run(question));
            assert!(
                held[0].int() == 0 && held[1].list().is_empty() && held[2].list().is_empty(),
                "{way}: {name}"
            );
        }
        admin.run("ACL SETUSER mover +@all");
        tool(&line, b"").unwrap();
        target
    });
    for question in KINDS.iter().map(|(_, question, ..)| *question).chain(["FCALL version 0"]) {
        let expected = source.client().run(question);
        targets.iter().for_each(|target| assert_eq!(target.client().run(question), expected, "{question}"));
    }
}
