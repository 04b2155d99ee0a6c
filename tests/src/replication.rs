//! Tools of the replication tests: following, waiting, random writes, and a proxy whose links break.

use crate::client::{TestClient, encode};
use crate::node::TestNode;
use crate::poll::PATIENCE;
use crate::random::families::{FAMILIES, NEWER};
use crate::random::{state, template};
use crate::wait::number;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

/// Makes a server follow the one on a port, and waits for the link.
#[track_caller]
pub fn follow(replica: &TestNode, port: u16) {
    let reply = replica.client().call(&["REPLICAOF", "127.0.0.1", &port.to_string()]);
    assert!(!reply.is_error(), "{reply}");
    wait_link(replica);
}

/// Waits until a replica has a link to its primary.
#[track_caller]
pub fn wait_link(replica: &TestNode) {
    let deadline = Instant::now() + PATIENCE;
    while replica.field("replication", "master_link_status") != "up" {
        assert!(Instant::now() < deadline, "no link:\n{}", replica.log());
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Waits until the replica has everything the primary has, and compares the data.
#[track_caller]
pub fn settle(primary: &TestNode, replica: &TestNode) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let offset = |server: &TestNode| number(server, "replication", "master_repl_offset");
        // While a snapshot comes, the offset is the primary's already.
        let difference = if replica.field("replication", "master_link_status") == "down" {
            Some("there is no link".to_owned())
        } else if offset(primary) == offset(replica) {
            let (left, right) = (state::read(&mut primary.client()), state::read(&mut replica.client()));
            state::difference(&left.expect("state"), &right.expect("state"))
        } else {
            Some(format!("offsets {} and {}", offset(primary), offset(replica)))
        };
        let Some(difference) = difference else { return };
        assert!(
            Instant::now() < deadline,
            "they differ: {difference}\n--- primary\n{}\n--- replica\n{}",
            primary.log(),
            replica.log()
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Writes keys of all types.
pub fn fill(client: &mut TestClient, count: usize) {
    let mut pipeline = Vec::new();
    for number in 0..count {
        let key = format!("{}{}", ["s", "l", "h", "z", "x"][number % 5], fastrand::usize(..count));
        let value = format!("v{number}");
        let call: Vec<&str> = match number % 5 {
            0 => vec!["SET", &key, &value],
            1 => vec!["RPUSH", &key, &value],
            2 => vec!["HSET", &key, &value, "1"],
            3 => vec!["ZADD", &key, "1.5", &value],
            _ => vec!["XADD", &key, "*", "f", &value],
        };
        pipeline.extend(encode(&call));
    }
    client.send_raw(&pipeline).expect("sent");
    for _ in 0..count {
        let reply = client.read().expect("a reply");
        assert!(!reply.is_error(), "{reply}");
    }
}

/// Random calls of every family, those of newer versions too if asked for; none that waits or listens.
pub fn random_calls(newer: bool, count: usize) -> Vec<template::CallWords> {
    let families = FAMILIES.iter().filter(|(name, _)| *name != "pubsub");
    let newer = NEWER.iter().filter(|_| newer);
    let templates: Vec<&str> = families
        .chain(newer)
        .flat_map(|(_, groups)| groups.iter().flat_map(|group| group.iter().copied()))
        .collect();
    let waits = |template: &&str| {
        ["BL", "BR", "BZ", "SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR"]
            .iter()
            .any(|word| template.starts_with(word))
            || template.contains("BLOCK")
    };
    let templates: Vec<&str> = templates.into_iter().filter(|template| !waits(template)).collect();
    calls_of(&templates, count)
}

/// Returns random calls of these templates, the same each time.
pub fn calls_of(templates: &[&str], count: usize) -> Vec<template::CallWords> {
    let strategy = template::calls(templates);
    let mut runner = TestRunner::deterministic();
    let mut calls = Vec::new();
    while calls.len() < count {
        calls.push(strategy.new_tree(&mut runner).expect("a value").current());
    }
    calls
}

/// Runs calls, whatever they answer.
pub fn run(client: &mut TestClient, calls: &[template::CallWords]) {
    for call in calls {
        client.try_call(call).expect("an answer");
    }
    client.line("DISCARD");
    client.line("SELECT 0");
}

/// A proxy between a replica and its primary that can break the link.
pub struct FlakyProxy {
    /// The port to which the replica connects.
    pub port: u16,
    shared: Arc<FlakyState>,
}

struct FlakyState {
    /// The ports that get new connections in turn.
    ports: std::sync::Mutex<Vec<u16>>,
    /// Bytes from the primary that still pass before the link is cut; below 0: all.
    left: AtomicI64,
    cuts: AtomicU64,
    refuses: AtomicBool,
    ended: AtomicBool,
}

impl FlakyProxy {
    /// Starts a proxy that passes all traffic.
    pub fn start(to: u16) -> FlakyProxy {
        FlakyProxy::start_in_turn(vec![to])
    }

    /// Starts a proxy that passes each connection to the next of these ports, as a balancer does.
    pub fn start_in_turn(ports: Vec<u16>) -> FlakyProxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let shared = Arc::new(FlakyState {
            ports: ports.into(),
            left: AtomicI64::new(-1),
            cuts: AtomicU64::new(0),
            refuses: AtomicBool::new(false),
            ended: AtomicBool::new(false),
        });
        let own = Arc::clone(&shared);
        std::thread::spawn(move || {
            for (turn, stream) in listener.incoming().flatten().enumerate() {
                let to = own.ports.lock().map(|ports| ports[turn % ports.len()]).expect("no holder panics");
                if own.ended.load(SeqCst) {
                    return;
                }
                if own.refuses.load(SeqCst) {
                    continue;
                }
                let Ok(onwards) = TcpStream::connect(("127.0.0.1", to)) else { continue };
                let (there, back) = (stream.try_clone(), onwards.try_clone());
                let (Ok(there), Ok(back)) = (there, back) else { continue };
                std::thread::spawn(move || pass(there, back, None));
                let own = Arc::clone(&own);
                std::thread::spawn(move || pass(onwards, stream, Some(&own)));
            }
        });
        FlakyProxy { port, shared }
    }

    /// Passes new connections to these ports, as a balancer does when a server fails its checks.
    pub fn turn_to(&self, ports: Vec<u16>) {
        *self.shared.ports.lock().expect("no holder panics") = ports;
    }

    /// Breaks the link once so many more bytes of the primary have passed.
    pub fn cut_after(&self, bytes: u64) {
        self.shared.left.store(bytes as i64, SeqCst);
    }

    /// Links broken so far.
    pub fn cuts(&self) -> u64 {
        self.shared.cuts.load(SeqCst)
    }

    /// Lets everything pass.
    pub fn pass_all(&self) {
        self.shared.left.store(-1, SeqCst);
        self.shared.refuses.store(false, SeqCst);
    }

    /// Breaks the link at the next byte and lets nobody through.
    pub fn refuse(&self) {
        self.shared.refuses.store(true, SeqCst);
        self.cut_after(0);
    }
}

impl Drop for FlakyProxy {
    fn drop(&mut self) {
        self.shared.ended.store(true, SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

/// Copies until one end closes, or the budget is used up.
fn pass(mut from: TcpStream, mut to: TcpStream, budget: Option<&FlakyState>) {
    let mut buffer = [0; 8192];
    let _ = from.set_read_timeout(Some(Duration::from_millis(20)));
    loop {
        if budget.is_some_and(|shared| shared.refuses.load(SeqCst)) {
            break;
        }
        let count = match from.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => count,
            Err(error)
                if matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) =>
            {
                continue;
            }
            Err(_) => break,
        };
        let mut passing = count;
        let mut cut = false;
        if let Some(shared) = budget {
            let left = shared.left.load(SeqCst);
            if left >= 0 {
                passing = count.min(left as usize);
                cut = passing < count;
                shared.left.store(if cut { -1 } else { left - passing as i64 }, SeqCst);
            }
        }
        if to.write_all(&buffer[..passing]).is_err() {
            break;
        }
        if cut {
            if let Some(shared) = budget {
                shared.cuts.fetch_add(1, SeqCst);
            }
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
    let _ = from.shutdown(Shutdown::Both);
}

/// Attaches as replicas of long ago do, with SYNC: the stream, and the snapshot that comes first.
///
/// # Panics
/// When the connection ends, or stays silent.
pub fn sync(server: &TestNode) -> (TcpStream, Vec<u8>) {
    let mut stream = TcpStream::connect(server.address()).expect("the primary sends its stream");
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("the primary sends its stream");
    stream.write_all(b"SYNC\r\n").expect("the primary sends its stream");
    // Lines without words say that the server is there.
    let size = std::iter::repeat_with(|| read_line(&mut stream))
        .find(|line| !line.is_empty())
        .expect("the primary sends its stream");
    let mut snapshot = vec![
        0;
        size.strip_prefix('$')
            .expect("the primary sends its stream")
            .parse()
            .expect("the primary sends its stream")
    ];
    stream.read_exact(&mut snapshot).expect("the primary sends its stream");
    (stream, snapshot)
}

/// Reads a line of a stream, without its end.
///
/// # Panics
/// When the connection ends, or stays silent.
pub fn read_line(stream: &mut TcpStream) -> String {
    let (mut text, mut byte) = (Vec::new(), [0]);
    while !text.ends_with(b"\n") {
        stream.read_exact(&mut byte).expect("the primary sends its stream");
        text.push(byte[0]);
    }
    String::from_utf8(text).expect("the primary sends its stream").trim_end().to_owned()
}

/// Appends what arrives to `all`, until `done` accepts that.
///
/// # Panics
/// When the connection ends, or stays silent.
pub fn read_until(stream: &mut TcpStream, all: &mut Vec<u8>, done: impl Fn(&[u8]) -> bool) {
    let mut part = [0; 4096];
    while !done(all) {
        let count = stream.read(&mut part).expect("the primary sends its stream");
        assert!(count > 0, "closed after {}", String::from_utf8_lossy(all));
        all.extend_from_slice(&part[..count]);
    }
}
