//! Runs one script on two servers and says where they differ.

use super::{ARGS, KEYS, RandomScript, ScriptInvocation};
use crate::client::{REPLY_TIMEOUT, TestClient, encode};
use crate::node::TestNode;
use crate::random::state;
use crate::wait::until;
use crate::words;
use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Commands that fill the keys before each script.
const FILL: [&str; 8] = [
    "FLUSHALL SYNC",
    "MSET str hello num 10",
    "RPUSH list a b 3",
    "SADD ints 1 2 3",
    "ZADD zset 1 x 2.5 y",
    "HSET hash f v n 1",
    "XADD stream 1-1 f v",
    "SELECT 0",
];

/// The command that marks a position in the replication stream.
const MARK: [&str; 3] = ["SET", "mark", "here"];

/// The calls that run a script.
#[must_use]
pub fn calls(script: &RandomScript) -> Vec<Vec<Vec<u8>>> {
    let text = script.text();
    let with = |words: &[&str]| -> Vec<Vec<u8>> {
        let count = KEYS.len().to_string();
        let all = words.iter().copied().chain([count.as_str()]).chain(KEYS).chain(ARGS);
        all.map(|word| word.as_bytes().to_vec()).collect()
    };
    let alone = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect();
    let library = |flags: &str| {
        let code = format!(
            "#!lua name=lib\nredis.register_function{{function_name='f', {flags}callback=function(KEYS, ARGV)\n{text}\nend}}"
        );
        alone(&["FUNCTION", "LOAD", "REPLACE", &code])
    };
    match script.way {
        ScriptInvocation::Eval => vec![with(&["EVAL", &text])],
        ScriptInvocation::ReadOnly => vec![with(&["EVAL_RO", &text])],
        ScriptInvocation::Flags(flags) => vec![with(&["EVAL", &format!("#!lua{flags}\n{text}")])],
        ScriptInvocation::Sha => vec![alone(&["SCRIPT", "LOAD", &text]), with(&["EVALSHA"])],
        ScriptInvocation::Function => vec![library(""), with(&["FCALL", "f"])],
        ScriptInvocation::ReadOnlyFunction => {
            vec![library("flags={'no-writes'}, "), with(&["FCALL_RO", "f"])]
        }
    }
}

/// A connection whose replies are texts: scripts answer what no decoder takes, and each byte counts.
struct RawConnection {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl RawConnection {
    fn call(&mut self, words: &[Vec<u8>]) -> Result<String> {
        self.stream.write_all(&encode(words))?;
        self.next()
    }

    /// Reads the next reply, or the next command of a replication stream.
    fn next(&mut self) -> Result<String> {
        loop {
            let mut rest = &self.buffer[..];
            if let Some(text) = shown(&mut rest) {
                let used = self.buffer.len() - rest.len();
                self.buffer.drain(..used);
                return Ok(text);
            }
            self.fill()?;
        }
    }

    fn fill(&mut self) -> Result<()> {
        let mut part = [0; 4096];
        let count = self.stream.read(&mut part).context("receiving")?;
        ensure!(count > 0, "the server closed the connection");
        self.buffer.extend_from_slice(&part[..count]);
        Ok(())
    }

    /// Passes over a snapshot and whatever else comes before this command.
    fn skip_to(&mut self, command: &[&str]) -> Result<()> {
        let command = encode(command);
        loop {
            let found = self.buffer.windows(command.len()).position(|part| part == command);
            if let Some(at) = found {
                self.buffer.drain(..at + command.len());
                return Ok(());
            }
            self.fill()?;
        }
    }
}

fn connect(server: &TestNode) -> Result<RawConnection> {
    let stream = TcpStream::connect(server.address())?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    stream.set_nodelay(true)?;
    Ok(RawConnection { stream, buffer: Vec::new() })
}

/// The next reply, if it is whole. Members of sets and maps are in order: that of Lua's tables is nobody's business.
fn shown(rest: &mut &[u8]) -> Option<String> {
    let end = rest.windows(2).position(|pair| pair == b"\r\n")?;
    let (line, after) = (&rest[..end], &rest[end + 2..]);
    *rest = after;
    let len = || std::str::from_utf8(&line[1..]).ok()?.parse::<usize>().ok();
    // The errors of scripts that fail are UTF-8 with us.
    let is_error = line.first() == Some(&b'-');
    let mut text = if is_error { String::from_utf8_lossy(line).into_owned() } else { words::quote(line) };
    match (line[0], len()) {
        (b'$' | b'=' | b'!', Some(len)) => {
            text = format!("{} {}", char::from(line[0]), words::quote(rest.get(..len)?));
            *rest = rest.get(len + 2..)?;
        }
        (mark @ (b'*' | b'~' | b'>' | b'%'), Some(len)) => {
            let size = if mark == b'%' { 2 } else { 1 };
            let group = |rest: &mut &[u8]| {
                let members: Option<Vec<String>> = (0..size).map(|_| shown(rest)).collect();
                members.map(|members| members.join(": "))
            };
            let mut members = (0..len).map(|_| group(rest)).collect::<Option<Vec<String>>>()?;
            if matches!(mark, b'~' | b'%') {
                members.sort();
            }
            text = format!("{}[{}]", char::from(mark), members.join(", "));
        }
        _ => {}
    }
    Some(text)
}

/// Connections to one server: in RESP2 and RESP3, and one that looks at the keys.
pub struct ScriptTarget {
    raw: [RawConnection; 2],
    looking: TestClient,
    /// The connection that receives the replication stream.
    stream: Option<RawConnection>,
}

impl ScriptTarget {
    /// New ones.
    ///
    /// # Errors
    /// When the server does not answer.
    pub fn new(server: &TestNode) -> Result<ScriptTarget> {
        let looking = TestClient::connect(server.address())?;
        let mut side = ScriptTarget { raw: [connect(server)?, connect(server)?], looking, stream: None };
        side.raw[1].call(&[b"HELLO".to_vec(), b"3".to_vec()])?;
        Ok(side)
    }

    /// Opens the connections, including one for the replication stream.
    ///
    /// # Errors
    /// When the server does not answer.
    pub fn following(server: &TestNode) -> Result<ScriptTarget> {
        let mut side = ScriptTarget::new(server)?;
        let mut stream = connect(server)?;
        stream.stream.write_all(b"PSYNC ? -1\r\n")?;
        // What is written now is in the stream, and not only in the snapshot.
        until("the replica is there", || server.field("replication", "slave0").contains("state=online"));
        side.looking.try_call(&MARK)?;
        stream.skip_to(&MARK)?;
        side.stream = Some(stream);
        Ok(side)
    }

    /// The commands that have reached replicas since the last mark.
    fn effects(&mut self) -> Result<Vec<String>> {
        let Some(stream) = &mut self.stream else { return Ok(Vec::new()) };
        self.looking.try_call(&MARK)?;
        let mut mark = &encode(&MARK)[..];
        let mark = shown(&mut mark).context("a whole command")?;
        let (mut commands, mut database) = (Vec::new(), String::new());
        loop {
            let mut command = stream.next()?;
            // The name is written in either case.
            let name_len = command.find("\",").unwrap_or(0);
            command[..name_len].make_ascii_uppercase();
            if command == mark {
                return Ok(commands);
            }
            // SELECT stands before MULTI or behind it.
            match command.strip_prefix("*[$ \"SELECT\", ") {
                Some(number) => database = format!("database {number}"),
                None if command.contains("\"MULTI\"") => commands.push(command),
                None => commands.push(format!("{command} {database}")),
            }
        }
    }

    /// Runs a script on fresh data. The last answer is that of the script, unless it could not be loaded.
    fn run(&mut self, script: &RandomScript) -> Result<String> {
        for line in FILL {
            self.looking.send(&words::split(line).expect("these have no open quotes"))?;
        }
        for _ in FILL {
            self.looking.read()?;
        }
        self.effects()?;
        let mut replies: Vec<String> = Vec::new();
        for mut call in calls(script) {
            // The hash is what SCRIPT LOAD has answered.
            if let (b"EVALSHA", Some(sha)) = (&*call[0], replies.last()) {
                call.insert(1, sha.trim_matches(['$', ' ', '"']).into());
            }
            let reply = self.raw[usize::from(script.resp3)].call(&call)?;
            let failed = reply.starts_with('-');
            replies.push(reply);
            if failed {
                break;
            }
        }
        Ok(replies.join("\n"))
    }
}

/// None when both answer the same, hold the same afterwards and have told replicas the same, else the script with what differs.
///
/// # Errors
/// When a server stops answering.
pub fn difference(
    ours: &mut ScriptTarget,
    reference: &mut ScriptTarget,
    script: &RandomScript,
) -> Result<Option<String>> {
    let (left, right) = (ours.run(script)?, reference.run(script)?);
    let effects = (ours.effects()?, reference.effects()?);
    let what = if left != right {
        Some(format!("ours\n{left}\nreference\n{right}"))
    } else if effects.0 != effects.1 {
        let [left, right] = [effects.0, effects.1].map(|commands| commands.join("\n"));
        Some(format!("replicas of ours get\n{left}\nthose of the reference\n{right}"))
    } else {
        let (left, right) = (state::read(&mut ours.looking)?, state::read(&mut reference.looking)?);
        state::difference(&left, &right)
    };
    Ok(what.map(|what| format!("{:?}, RESP3 {}\n{}\n{what}", script.way, script.resp3, script.text())))
}
