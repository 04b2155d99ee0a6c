//! The archives with all types of data: single servers, three nodes and a cluster of each earlier build.

use super::archive::{GoldenArchive, text};
use super::deployment::{GoldenDeployment, StartedMembers, logged_in};
use redoubt_tests::TestServer;

fn singles_open(commit: &str) {
    let Some(archive) = GoldenArchive::unpack(commit) else { return };
    for (name, digest) in archive.facts["singles"].as_object().unwrap() {
        let dir = archive.path(name);
        let appends = if name.ends_with("aof") { "yes" } else { "no" };
        let options =
            [("dir", dir.to_str().unwrap()), ("appendonly", appends), ("enable-debug-command", "yes")];
        let server = TestServer::ours(&options);
        assert_eq!(server.client().run("DEBUG DIGEST").text(), text(digest), "{name}");
    }
}

fn nodes_open(commit: &str, folder: &str, members: StartedMembers) {
    let Some(archive) = GoldenArchive::unpack(commit) else { return };
    let mut deployment = GoldenDeployment::new(&archive, folder, members);
    deployment.start();
    deployment.compare();
    if let Some(answer) = deployment.facts["function"].as_i64() {
        for node in &deployment.started.nodes {
            assert_eq!(logged_in(node).run("FCALL answer 0").int(), answer);
        }
    }
    deployment.write();
    deployment.expect_newest_format();
}

/// Declares the tests of an archive, for each of its deployments.
macro_rules! archive {
    ($name:ident, $commit:literal, $($folder:ident),+) => {
        mod $name {
            #[test]
            fn single_servers() {
                super::singles_open($commit);
            }

            $(deployment_tests!($folder, super::super::nodes_open, $commit);)+
        }
    };
}

archive!(of_b6cdf3e, "b6cdf3e", ha);
archive!(of_e01d6c1, "e01d6c1", ha, shards);
archive!(of_0a1f7cc8, "0a1f7cc8", ha, shards);
archive!(of_ac13d391, "ac13d391", ha, shards);
archive!(of_bfea3006, "bfea3006", ha, shards);
archive!(of_df047ffd, "df047ffd", ha, shards);
archive!(of_f2bb01f8, "f2bb01f8", ha, shards);
archive!(of_93318ed2, "93318ed2", ha, shards);
