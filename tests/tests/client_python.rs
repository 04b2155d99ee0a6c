//! The redis-py client, in both protocol versions. `cargo xtask test --all` provides the interpreter in `REDOUBT_PYTHON`.

use redoubt_tests::TestServer;
use redoubt_tests::scripts::python;

fn use_it(protocol: &str) {
    let Some(mut command) = python("client.py") else { return };
    let server = TestServer::ours(&[]);

    let output = command.args([&server.port.to_string(), protocol]).output().unwrap();
    assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&output.stderr), server.log());
}

#[test]
fn redis_py_in_resp2() {
    use_it("2");
}

#[test]
fn redis_py_in_resp3() {
    use_it("3");
}
