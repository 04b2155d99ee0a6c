//! A READONLY read that is held at one of its stages while its node changes its role or its data.

use super::node::{GeneratedNode, REPLY_LIMIT};
use redoubt_tests::client::encode_lines;
use redoubt_tests::data::TestDir;
use redoubt_tests::{TestClient, TestReply};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// DEBUG HOLD-CALLS holds for all servers of a process, so histories that run side by side take turns.
static TURN: Mutex<()> = Mutex::new(());
/// A read that has not reached its stage by then was refused, or waits for a held thread.
const REACH_LIMIT: Duration = Duration::from_millis(200);
/// A full sync waits 5 s for a read. One that took longer proves nothing.
const JUDGED_LIMIT: Duration = Duration::from_secs(4);

/// The client of the read, and the socket that holds its thread.
pub(super) struct HeldRead {
    client: TestClient,
    hold: UnixStream,
    began: Instant,
    _turn: MutexGuard<'static, ()>,
}

impl HeldRead {
    /// Holds a read of `anchor` at a `CallStage`, if it gets there. `control` is a client of any server in this process.
    pub(super) fn begin(node: &GeneratedNode, stage: &str, control: &mut TestClient) -> Option<HeldRead> {
        let (turn, folder, began) = (TURN.try_lock().ok()?, TestDir::empty(), Instant::now());
        control.run(&format!("DEBUG HOLD-CALLS {}", folder.path()));
        let listener = UnixListener::bind(folder.0.join(format!("{stage}-strlen"))).expect("a socket");
        listener.set_nonblocking(true).expect("a socket");
        let mut client = TestClient::connect(node.address).ok()?;
        client.send_raw(&encode_lines(&["READONLY", "STRLEN anchor"])).ok()?;
        let mut accepted = None;
        wait_briefly(REACH_LIMIT, || {
            accepted = listener.accept().ok();
            accepted.is_some()
        });
        accepted.map(|(hold, _)| HeldRead { client, hold, began, _turn: turn })
    }

    /// Lets the read go on. Returns true if it has missed its key.
    pub(super) fn finish(mut self) -> bool {
        drop(self.hold);
        // The reply may be blocked by a thread that a trap still holds, so the wait for it has a limit.
        let is_late = || self.began.elapsed() > JUDGED_LIMIT / 2;
        let reply = (0..2).map_while(|_| self.client.read_unless(REPLY_LIMIT, is_late).ok()).nth(1);
        reply == Some(TestReply::Int(0)) && self.began.elapsed() < JUDGED_LIMIT
    }
}

/// Gives something the time to happen that need not happen.
pub(super) fn wait_briefly(limit: Duration, mut has_happened: impl FnMut() -> bool) {
    let began = Instant::now();
    while !has_happened() && began.elapsed() < limit {
        std::thread::sleep(Duration::from_millis(5));
    }
}
