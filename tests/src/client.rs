//! A blocking client: sends words, decodes replies with the `redis-protocol` crate.

use crate::poll::PATIENCE;
use crate::reply::TestReply;
use anyhow::{Context, Result, bail};
use bytes::{Buf, BytesMut};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// Reply timeout of the calls whose failure a test may handle.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a waiting call checks whether to give up.
const GIVE_UP_INTERVAL: Duration = Duration::from_millis(20);

/// The result of reading from a connection: a reply, a close or nothing.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadResult {
    /// A whole reply.
    Reply(TestReply),
    /// The server closed the connection.
    Closed,
    /// Nothing complete came in time.
    Nothing,
}

/// One connection. Switches its decoder when the server accepts HELLO or RESET.
#[derive(Debug)]
pub struct TestClient {
    stream: TcpStream,
    buffer: BytesMut,
    /// The bytes of the next reply that are known to have arrived, and the number of its frames that follow them.
    scanned: (usize, usize),
    resp3: bool,
    switching: bool,
}

impl TestClient {
    /// Connects, in RESP2.
    ///
    /// # Errors
    /// When the server does not accept the connection.
    pub fn connect(address: SocketAddr) -> Result<TestClient> {
        TestClient::connect_within(address, REPLY_TIMEOUT)
    }

    /// Connects, in RESP2.
    ///
    /// # Errors
    /// When the server does not accept the connection within `timeout`.
    pub fn connect_within(address: SocketAddr, timeout: Duration) -> Result<TestClient> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        Ok(TestClient { stream, buffer: BytesMut::new(), scanned: (0, 1), resp3: false, switching: false })
    }

    /// Sends a call without waiting for its reply.
    ///
    /// # Errors
    /// When the connection is gone.
    pub fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<()> {
        let name = words.first().map(|word| word.as_ref().to_ascii_uppercase()).unwrap_or_default();
        self.switching |= name == b"HELLO" || name == b"RESET";
        self.send_raw(&encode(words))
    }

    /// Sends bytes as they are.
    ///
    /// # Errors
    /// When the connection is gone.
    pub fn send_raw(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).context("sending")
    }

    /// The next reply, the end of the connection, or nothing within `timeout`.
    ///
    /// # Errors
    /// When what came is not RESP.
    pub fn receive(&mut self, timeout: Duration) -> Result<ReadResult> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(reply) = self.take_buffered()? {
                return Ok(ReadResult::Reply(reply));
            }
            match self.fill(deadline)? {
                Some(0) => return Ok(ReadResult::Closed),
                Some(_) => {}
                None => return Ok(ReadResult::Nothing),
            }
        }
    }

    /// The next reply.
    ///
    /// # Errors
    /// When none comes within `REPLY_TIMEOUT` or the connection is closed.
    pub fn read(&mut self) -> Result<TestReply> {
        self.read_unless(REPLY_TIMEOUT, || false)
    }

    /// Waits until the server has closed the connection.
    ///
    /// # Panics
    /// When a reply comes first, or the connection stays open.
    #[track_caller]
    pub fn expect_close(&mut self) {
        assert_eq!(self.receive(REPLY_TIMEOUT).expect("valid RESP"), ReadResult::Closed);
    }

    /// Reads the next reply, and gives up as soon as `gives_up` returns true.
    ///
    /// # Errors
    /// When none comes within `timeout`, the connection is closed, or the caller gives up.
    pub fn read_unless(&mut self, timeout: Duration, gives_up: impl Fn() -> bool) -> Result<TestReply> {
        let deadline = Instant::now() + timeout;
        loop {
            match self.receive(GIVE_UP_INTERVAL)? {
                ReadResult::Reply(reply) => return Ok(reply),
                ReadResult::Closed => bail!("the server closed the connection"),
                ReadResult::Nothing if Instant::now() >= deadline => bail!("no reply within {timeout:?}"),
                ReadResult::Nothing if gives_up() => bail!("given up"),
                ReadResult::Nothing => {}
            }
        }
    }

    /// Sends a call and reads its reply.
    ///
    /// # Errors
    /// When there is none within `timeout`. It is unknown then whether the call has run.
    pub fn call_within<W: AsRef<[u8]>>(&mut self, words: &[W], timeout: Duration) -> Result<TestReply> {
        self.call_unless(words, timeout, || false)
    }

    /// Sends a call and reads its reply as `read_unless` does.
    ///
    /// # Errors
    /// As `send` and `read_unless`.
    pub fn call_unless<W: AsRef<[u8]>>(
        &mut self,
        words: &[W],
        timeout: Duration,
        gives_up: impl Fn() -> bool,
    ) -> Result<TestReply> {
        self.send(words)?;
        self.read_unless(timeout, gives_up)
    }

    /// Sends a call and reads its reply.
    ///
    /// # Errors
    /// As `send` and `read`.
    pub fn try_call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<TestReply> {
        self.call_within(words, REPLY_TIMEOUT)
    }

    /// Sends a call and reads its reply.
    ///
    /// # Panics
    /// When there is none. It waits as long as for any condition, since a heavy call takes seconds beside other tests.
    #[track_caller]
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> TestReply {
        match self.call_within(words, PATIENCE) {
            Ok(reply) => reply,
            Err(error) => panic!("{}: {error:#}", String::from_utf8_lossy(words[0].as_ref())),
        }
    }

    /// Sends a call given as one line, split as `redis-cli` does, and reads its reply.
    ///
    /// # Panics
    /// When the line has an open quote or there is no reply.
    #[track_caller]
    pub fn line(&mut self, line: &str) -> TestReply {
        self.call(&crate::words::split(line).expect("quotes in a test's line are closed"))
    }

    /// Like [`TestClient::line`], for a call that must succeed.
    ///
    /// # Panics
    /// When the reply is an error.
    #[track_caller]
    pub fn run(&mut self, line: &str) -> TestReply {
        let reply = self.line(line);
        assert!(!reply.is_error(), "{line}: {reply}");
        reply
    }

    /// Calls [`TestClient::run`] for each line.
    #[track_caller]
    pub fn run_all(&mut self, lines: &[&str]) {
        for line in lines {
            self.run(line);
        }
    }

    /// Switches to RESP3.
    ///
    /// # Panics
    /// When the server refuses.
    #[track_caller]
    pub fn hello3(&mut self) {
        let reply = self.call(&["HELLO", "3"]);
        assert!(self.resp3, "HELLO 3 was answered with {reply}");
    }

    /// True if the connection uses RESP3.
    pub fn is_resp3(&self) -> bool {
        self.resp3
    }

    /// Everything the server sends until it closes or is silent for `timeout`, and whether it closed.
    ///
    /// # Errors
    /// When reading fails for another reason than a reset.
    pub fn drain(&mut self, timeout: Duration) -> Result<(Vec<u8>, bool)> {
        self.scanned = (0, 1);
        loop {
            match self.fill(Instant::now() + timeout)? {
                Some(0) => return Ok((self.buffer.split().into(), true)),
                Some(_) => {}
                None => return Ok((self.buffer.split().into(), false)),
            }
        }
    }

    /// Returns true if unread data arrives, or the connection ends, within `timeout`.
    ///
    /// # Errors
    /// When reading fails.
    pub fn has_data(&mut self, timeout: Duration) -> Result<bool> {
        Ok(!self.buffer.is_empty() || self.fill(Instant::now() + timeout)?.is_some())
    }

    /// Sends all of it before anything is read, as many libraries do with a pipeline.
    ///
    /// # Errors
    /// When the server does not take it, for ten seconds.
    pub fn send_blindly(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream().set_write_timeout(Some(Duration::from_secs(10)))?;
        self.send_raw(bytes)
    }

    /// The underlying socket.
    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    fn take_buffered(&mut self) -> Result<Option<TestReply>> {
        let Some(&first) = self.buffer.first() else { return Ok(None) };
        if self.is_incomplete() {
            return Ok(None);
        }
        self.scanned = (0, 1);
        // The reply to HELLO is already in the protocol it asked for: a map in RESP3, an array in RESP2.
        let resp3 = self.resp3 || (self.switching && first == b'%');
        let Some((reply, used)) = TestReply::decode(&self.buffer, resp3)
            .with_context(|| format!("decoding {:?}", String::from_utf8_lossy(&self.buffer)))?
        else {
            return Ok(None);
        };
        self.buffer.advance(used);
        if std::mem::take(&mut self.switching) {
            match &reply {
                TestReply::Map(_) => self.resp3 = true,
                TestReply::Array(_) => self.resp3 = false,
                TestReply::Status(text) if text == b"RESET" => self.resp3 = false,
                _ => {}
            }
        }
        Ok(Some(reply))
    }

    /// True if the next reply certainly lacks bytes. Goes on where it stopped: the decoder would begin a large reply again after each read.
    fn is_incomplete(&mut self) -> bool {
        while let (at, frames @ 1..) = self.scanned {
            let Some(end) = self.buffer[at..].iter().position(|byte| *byte == b'\n') else { return true };
            let header = &self.buffer[at..at + end];
            let count = || str::from_utf8(header.get(1..)?).ok()?.trim_end().parse::<usize>().ok();
            let (bytes, inner) = match header.first() {
                Some(b'$' | b'=') => (count().map_or(0, |length| length + 2), 0),
                Some(b'*' | b'~' | b'>') => (0, count().unwrap_or(0)),
                Some(b'%') => (0, 2 * count().unwrap_or(0)),
                Some(b'+' | b'-' | b':' | b',' | b'_' | b'#') => (0, 0),
                _ => return false,
            };
            if at + end + 1 + bytes > self.buffer.len() {
                return true;
            }
            self.scanned = (at + end + 1 + bytes, frames - 1 + inner);
        }
        false
    }

    /// Bytes read into the buffer: Some(0) at the end of the connection, None at the deadline.
    fn fill(&mut self, deadline: Instant) -> Result<Option<usize>> {
        let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        self.stream.set_read_timeout(Some(left))?;
        let mut chunk = [0; 1 << 16];
        match self.stream.read(&mut chunk) {
            Ok(count) => {
                self.buffer.extend_from_slice(&chunk[..count]);
                Ok(Some(count))
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Ok(None),
            Err(error) if error.kind() == ErrorKind::ConnectionReset => Ok(Some(0)),
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(None),
            Err(error) => Err(error).context("receiving"),
        }
    }
}

/// A call as RESP: an array of bulk strings.
pub fn encode<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        let word = word.as_ref();
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Calls as RESP, each given as a line of words with one blank between them.
pub fn encode_lines(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| encode(&line.split(' ').collect::<Vec<_>>())).collect()
}
