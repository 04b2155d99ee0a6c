//! Folders that released versions wrote open whole. `golden/` holds them, named by the commit that wrote them.

use redoubt_tests::data::TestDir;
use redoubt_tests::wait::until;
use redoubt_tests::{TestClient, TestServer};
use std::net::TcpListener;
use std::process::Command;

/// Digests of what has not expired since. `rdb` was compared with what redis 8.0 reads in the same file.
const RDB: &str = "b25707eec161531b838dace2074e3fc386315718";
const AOF: &str = "260c92d7399beb7b19f7aee4af1f457b8f3d6083";
const HA: &str = "490de47bd23aaeeac60f23c9d62a3099bbc43de7";

fn unpacked() -> Option<TestDir> {
    redoubt_tests::needs::program("xz")?;
    let folder = TestDir::with("archive", include_bytes!("../golden/b6cdf3e.tar.xz"));
    let status = Command::new("tar").args(["xJf", "archive"]).current_dir(folder.path()).status();
    assert!(status.unwrap().success(), "tar needs xz");
    Some(folder)
}

fn digest(client: &mut TestClient) -> String {
    client.line("DEBUG DIGEST").text()
}

#[test]
fn a_snapshot_and_an_append_only_folder() {
    let Some(folder) = unpacked() else { return };
    for (name, appends, expected) in [("rdb", "no", RDB), ("aof", "yes", AOF)] {
        let dir = format!("{}/{name}", folder.path());
        let options = [("dir", dir.as_str()), ("appendonly", appends), ("enable-debug-command", "yes")];
        assert_eq!(digest(&mut TestServer::ours(&options).client()), expected, "{name}");
    }
}

/// The addresses of the nodes are facts of the deployment: they need the same ports again.
#[test]
fn three_nodes_with_failover() {
    const PORTS: [u16; 3] = [37943, 35637, 21067];
    let Some(folder) = unpacked() else { return };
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
        assert_eq!(ask(node, "DEBUG DIGEST"), HA, "{}", node.log());
    }
}
