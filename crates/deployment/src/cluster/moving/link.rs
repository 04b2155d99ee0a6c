//! The connection to the primary that gets slots: many commands under way at once.

use crate::Shared;
use crate::ha::Endpoint;
use redoubt_engine::log::frame;
use redoubt_links::NodeCredentials;
use redoubt_resp::ReplyScanner;
use redoubt_system::tls::PeerSocket;
use std::collections::VecDeque;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Base timeout for a reply from the target. Time to process the unanswered bytes is added.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes that it reads and keeps in a microsecond, at least.
const PACE: usize = 10;
/// Bytes between two PINGs: only their answers are counted.
const BLOCK: usize = 64 * 1024;
/// Bytes that may wait for their answers.
const UNANSWERED_MAX: usize = 4 * 1024 * 1024;

/// A blocking, pipelined connection to another shard's primary, with its buffers. Carries migrating slots, and also
/// calls that go to all shards.
pub(crate) struct MigrationLink {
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
}

impl MigrationLink {
    /// Connects, and logs in as a node does.
    pub(crate) fn connect(shared: &Arc<Shared>, to: &Endpoint) -> io::Result<MigrationLink> {
        let logins = shared.replication.nodes().all(to.node, &shared.values().replication);
        // A refused login ends its connection: without one, even PING is an error.
        let tries = if logins.is_empty() { vec![None] } else { logins.into_iter().map(Some).collect() };
        let mut last = io::Error::from(io::ErrorKind::PermissionDenied);
        for login in tries {
            match MigrationLink::begin(shared, shared.dial((&to.host, to.port), "", TIMEOUT)?, login.as_ref())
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
    ) -> io::Result<MigrationLink> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let stream = PeerSocket::new(stream, shared.tls.to_nodes())?;
        let (out, input, scanner, pings) = (Vec::new(), Vec::new(), ReplyScanner::default(), VecDeque::new());
        let mut link = MigrationLink { stream, out, db: 0, input, scanner, pings, unpinged: 0 };
        if let Some(NodeCredentials { user, password }) = login {
            link.call(&[b"AUTH", user.as_bytes(), password.as_bytes()])?;
        }
        Ok(link)
    }

    /// Adds a command for this database to what is sent next. Its answer only matters if it is an error.
    pub(crate) fn add(&mut self, db: usize, words: &[&[u8]]) {
        self.select(db);
        frame(&mut self.out, words);
    }

    /// Adds commands for this database that are RESP arrays already.
    pub(super) fn add_frames(&mut self, db: usize, frames: &[u8]) {
        self.select(db);
        self.out.extend_from_slice(frames);
    }

    /// The buffer of what is sent next, for commands on this database.
    pub(super) fn select(&mut self, db: usize) -> &mut Vec<u8> {
        if std::mem::replace(&mut self.db, db) != db {
            frame(&mut self.out, &[b"SELECT", db.to_string().as_bytes()]);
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
    pub(super) fn flow(&mut self) -> io::Result<()> {
        self.send()?;
        if self.unpinged >= BLOCK {
            self.ping()?;
        }
        while self.pings.len() > 1 && self.pings.iter().sum::<usize>() > UNANSWERED_MAX {
            self.await_pong()?;
        }
        Ok(())
    }

    /// Sends what was added, and waits until all is answered.
    pub(super) fn settle(&mut self) -> io::Result<()> {
        if self.unpinged + self.out.len() > 0 {
            self.ping()?;
        }
        while !self.pings.is_empty() {
            self.await_pong()?;
        }
        Ok(())
    }

    /// Runs a command, after everything before.
    pub(super) fn call(&mut self, words: &[&[u8]]) -> io::Result<()> {
        frame(&mut self.out, words);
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
        frame(&mut self.out, &[b"PING"]);
        self.send()?;
        self.pings.push_back(std::mem::take(&mut self.unpinged));
        Ok(())
    }

    /// Reads answers up to that of the next PING.
    fn await_pong(&mut self) -> io::Result<()> {
        let mut buffer = [0; 16 * 1024];
        let unanswered: usize = self.pings.iter().sum();
        let end = Instant::now() + TIMEOUT + Duration::from_micros((unanswered / PACE) as u64);
        let mut from = 0;
        loop {
            let next = self.scanner.next(&self.input).map_err(|_| io::ErrorKind::InvalidData)?;
            if let Some(end) = next {
                let answer = &self.input[std::mem::replace(&mut from, end)..end];
                if let Some(error) = answer.strip_prefix(b"-") {
                    return Err(io::Error::other(String::from_utf8_lossy(error).trim_end().to_owned()));
                }
                if answer == b"+PONG\r\n" {
                    break;
                }
                continue;
            }
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(bytes) => self.input.extend_from_slice(&buffer[..bytes]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && Instant::now() < end => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time"));
                }
                Err(error) => return Err(error),
            }
        }
        self.pings.pop_front();
        self.input.drain(..from);
        self.scanner.rebase(from);
        Ok(())
    }
}
