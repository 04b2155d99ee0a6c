//! Connections to the client port of another node, for threads that may block.

use crate::Shared;
use crate::ha::Endpoint;
use crate::node_link::is_about_login;
use redoubt_engine::admission::renames::Renames;
use redoubt_engine::log::frame;
use redoubt_locks::Mutex;
use redoubt_os::tls::PeerSocket;
use redoubt_replication::{NodeCommand, error_text};
use redoubt_replicator::NodeCredentials;
use redoubt_resp::{Reply, ReplyScanner};
use std::collections::VecDeque;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Base timeout for a reply from the target. Time to process the unanswered bytes is added.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes that it reads and keeps in a microsecond, at least.
const PACE: usize = 10;
/// Bytes between two PINGs: only their answers are counted.
const BLOCK: usize = 64 * 1024;
/// Bytes of a long word that are written at once.
const PART: usize = 256 * 1024;
/// Bytes that may wait for their answers.
const UNANSWERED_MAX: usize = 4 * 1024 * 1024;
/// Most connections that are kept for later calls.
const IDLE_MAX: usize = 64;

/// A blocking, pipelined connection to another node, with its buffers. Carries migrating slots, and questions to other nodes.
pub(crate) struct BlockingLink {
    stream: PeerSocket,
    /// Bytes that are sent next.
    out: Vec<u8>,
    /// The database that the other side is at after that.
    db: usize,
    input: Vec<u8>,
    scanner: ReplyScanner,
    /// Bytes before each PING that was not answered yet.
    pings: VecDeque<usize>,
    /// Bytes since the last PING.
    unpinged: usize,
    renames: Option<Renames>,
}

impl BlockingLink {
    /// Connects, and logs in as a node does.
    pub(crate) fn connect(shared: &Arc<Shared>, to: &Endpoint) -> io::Result<BlockingLink> {
        let logins = shared.replication.nodes().all(to.node, &shared.values().replication);
        // A refused login ends its connection: without one, even PING is an error.
        let tries = if logins.is_empty() { vec![None] } else { logins.into_iter().map(Some).collect() };
        let mut last = io::Error::from(io::ErrorKind::PermissionDenied);
        for login in tries {
            match BlockingLink::begin(shared, shared.dial((&to.host, to.port), "", TIMEOUT)?, login.as_ref())
            {
                Ok(link) => return Ok(link),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn begin(
        shared: &Arc<Shared>,
        stream: TcpStream,
        login: Option<&NodeCredentials>,
    ) -> io::Result<BlockingLink> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let stream = PeerSocket::new(stream, shared.tls.to_nodes())?;
        let (out, input, scanner, pings) = (Vec::new(), Vec::new(), ReplyScanner::default(), VecDeque::new());
        let mut link = BlockingLink {
            stream,
            out,
            db: 0,
            input,
            scanner,
            pings,
            unpinged: 0,
            renames: shared.renamed.clone(),
        };
        if let Some(NodeCredentials { user, password }) = login {
            link.call(&[b"AUTH", user.as_bytes(), password.as_bytes()])?;
        }
        Ok(link)
    }

    /// Adds a command under the name that `rename-command` gives it on all nodes.
    fn push(&mut self, words: &[&[u8]]) {
        let start = self.out.len();
        frame(&mut self.out, words);
        self.renames.iter().for_each(|renames| renames.apply(&mut self.out, start));
    }

    /// Adds a command for this database to what is sent next. Its answer only matters if it is an error.
    pub(crate) fn add(&mut self, db: usize, words: &[&[u8]]) {
        self.select(db);
        self.push(words);
    }

    /// Adds a command between nodes to what is sent next.
    pub(crate) fn add_node_command(&mut self, command: NodeCommand, arguments: &[&[u8]]) {
        self.push(&command.request(arguments));
    }

    /// Runs a command between nodes, after everything before.
    pub(crate) fn call_node(&mut self, command: NodeCommand, arguments: &[&[u8]]) -> io::Result<()> {
        self.call(&command.request(arguments))
    }

    /// Gives the other node as much more time for its answers as this many bytes would take.
    pub(crate) fn allow_for(&mut self, bytes: usize) {
        self.unpinged += bytes;
    }

    /// Sends a command with long words without copying them. If `check` fails between two parts, the connection ends.
    pub(crate) fn send_in_parts(
        &mut self,
        db: usize,
        words: &[&[u8]],
        check: impl Fn() -> Result<(), String>,
    ) -> Result<(), String> {
        Reply::new(self.select(db), false).array(words.len());
        for word in words {
            self.out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            for part in word.chunks(PART) {
                self.out.extend_from_slice(part);
                if self.out.len() >= PART
                    && let Err(why) = check().and_then(|()| self.send().map_err(|error| error.to_string()))
                {
                    // The next command would be taken for the rest of this one. The socket may be closed already.
                    let _ = self.stream.socket().shutdown(Shutdown::Both);
                    return Err(why);
                }
            }
            self.out.extend_from_slice(b"\r\n");
        }
        Ok(())
    }

    /// Adds commands for this database that are RESP arrays already.
    pub(crate) fn add_frames(&mut self, db: usize, frames: &[u8]) {
        self.select(db);
        self.out.extend_from_slice(frames);
    }

    /// The buffer of what is sent next, for commands on this database.
    pub(crate) fn select(&mut self, db: usize) -> &mut Vec<u8> {
        if std::mem::replace(&mut self.db, db) != db {
            self.push(&[b"SELECT", db.to_string().as_bytes()]);
        }
        &mut self.out
    }

    /// Sends what was added, which may end within a command.
    pub(crate) fn send(&mut self) -> io::Result<()> {
        self.unpinged += self.out.len();
        self.stream.write_all(&self.out)?;
        self.out.clear();
        Ok(())
    }

    /// Sends what was added, whole commands. Waits while too much is unanswered.
    pub(crate) fn flow(&mut self) -> io::Result<()> {
        self.send()?;
        if self.unpinged >= BLOCK {
            self.ping()?;
        }
        while self.pings.iter().sum::<usize>() > UNANSWERED_MAX {
            self.await_pong()?;
        }
        Ok(())
    }

    /// Sends what was added, and waits until all is answered.
    pub(crate) fn settle(&mut self) -> io::Result<()> {
        if self.unpinged + self.out.len() > 0 {
            self.ping()?;
        }
        while !self.pings.is_empty() {
            self.await_pong()?;
        }
        Ok(())
    }

    /// Runs a command, after everything before.
    pub(crate) fn call(&mut self, words: &[&[u8]]) -> io::Result<()> {
        self.push(words);
        self.settle()
    }

    /// Reads and returns the reply to the only command that was sent. While nothing arrives, calls `goes_on` ten times a
    /// second and fails if it returns false.
    pub(crate) fn receive(&mut self, goes_on: impl Fn() -> bool) -> io::Result<Vec<u8>> {
        let (mut buffer, mut reply, mut scanner) = ([0; 16 * 1024], Vec::new(), ReplyScanner::default());
        self.stream.socket().set_read_timeout(Some(Duration::from_millis(100)))?;
        while scanner.next(&reply).map_err(|_| io::ErrorKind::InvalidData)?.is_none() {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(bytes) => reply.extend_from_slice(&buffer[..bytes]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && goes_on() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(reply)
    }

    fn ping(&mut self) -> io::Result<()> {
        self.push(&[b"PING"]);
        self.send()?;
        self.pings.push_back(std::mem::take(&mut self.unpinged));
        Ok(())
    }

    /// Reads answers up to that of the next PING, or up to the first error.
    fn await_pong(&mut self) -> io::Result<()> {
        let mut buffer = [0; 16 * 1024];
        let unanswered: usize = self.pings.iter().sum();
        let end = Instant::now() + TIMEOUT + Duration::from_micros((unanswered / PACE) as u64);
        let mut from = 0;
        let outcome = loop {
            let next = self.scanner.next(&self.input).map_err(|_| io::ErrorKind::InvalidData)?;
            if let Some(end) = next {
                let answer = &self.input[std::mem::replace(&mut from, end)..end];
                if let Some(error) = answer.strip_prefix(b"-") {
                    break Err(io::Error::other(error_text(error)));
                }
                if answer == b"+PONG\r\n" {
                    self.pings.pop_front();
                    break Ok(());
                }
                continue;
            }
            match self.stream.read(&mut buffer) {
                Ok(0) => break Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(bytes) => self.input.extend_from_slice(&buffer[..bytes]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && Instant::now() < end => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    break Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time"));
                }
                Err(error) => break Err(error),
            }
        };
        self.input.drain(..from);
        self.scanner.rebase(from);
        outcome
    }
}

/// A pool of idle connections to other nodes, oldest first.
#[derive(Default)]
pub(crate) struct IdleLinks(Mutex<Vec<(Endpoint, BlockingLink)>>);

impl IdleLinks {
    pub(crate) fn take(&self, to: &Endpoint) -> Option<BlockingLink> {
        self.0.lock().extract_if(.., |(known, _)| known == to).next().map(|(_, link)| link)
    }

    /// Returns the text of a bulk reply, or the first line of any other. Keeps its connection for later calls, unless the
    /// reply asks for another login.
    pub(crate) fn conclude(&self, to: Endpoint, link: BlockingLink, reply: &[u8]) -> Result<Vec<u8>, String> {
        let answer = bulk_text(reply);
        if !answer.as_ref().is_err_and(|text| is_about_login(text)) {
            let mut idle = self.0.lock();
            if idle.len() == IDLE_MAX {
                idle.remove(0);
            }
            idle.push((to, link));
        }
        answer
    }
}

fn bulk_text(reply: &[u8]) -> Result<Vec<u8>, String> {
    let head = reply.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    let body = reply[head.len()..].strip_suffix(b"\r\n").filter(|_| head[0] == b'$');
    body.map(<[u8]>::to_vec).ok_or_else(|| String::from_utf8_lossy(&head[1..]).trim_end().to_owned())
}
