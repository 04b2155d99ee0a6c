//! The call of a cell: its keys, its requests, its reply, and what it has left in the data.
//!
//! Each write changes two things, in a way that shows how often it has run.

use super::cell::{Cell, Kind, Route, Stage};
use super::hook::Hold;
use super::site::{Site, has_waiter};
use redoubt_tests::client::{REPLY_TIMEOUT, ReadResult, encode};
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;
use redoubt_tests::words::split;
use redoubt_tests::{TestClient, TestReply};
use std::net::Shutdown;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Lua that computes until the script counts as long.
const COMPUTE: &str = "local began = os.clock() while os.clock() - began < 0.01 do end";
/// The rest of a script that is held between its writes, at STRLEN.
const SECOND_WRITE: &str = "redis.call('STRLEN', KEYS[1]) redis.call('INCR', KEYS[2]) return 1";
/// The long command adds up so many copies of a sorted set with so many members, which is too much for a worker.
const COPIES: usize = 60;
const MEMBERS: usize = 1000;
/// Length of the list from which LMOVE and BLMOVE take an element.
pub(super) const ELEMENTS: i64 = 3;

/// The end of a call, as its client sees it.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    Acknowledged(TestReply),
    /// An error, a null or the end of the connection.
    Unacknowledged(String),
    /// No reply, on a connection that stays open.
    Silent,
}

/// A call from its preparation to its reply.
pub(super) struct HeldCall {
    pub(super) cell: Cell,
    /// The hash tag of its keys, with braces.
    tag: String,
    /// Makes the names of its script and its index new to the server.
    serial: u32,
    client: TestClient,
    /// The client whose BLMOVE the push of `client` serves.
    waiter: Option<TestClient>,
    hold: Option<Hold>,
}

impl HeldCall {
    /// Writes the keys that the call needs, and connects its client.
    pub(super) fn prepare(site: &Site, primary: usize, cell: Cell, tag: String) -> HeldCall {
        static SERIAL: AtomicU32 = AtomicU32::new(0);
        let node = &site.nodes()[primary];
        let entry = if cell.route == Route::Direct { node } else { site.replicas(primary)[0] };
        let (t, serial) = (format!("{{{tag}}}"), SERIAL.fetch_add(1, Relaxed));
        let lines = match cell.kind {
            Kind::Short => vec![format!("RPUSH {t}a 1 2 3")],
            Kind::Long => {
                let members: Vec<String> = (0..MEMBERS).map(|member| format!("1 {member}")).collect();
                vec![format!("ZADD {t}b {}", members.join(" "))]
            }
            Kind::Search => vec![
                format!("FT.CREATE i{serial} PREFIX 1 {t} SCHEMA n NUMERIC"),
                format!("HSET {t}a n 1"),
                format!("HSET {t}b n 2"),
            ],
            Kind::Expiry => {
                vec![
                    "DEBUG SET-ACTIVE-EXPIRE 0".into(),
                    format!("SET {t}a 1 PX 1"),
                    format!("SET {t}b 1 PX 1"),
                ]
            }
            Kind::Eviction => vec![format!("SET {t}a 1 EX 3600")],
            _ => Vec::new(),
        };
        let mut writer = node.client();
        lines.iter().for_each(|line| drop(writer.run(line)));
        if cell.kind == Kind::Fcall {
            let body = script(false);
            let library =
                format!("#!lua name=matrix\nredis.register_function('f', function(KEYS) {body} end)");
            for each in site.primaries(primary) {
                let reply = site.nodes()[each].client().call(&["FUNCTION", "LOAD", "REPLACE", &library]);
                assert!(!reply.is_error(), "{reply}");
            }
        }
        let waiter = (cell.kind == Kind::Woken).then(|| {
            let mut waiter = entry.client();
            waiter.send_raw(&request(&format!("BLMOVE {t}a {t}b LEFT LEFT 0"))).unwrap();
            until("BLMOVE waits", || {
                assert_eq!(read_outcome(&mut waiter, Duration::ZERO), Outcome::Silent);
                has_waiter(node)
            });
            waiter
        });
        HeldCall { cell, tag: t, serial, client: entry.client(), waiter, hold: None }
    }

    /// Returns the requests of the client. The reply to the last is the call's.
    fn requests(&self) -> Vec<String> {
        let (t, serial) = (&self.tag, self.serial);
        let eval = |body: &str| format!("EVAL \"{body} --{serial}\" 2 {t}a {t}b");
        let transaction = |second: String| {
            vec!["MULTI".into(), format!("EXISTS {t}a"), format!("INCR {t}a"), second, "EXEC".into()]
        };
        vec![match self.cell.kind {
            Kind::Short => format!("LMOVE {t}a {t}b LEFT LEFT"),
            Kind::Long => format!("ZUNIONSTORE {t}a {} {t}a{}", COPIES + 1, format!(" {t}b").repeat(COPIES)),
            Kind::Eval => eval(&script(true)),
            Kind::EvalWritesFirst => eval(&script(false)),
            Kind::Fcall => format!("FCALL f 2 {t}a {t}b"),
            Kind::Exec => return transaction(format!("INCR {t}b")),
            Kind::ExecWithScript => {
                return transaction(eval(&format!("{COMPUTE} {SECOND_WRITE}")));
            }
            Kind::Search => format!("FT.SEARCH i{serial} * NOCONTENT"),
            Kind::Woken => format!("RPUSH {t}a 1 2 3"),
            Kind::Expiry => "DEBUG SET-ACTIVE-EXPIRE 1".into(),
            Kind::Eviction => return vec!["CONFIG SET maxmemory 1".into(), "PING".into()],
        }]
    }

    /// Sets the call off, and returns when the primary holds it.
    pub(super) fn start(&mut self, primary: &TestNode, has_company: bool) {
        if has_company && self.cell.route == Route::Replica {
            // After WAIT a client shares its connection to the primary with nobody.
            self.client.run("WAIT 0 0");
        }
        if self.cell.kind == Kind::Expiry {
            let written = Instant::now();
            until("the keys are due", || written.elapsed() > Duration::from_millis(2));
        }
        // Any command that is admitted while memory is full evicts. So the one that lifts the limit is admitted before.
        let lift = (self.cell.kind == Kind::Eviction).then(|| {
            let mut client = primary.client();
            let send = || client.send_raw(&request("CONFIG SET maxmemory 0")).unwrap();
            (Hold::next(primary, Stage::Admitted, "config|set", send), client)
        });
        let bytes: Vec<u8> = self.requests().iter().flat_map(|line| request(line)).collect();
        let send = || self.client.send_raw(&bytes).unwrap();
        let (stage, name) = (self.cell.stage, self.cell.name_at_stage());
        self.hold = Some(if (self.cell.kind, stage) == (Kind::Long, Stage::Committed) {
            // The long command may commit the removal of expired keys before it leaves its worker.
            let written = Hold::next(primary, Stage::Written, name, send);
            Hold::next(primary, stage, name, || drop(written))
        } else {
            Hold::next(primary, stage, name, send)
        });
        if let Some((hold, mut client)) = lift {
            drop(hold);
            assert_eq!(client.read().unwrap().text(), "OK");
        }
    }

    /// Lets the call go on.
    pub(super) fn release(&mut self) {
        self.hold = None;
    }

    /// Sends a write behind the call, and closes the sending side of the connection.
    pub(super) fn half_close(&mut self) {
        self.client.send_raw(&request(&format!("INCR {}behind", self.tag))).unwrap();
        self.client.stream().shutdown(Shutdown::Write).unwrap();
    }

    /// True if the client has something to read.
    pub(super) fn is_answered(&mut self) -> bool {
        self.cell.kind.has_client() && self.client.has_data(Duration::ZERO).unwrap_or(true)
    }

    /// Reads the replies to the client's requests, and returns the outcome of the last.
    pub(super) fn outcome(&mut self) -> Outcome {
        let mut outcome = Outcome::Silent;
        for _ in self.requests() {
            outcome = read_outcome(&mut self.client, REPLY_TIMEOUT);
            if outcome == Outcome::Silent {
                break;
            }
        }
        outcome
    }

    /// Returns the outcome of the write that `half_close` has sent.
    pub(super) fn outcome_behind(&mut self) -> Outcome {
        read_outcome(&mut self.client, REPLY_TIMEOUT)
    }

    /// Returns the outcome of the blocked call, if there is one. Without an acknowledged push it may wait for ever.
    pub(super) fn outcome_of_waiter(&mut self, is_pushed: bool) -> Option<Outcome> {
        let limit = if is_pushed { REPLY_TIMEOUT } else { Duration::ZERO };
        self.waiter.as_mut().map(|waiter| read_outcome(waiter, limit))
    }

    /// Returns how often each of the call's two changes was made in the data that `reader` sees, and the number of
    /// elements in its lists. Returns `None` for calls that leave no such trace.
    pub(super) fn trace(&self, reader: &mut TestClient) -> Option<([i64; 2], i64)> {
        let t = &self.tag;
        let lines = match self.cell.kind {
            Kind::Search | Kind::Expiry | Kind::Eviction => return None,
            Kind::Short | Kind::Woken => [format!("LLEN {t}a"), format!("LLEN {t}b")],
            Kind::Long => [format!("ZSCORE {t}a 0"), format!("ZSCORE {t}a {}", MEMBERS - 1)],
            _ => [format!("GET {t}a"), format!("GET {t}b")],
        };
        reader.run_all(&["MULTI", &lines[0], &lines[1]]);
        let values = reader.run("EXEC").list();
        let [a, b] =
            [0, 1].map(|at| if values[at].is_nil() { 0 } else { values[at].text().parse().unwrap() });
        Some(match self.cell.kind {
            Kind::Short | Kind::Woken => ([(ELEMENTS - a).rem_euclid(ELEMENTS), b], a + b),
            Kind::Long => ([a, b].map(|score| score / COPIES as i64), 0),
            _ => ([a, b], 0),
        })
    }

    /// Returns the number of the call's two keys that `reader` sees.
    pub(super) fn keys(&self, reader: &mut TestClient) -> i64 {
        reader.run(&format!("EXISTS {0}a {0}b", self.tag)).int()
    }
}

/// Returns a script that increments both of its keys, and computes between the two or after them.
fn script(computes_between: bool) -> String {
    let first = "redis.call('EXISTS', KEYS[1]) redis.call('INCR', KEYS[1])";
    if computes_between {
        return format!("{first} {COMPUTE} {SECOND_WRITE}");
    }
    // The test holds this script at TIME, which touches no data.
    format!("{first} redis.call('INCR', KEYS[2]) {COMPUTE} redis.call('TIME') return 1")
}

/// Returns a line, split as `redis-cli` does, as RESP.
pub(super) fn request(line: &str) -> Vec<u8> {
    encode(&split(line).unwrap())
}

fn read_outcome(client: &mut TestClient, limit: Duration) -> Outcome {
    let has_error =
        |reply: &TestReply| reply.elements().is_some_and(|all| all.iter().any(TestReply::is_error));
    match client.receive(limit) {
        Ok(ReadResult::Reply(reply)) if reply.is_error() || reply.is_nil() || has_error(&reply) => {
            Outcome::Unacknowledged(reply.to_string())
        }
        Ok(ReadResult::Reply(reply)) => Outcome::Acknowledged(reply),
        Ok(ReadResult::Nothing) => Outcome::Silent,
        Ok(ReadResult::Closed) | Err(_) => Outcome::Unacknowledged("the connection was closed".into()),
    }
}
