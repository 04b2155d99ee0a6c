//! The test's end of DEBUG HOLD-CALLS (`crates/server/src/ops/hold.rs`), and a wait that may end without success.

use super::cell::Stage;
use redoubt_tests::client::REPLY_TIMEOUT;
use redoubt_tests::loopback::LoopbackNode;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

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
pub(super) struct Hold {
    _connection: UnixStream,
}

impl Hold {
    /// Runs `cause`, and returns when the next call of this name has reached the stage on this node.
    pub(super) fn next(node: &LoopbackNode, stage: Stage, name: &str, cause: impl FnOnce()) -> Hold {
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
        Hold { _connection: connection }
    }
}
