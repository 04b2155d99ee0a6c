//! The client node-redis with commands of redis 8.2 and later: it sends them, and reads what comes.

use redoubt_tests::TestServer;
use redoubt_tests::scripts::node;

#[test]
fn node_redis_knows_the_new_commands() {
    for protocol in ["2", "3"] {
        let Some(mut command) = node("commands.js") else { return };
        let server = TestServer::ours(&[]);
        let output = command.args([&server.port.to_string(), protocol]).output().unwrap();
        assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&output.stderr), server.log());
    }
}
