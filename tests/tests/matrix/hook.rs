//! The test's end of DEBUG HOLD-CALLS (`crates/server/src/ops/hold.rs`), and a wait that may end without success.

use super::cell::Stage;
use redoubt_tests::client::REPLY_TIMEOUT;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::our_program;
use std::io::Write;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

/// Requires a server that can hold calls, and tells it where their files are.
pub(crate) fn can_hold_calls(node: &TestNode) -> bool {
    let reply = node.client().call(&["DEBUG", "HOLD-CALLS", node.dir.to_str().unwrap()]);
    // A server of the tests' own build has them, so a refusal there is a fault.
    let is_own_build = our_program().ends_with("debug/redoubt-server");
    assert!(!is_own_build || !reply.is_error(), "{reply}");
    needs::has(!reply.is_error(), "a server with debug assertions")
}

/// Waits for a condition, and returns false if it does not hold within `limit`.
pub(super) fn within(limit: Duration, mut done: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !done() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    true
}

/// A call that stands at a stage until this is dropped.
pub(crate) struct Hold {
    connection: UnixStream,
}

impl Hold {
    /// Has the call panic.
    pub(crate) fn panic(&mut self) {
        self.connection.write_all(b"!").unwrap();
        self.connection.shutdown(std::net::Shutdown::Write).unwrap();
    }

    /// Runs `cause`, and returns when the next call of this name has reached the stage on this node.
    pub(crate) fn next(node: &TestNode, stage: Stage, name: &str, cause: impl FnOnce()) -> Hold {
        let listener = UnixListener::bind(node.dir.join(format!("{stage:?}-{name}"))).unwrap();
        listener.set_nonblocking(true).unwrap();
        cause();
        let mut accepted = None;
        within(REPLY_TIMEOUT, || {
            accepted = listener.accept().ok();
            accepted.is_some()
        });
        let (connection, _) = accepted.unwrap_or_else(|| panic!("no {name} has reached the stage {stage:?}"));
        // The server removes the socket's file before it blocks; the next hold may need the same name.
        let path = node.dir.join(format!("{stage:?}-{name}"));
        assert!(within(REPLY_TIMEOUT, || !path.exists()), "{name} has not taken its socket");
        Hold { connection }
    }
}
