//! A client of the deployment and its twin on a single server, and the comparison of all that they get.

use super::calls::{Call, Rule};
use redoubt_resp::ReplyScanner;
use redoubt_tests::client::encode;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the lines of a frame that are no headers.
fn lines(frame: &[u8]) -> Vec<String> {
    let is_text = |line: &&str| !line.starts_with(['*', '>', '$']);
    String::from_utf8_lossy(frame).lines().filter(is_text).map(str::to_owned).collect()
}

fn shown(frame: &[u8]) -> String {
    format!("{} ({} bytes)", frame[..frame.len().min(400)].escape_ascii(), frame.len())
}

/// A connection, with what its pushes have said.
pub(super) struct Side {
    pub(super) stream: TcpStream,
    input: Vec<u8>,
    /// The messages of each channel, and of each origin where a message names one.
    pub(super) messages: BTreeMap<String, Vec<String>>,
    /// The keys that it has read, and of which no invalidation has come since.
    cached: BTreeSet<String>,
}

impl Side {
    fn connect(address: SocketAddr) -> Side {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_write_timeout(Some(PATIENCE)).unwrap();
        Side { stream, input: Vec::new(), messages: BTreeMap::new(), cached: BTreeSet::new() }
    }

    /// Sends bytes. A closed connection shows at the next read.
    pub(super) fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    fn frame(&mut self) -> Option<Vec<u8>> {
        let (mut scanner, mut piece) = (ReplyScanner::default(), vec![0; 1 << 16]);
        loop {
            if let Some(end) = scanner.next(&self.input).expect("the server sends RESP") {
                return Some(self.input.drain(..end).collect());
            }
            match self.stream.read(&mut piece) {
                Ok(count @ 1..) => self.input.extend_from_slice(&piece[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("no reply within {PATIENCE:?}"),
                _ => return None,
            }
        }
    }

    /// Returns the next reply, or `None` if the server has closed the connection.
    pub(super) fn reply(&mut self) -> Option<Vec<u8>> {
        loop {
            let frame = self.frame()?;
            let is_push = frame[0] == b'>';
            match &Vec::from_iter(is_push.then(|| lines(&frame)).iter().flatten().map(String::as_str))[..] {
                ["message" | "smessage", channel, text] => {
                    let origin = text.find('@').map_or("", |at| &text[at..]);
                    self.messages.entry(format!("{channel}{origin}")).or_default().push((*text).into())
                }
                ["invalidate", "_"] => self.cached.clear(),
                ["invalidate", keys @ ..] => keys.iter().for_each(|key| _ = self.cached.remove(*key)),
                _ => return Some(frame),
            }
        }
    }

    /// Returns the reply to a call, and notes what a cache would keep of it.
    fn reply_to(&mut self, call: &Call) -> Option<Vec<u8>> {
        let reply = if call.has_reply { self.reply()? } else { Vec::new() };
        if call.is("GET") && call.words.len() == 2 && reply.starts_with(b"$") {
            self.cached.insert(String::from_utf8_lossy(&call.words[1]).into());
        } else if ["HELLO", "RESET", "CLIENT TRACKING"].iter().any(|start| call.is(start)) {
            self.cached.clear();
        }
        Some(reply)
    }

    fn call(&mut self, call: &Call) -> Option<Vec<u8>> {
        self.send(&encode(&call.words));
        self.reply_to(call)
    }
}

/// A client of a node, and its twin.
pub(super) struct Twins {
    pub(super) ours: Side,
    pub(super) single: Side,
    pub(super) node: usize,
    /// True on the ordinary port of a cluster, where calls without keys concern one shard.
    pub(super) sees_shards: bool,
    /// The tag of its keys while it has a transaction.
    pub(super) tag: &'static str,
    /// The rule for the reply of EXEC, while MULTI is open.
    pub(super) multi: Option<Rule>,
    pub(super) watches: bool,
    /// A primary has been changing while keys were watched, so EXEC may fail.
    pub(super) may_abort: bool,
    pub(super) is_subscribed: bool,
    pub(super) tracks: bool,
    /// True if a crash may have left a gap in its messages or invalidations, for which its node closes it.
    pub(super) may_be_closed: bool,
}

impl Twins {
    pub(super) fn new((node, address): (usize, SocketAddr), single: SocketAddr) -> Twins {
        Twins {
            ours: Side::connect(address),
            single: Side::connect(single),
            node,
            sees_shards: false,
            tag: super::calls::TAGS[0],
            multi: None,
            watches: false,
            may_abort: false,
            is_subscribed: false,
            tracks: false,
            may_be_closed: false,
        }
    }

    /// Sends calls and compares their replies. False if the client has been closed for a gap.
    pub(super) fn run(&mut self, calls: &[Call]) -> bool {
        self.ours.send(&Vec::from_iter(calls.iter().flat_map(|call| encode(&call.words))));
        self.compare(calls)
    }

    /// Returns its CLIENT ID, and that of its twin.
    pub(super) fn ids(&mut self) -> [String; 2] {
        [&mut self.ours, &mut self.single].map(|side| {
            side.send(&encode(&["CLIENT", "ID"]));
            String::from_utf8_lossy(&side.reply().unwrap()[1..]).trim().to_owned()
        })
    }

    /// Sends a call that causes one push to this client, and checks that the push and the reply come in the order of the twin's.
    pub(super) fn compare_order(&mut self, line: &str) {
        let [ours, single] = [&mut self.ours, &mut self.single].map(|side| {
            side.send(&encode(&Call::of(line).words));
            [(); 2].map(|()| side.frame().as_deref().map(shown))
        });
        assert_eq!(ours, single, "{line}");
    }

    /// Like `run`, for a client that must stay.
    pub(super) fn run_lines(&mut self, lines: &[&str]) {
        assert!(self.run(&Vec::from_iter(lines.iter().map(|line| Call::of(line)))), "closed");
    }

    /// Reads the replies to calls that were sent, and has the twin make each. False if the client was closed before any has run.
    pub(super) fn compare(&mut self, calls: &[Call]) -> bool {
        let mut replies = Vec::new();
        for call in calls {
            let Some(reply) = self.ours.reply_to(call) else {
                assert!(self.may_be_closed, "a client of a healthy node was closed at {}", call.shown());
                assert!(replies.iter().all(Vec::is_empty), "a pipeline was cut at {}", call.shown());
                return false;
            };
            replies.push(reply);
        }
        calls.iter().zip(replies).for_each(|(call, reply)| self.check(call, &reply));
        true
    }

    fn check(&mut self, call: &Call, ours: &[u8]) {
        let ends = self.multi.is_some() && call.is("EXEC");
        if ends && self.may_abort && matches!(ours, b"*-1\r\n" | b"_\r\n") {
            assert_eq!(self.single.call(&Call::of("DISCARD")).unwrap(), b"+OK\r\n");
            return self.follow(call, ours);
        }
        let single = self.single.call(call).expect("the single server stays");
        let sorted = |frame: &[u8]| {
            let mut lines = Vec::from_iter(frame.split(|byte| *byte == b'\n').map(<[u8]>::to_vec));
            lines.sort();
            lines
        };
        let is_same = match self.multi.filter(|_| ends).unwrap_or(call.rule) {
            _ if ours.starts_with(b"-") || single.starts_with(b"-") => ours == single,
            Rule::Exact => ours == single,
            Rule::Unordered => sorted(ours) == sorted(&single),
            Rule::Kind => true,
        };
        assert!(is_same, "{}: {}, and not {}", call.shown(), shown(ours), shown(&single));
        self.follow(call, &single);
    }

    /// Follows the state of the connection. A call without a reply is part of a whole transaction, and changes no other state.
    fn follow(&mut self, call: &Call, reply: &[u8]) {
        let is_ok = reply == b"+OK\r\n";
        if reply == b"+QUEUED\r\n" {
            self.multi = self.multi.max(Some(call.rule));
            return;
        }
        self.multi = self.multi.or((call.is("MULTI") && is_ok).then_some(Rule::Exact));
        self.watches |= call.is("WATCH") && is_ok;
        let ends_multi = (call.is("EXEC") && self.multi.is_some()) || (call.is("DISCARD") && is_ok);
        if ends_multi || call.is("RESET") || (call.is("UNWATCH") && is_ok) {
            (self.multi, self.watches, self.may_abort) = (None, false, false);
        }
        self.is_subscribed =
            (self.is_subscribed || call.is("SUBSCRIBE")) && !call.is("UNSUBSCRIBE") && !call.is("RESET");
        self.tracks = (self.tracks || call.is("CLIENT TRACKING ON"))
            && !call.is("RESET")
            && !(call.is("CLIENT TRACKING OFF") && is_ok);
    }

    /// Waits until the client has the messages of its twin, and caches no key that its twin has dropped. False if it is closed.
    pub(super) fn await_pushes(&mut self) -> bool {
        let (ping, mut is_open) = (Call::of("PING"), true);
        // A call ends the effect of CLIENT CACHING, so both make one.
        self.single.call(&ping);
        let what = format!("a client of node {} has all messages and invalidations", self.node);
        redoubt_tests::wait::until(&what, || {
            is_open = self.ours.call(&ping).is_some();
            for (channel, messages) in &self.ours.messages {
                let expected = self.single.messages.get(channel).map_or(&[][..], Vec::as_slice);
                assert!(expected.starts_with(messages), "{channel}: {messages:?}, and not {expected:?}");
            }
            let has_messages = self.may_be_closed || self.ours.messages == self.single.messages;
            !is_open || (has_messages && self.ours.cached.is_subset(&self.single.cached))
        });
        self.ours.messages.clear();
        self.single.messages.clear();
        is_open
    }
}
