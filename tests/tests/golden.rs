//! Folders that released versions wrote open whole. `golden/` holds them, named by the commit that wrote them.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{field_in, until, until_some};
use redoubt_tests::{TestClient, TestServer};
use std::net::TcpListener;
use std::process::Command;

/// An archive, and the digests of what has not expired since.
struct GoldenArchive {
    bytes: &'static [u8],
    /// The folder of each single server, with its digest.
    singles: &'static [(&'static str, &'static str)],
    /// The digest of each node in `ha/`.
    ha: &'static str,
}

/// The digest of `rdb` was compared with what redis 8.0 reads in the same file.
const B6CDF3E: GoldenArchive = GoldenArchive {
    bytes: include_bytes!("../golden/b6cdf3e.tar.xz"),
    singles: &[
        ("rdb", "b25707eec161531b838dace2074e3fc386315718"),
        ("aof", "260c92d7399beb7b19f7aee4af1f457b8f3d6083"),
    ],
    ha: "490de47bd23aaeeac60f23c9d62a3099bbc43de7",
};

/// These digests are those that f2bb01f8 itself reports. The folders `newer-` have the data types beyond Redis's core.
const F2BB01F8: GoldenArchive = GoldenArchive {
    bytes: include_bytes!("../golden/f2bb01f8.tar.xz"),
    singles: &[
        ("rdb", "93bf530000ea2bc99b56e16e6e7c421b6665a0eb"),
        ("aof", "6b85cbe845c359ab6fdde212ae07534cc3f2f79e"),
        ("newer-rdb", "5b10c2a84e38e07b31bc08fe563805969ea38ef5"),
        ("newer-aof", "5b10c2a84e38e07b31bc08fe563805969ea38ef5"),
    ],
    ha: "37a4fd9554ad45751b46849527337063d77e1aae",
};

/// The digests of the three shards in `shards/` of that archive.
const F2BB01F8_SHARDS: [&str; 3] = [
    "0936861da4eb765b98c6de24c7f32d537bf37475",
    "aef0c513d466602d55cbf79d14ddeb07334d63fc",
    "fb50e8952e0509ca32e4b39e9402594d7a1371de",
];

fn unpacked(archive: &GoldenArchive) -> Option<TestDir> {
    redoubt_tests::needs::program("xz")?;
    let folder = TestDir::with("archive", archive.bytes);
    let status = Command::new("tar").args(["xJf", "archive"]).current_dir(folder.path()).status();
    assert!(status.unwrap().success(), "tar needs xz");
    Some(folder)
}

fn digest(client: &mut TestClient) -> String {
    client.line("DEBUG DIGEST").text()
}

#[test]
fn a_snapshot_and_an_append_only_folder() {
    for archive in [B6CDF3E, F2BB01F8] {
        let Some(folder) = unpacked(&archive) else { return };
        for (name, expected) in archive.singles {
            let dir = format!("{}/{name}", folder.path());
            let appends = if name.ends_with("aof") { "yes" } else { "no" };
            let options = [("dir", dir.as_str()), ("appendonly", appends), ("enable-debug-command", "yes")];
            assert_eq!(digest(&mut TestServer::ours(&options).client()), *expected, "{name}");
        }
    }
}

/// Starts a node on each folder in `name`, waits until each shard has so many copies in sync, and returns the nodes' digests in order.
fn digests_of_nodes(folder: &TestDir, name: &str, copies: &str, settings: &[(&str, &str)]) -> Vec<String> {
    let folders =
        Vec::from_iter(std::fs::read_dir(folder.0.join(name)).unwrap().map(|dir| dir.unwrap().path()));
    let common = [("appendonly", "yes"), ("enable-debug-command", "yes")];
    let mut all = TestDeployment::new(folders.len() as u8, &[&common, settings].concat());
    for (node, folder) in all.nodes.iter_mut().zip(folders) {
        assert!(Command::new("cp").arg("-RT").arg(folder).arg(&node.dir).status().unwrap().success());
        node.start();
    }
    let mut digests = Vec::new();
    for node in &all.nodes {
        digests.push(until_some("the node is in sync", || {
            let mut client = TestClient::connect(node.address()).ok()?;
            // The nodes of the cluster have no password, and refuse this.
            client.try_call(&["AUTH", "golden"]).ok()?;
            let info = client.try_call(&["INFO", "ha"]).ok()?.text();
            let has = |name, value| field_in(&info, name) == Some(value);
            (has("ha_ready", "1") && has("ha_in_sync", copies)).then(|| digest(&mut client))
        }));
    }
    digests.sort();
    digests
}

/// In control format 3 the nodes may have other addresses than those with which they have written their folders.
#[test]
fn three_nodes_and_a_cluster_in_control_format_3() {
    let Some(folder) = unpacked(&F2BB01F8) else { return };
    assert_eq!(digests_of_nodes(&folder, "ha", "3", &[("requirepass", "golden")]), [F2BB01F8.ha; 3]);
    let two_copies = F2BB01F8_SHARDS.map(|digest| [digest; 2]).concat();
    assert_eq!(digests_of_nodes(&folder, "shards", "2", &[("cluster-enabled", "yes")]), two_copies);
}

/// In control format 1 the addresses of the nodes are facts of the deployment: they need the same ports again.
#[test]
fn three_nodes_with_failover() {
    const PORTS: [u16; 3] = [37943, 35637, 21067];
    let Some(folder) = unpacked(&B6CDF3E) else { return };
    let peers = PORTS.map(|port| format!("127.0.0.1:{port}")).join(",");
    // Two of them are among those that the system gives to connections.
    until("the ports are free", || {
        let mut needed = PORTS.iter().flat_map(|port| [*port, port + 10_000]);
        needed.all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
    });
    let nodes = PORTS.map(|port| {
        let dir = format!("{}/ha/node-{port}", folder.path());
        let options = [
            ("dir", dir.as_str()),
            ("appendonly", "yes"),
            ("requirepass", "golden"),
            ("ha-enabled", "yes"),
            ("ha-peers", &peers),
            ("ha-sentinel-port", "0"),
            ("ha-node-timeout", "2000"),
            ("enable-debug-command", "yes"),
        ];
        TestServer::ours_at(port, &options)
    });
    let ask = |node: &TestServer, line: &str| {
        let mut client = node.client();
        client.line("AUTH golden");
        client.line("READONLY");
        client.line(line).text()
    };
    until("one serves and all are in sync", || {
        let said = nodes.each_ref().map(|node| ask(node, "INFO ha"));
        let serving = said.iter().filter(|info| info.contains("ha_serving:1")).count();
        serving == 1 && said.iter().all(|info| info.contains("ha_in_sync:3"))
    });
    for node in &nodes {
        assert_eq!(ask(node, "DEBUG DIGEST"), B6CDF3E.ha, "{}", node.log());
    }
}
