//! A load generator on one thread. Each connection sends its next batch of requests when the last one is answered.

use super::link::encode;
use anyhow::{Context, Result, bail, ensure};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use std::io::{ErrorKind, Read, Write};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// A server that answers nothing for so long has failed.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A command, and the reply that it must get.
#[derive(Clone, Copy)]
pub(super) struct ExpectedCall {
    pub(super) words: &'static [&'static str],
    pub(super) reply: &'static str,
}

/// A connection that sends one batch again and again.
pub(super) struct Looper {
    stream: TcpStream,
    batch: Vec<u8>,
    replies: Vec<u8>,
    /// Bytes of `replies` that have arrived.
    received: usize,
    sent: Instant,
    /// Microseconds until each batch was answered.
    times: Vec<f64>,
}

impl Looper {
    pub(super) fn open(port: u16, calls: &[ExpectedCall]) -> Result<Looper> {
        let stream = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut batch = Vec::new();
        calls.iter().for_each(|call| encode(&mut batch, call.words));
        Ok(Looper {
            stream: TcpStream::from_std(stream),
            batch,
            replies: calls.iter().flat_map(|call| call.reply.bytes()).collect(),
            received: 0,
            sent: Instant::now(),
            times: Vec::new(),
        })
    }

    fn send(&mut self) -> Result<()> {
        (self.received, self.sent) = (0, Instant::now());
        // A batch is smaller than the socket's buffer.
        self.stream.write_all(&self.batch).context("sending a batch")
    }

    /// Reads what has arrived. Returns true if that completes the replies to the batch.
    fn receive(&mut self, buffer: &mut [u8]) -> Result<bool> {
        // The buffer holds all replies to a batch, so one read empties the socket.
        let read = match self.stream.read(buffer) {
            Ok(read @ 1..) => &buffer[..read],
            Ok(_) => bail!("the server closed a connection"),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        ensure!(
            self.replies[self.received..].starts_with(read),
            "the server answered {}",
            read.escape_ascii()
        );
        self.received += read.len();
        Ok(self.received == self.replies.len())
    }
}

/// Drives the connections for this long, and then until their last batches are answered. Returns for each connection the
/// microseconds of each batch.
pub(super) fn drive(mut loopers: Vec<Looper>, time: Duration) -> Result<Vec<Vec<f64>>> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    let mut buffer = vec![0; loopers.iter().map(|looper| looper.replies.len()).fold(1024, usize::max)];
    let (end, mut running) = (Instant::now() + time, loopers.len());
    for (number, looper) in loopers.iter_mut().enumerate() {
        poll.registry().register(&mut looper.stream, Token(number), Interest::READABLE)?;
        looper.send()?;
    }
    while running > 0 {
        poll.poll(&mut events, Some(TIMEOUT))?;
        ensure!(!events.is_empty(), "no reply in {TIMEOUT:?}");
        for event in &events {
            let looper = &mut loopers[event.token().0];
            if looper.receive(&mut buffer)? {
                let now = Instant::now();
                looper.times.push((now - looper.sent).as_secs_f64() * 1e6);
                if now < end {
                    looper.send()?;
                } else {
                    running -= 1;
                }
            }
        }
    }
    Ok(loopers.into_iter().map(|looper| looper.times).collect())
}
