//! `redoubt-server migrate` killed on its way: the same command goes on, and no write is lost.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::moving::{command, migrate, url, write};
use redoubt_tests::process::printed;
use redoubt_tests::{ServerKind, TestServer};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

const QUICK: &[(&str, &str)] = &[("save", ""), ("repl-diskless-sync-delay", "0")];

/// The state-changing requests that the migration sends.
const CHANGES: [&str; 5] =
    ["\r\nCONFIG\r\n$3\r\nSET", "\r\nREWRITE", "\r\nPAUSE", "\r\nUNPAUSE", "\r\nREPLICAOF"];

/// The request at which the migration is killed.
struct KillPoint {
    /// Changes that still go through.
    left: AtomicUsize,
    /// The last one arrives, but not its answer.
    arrives: bool,
    is_sprung: AtomicBool,
}

impl KillPoint {
    /// Stands in front of a server. Returns the port.
    fn guard(self: &Arc<KillPoint>, server: &TestServer) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, to, trap) = (listener.local_addr().unwrap().port(), server.port, Arc::clone(self));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Ok(onwards) = TcpStream::connect(("127.0.0.1", to)) else { return };
                let holds = Arc::new(AtomicBool::new(false));
                let (back, there) = (onwards.try_clone().unwrap(), stream.try_clone().unwrap());
                let (trap, held) = (Arc::clone(&trap), Arc::clone(&holds));
                std::thread::spawn(move || pass(stream, onwards, |bytes| trap.passes(bytes, &holds)));
                std::thread::spawn(move || pass(back, there, |_| !held.load(SeqCst)));
            }
        });
        port
    }

    /// True if a request is forwarded. Sets `holds` if its reply must be withheld.
    fn passes(&self, request: &[u8], holds: &AtomicBool) -> bool {
        let request = String::from_utf8_lossy(request);
        if !CHANGES.iter().any(|change| request.contains(change)) {
            return true;
        }
        let left = self.left.try_update(SeqCst, SeqCst, |left| left.checked_sub(1));
        if left.is_ok() {
            return true;
        }
        holds.store(true, SeqCst);
        self.is_sprung.store(true, SeqCst);
        self.arrives
    }
}

/// Copies what may pass, until one end closes.
fn pass(mut from: TcpStream, mut to: TcpStream, passes: impl Fn(&[u8]) -> bool) {
    let mut buffer = [0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if passes(&buffer[..count]) && to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(std::net::Shutdown::Both);
}

/// Killed before and after each of its changes, at either server.
#[test]
fn a_move_killed_at_any_step_goes_on() {
    let mut steps = 0;
    loop {
        let mut is_over = false;
        for arrives in [false, true] {
            // The snapshots of redis-server take a second each.
            let (old, new) = (TestServer::ours(QUICK), TestServer::ours(QUICK));
            let trap = Arc::new(KillPoint {
                left: AtomicUsize::new(steps),
                arrives,
                is_sprung: AtomicBool::new(false),
            });
            let client = old.client();
            let writing = std::thread::spawn(move || write(client));
            let url = |server| format!("redis://127.0.0.1:{}", trap.guard(server));
            let (from, to) = (url(&old), url(&new));
            let arguments = ["--from", from.as_str(), "--to", to.as_str(), "--cutover", "auto", "--replace"];
            let mut moving = command(&arguments).spawn().unwrap();
            redoubt_tests::wait::until("it is trapped, or ends", || {
                trap.is_sprung.load(SeqCst) || moving.try_wait().unwrap().is_some()
            });
            if trap.is_sprung.load(SeqCst) {
                moving.kill().unwrap();
                moving.wait().unwrap();
                trap.left.store(usize::MAX, SeqCst);
                let output = migrate(&arguments);
                assert!(output.status.success(), "step {steps}, {arrives}: {}", printed(&output));
            } else {
                is_over = true;
            }
            let (last, waited) = writing.join().unwrap();
            assert!(waited < Duration::from_secs(3), "step {steps}, {arrives}: {waited:?} without writes");
            let found = new.client().line("INCR counter");
            assert_eq!(found.text(), (last + 1).to_string(), "step {steps}, {arrives}: {}", new.log());
            assert_eq!(old.client().line("ROLE").list()[0].text(), "slave");
        }
        if is_over {
            assert!(steps >= 10, "only {steps} changes were seen");
            return;
        }
        steps += 1;
    }
}

/// Into a deployment, killed again and again at any moment.
#[test]
fn a_killed_move_into_a_deployment_goes_on() {
    for round in 0..3 {
        let Some(old) = TestServer::start(ServerKind::Redis7, QUICK) else { return };
        let new = TestDeployment::start(3, &[]);
        new.nodes[1].client().line("FLUSHALL");
        let to = format!("redis://{}:6379", new.nodes[1].ip);
        let client = old.client();
        let writing = std::thread::spawn(move || write(client));
        let from = url(&old);
        let arguments = ["--from", from.as_str(), "--to", to.as_str(), "--cutover", "auto"];
        let mut kills = 0;
        loop {
            let mut moving = command(&arguments).spawn().unwrap();
            std::thread::sleep(Duration::from_millis(fastrand::u64(10..120 + 40 * round)));
            let _ = moving.kill();
            if moving.wait().unwrap().success() {
                break;
            }
            kills += 1;
            if kills > 12 {
                let output = migrate(&arguments);
                assert!(output.status.success(), "{}", printed(&output));
                break;
            }
        }
        let (last, _) = writing.join().unwrap();
        let found = new.nodes[1].client().line("INCR counter");
        assert_eq!(found.text(), (last + 1).to_string(), "after {kills} kills");
    }
}
