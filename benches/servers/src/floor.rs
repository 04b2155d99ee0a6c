//! A server that does no work, as a baseline for the kernel's cost per request.
//!
//! It counts the asterisks of what it reads, or the lines where requests are lines, and sends as many replies of the same
//! length, in a loop of epoll, one read and one write, on as many threads as it is told. A server that answers each batch
//! with one write can hardly cost less on the same machine.

use super::server::Contender;
use anyhow::Result;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::mpsc::{Receiver, channel};

/// As long as the reply to a GET of 16 bytes.
const REPLY: &[u8] = b"$16\r\nxxxxxxxxxxxxxxxx\r\n";
const READ_BYTES: usize = 16 * 1024;

/// A client's connection to the baseline server that does no work: the socket, and the byte by which requests are counted.
struct FloorConnection {
    stream: TcpStream,
    /// The byte that stands once in each request; known from the first one on.
    mark: Option<u8>,
}

/// This program, as that server.
pub(super) fn contender() -> Result<Contender> {
    Ok(Contender { command: Some("floor"), ..Contender::new("floor", std::env::current_exe()?, false) })
}

/// Serves until it is killed.
pub(super) fn run(port: u16, threads: usize) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    let mut workers = Vec::new();
    for _ in 0..threads {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let (sender, arrivals) = channel();
        std::thread::spawn(move || work(poll, &arrivals));
        workers.push((registry, sender));
    }
    for number in 0.. {
        let (registry, sender) = &workers[number % workers.len()];
        let (stream, _) = listener.accept()?;
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        let mut stream = TcpStream::from_std(stream);
        registry.register(&mut stream, Token(number / workers.len()), Interest::READABLE)?;
        sender.send(stream)?;
    }
    Ok(())
}

/// Serves the connections of one thread.
fn work(mut poll: Poll, arrivals: &Receiver<TcpStream>) -> Result<()> {
    let mut events = Events::with_capacity(1024);
    // Where a client stands is its token; the places of those that left are not reused, there are few.
    let mut clients: Vec<Option<FloorConnection>> = Vec::new();
    let (mut input, mut output) = (vec![0; READ_BYTES], Vec::new());
    loop {
        poll.poll(&mut events, None)?;
        for event in &events {
            // Its first bytes may have come before it did.
            while clients.len() <= event.token().0 {
                clients.push(Some(FloorConnection { stream: arrivals.recv()?, mark: None }));
            }
            if let Some(client) = &mut clients[event.token().0]
                && !serve(client, &mut input, &mut output)
            {
                clients[event.token().0] = None;
            }
        }
    }
}

/// Answers what has come. False when the connection has ended.
fn serve(
    FloorConnection { stream, mark }: &mut FloorConnection,
    input: &mut [u8],
    output: &mut Vec<u8>,
) -> bool {
    loop {
        let read = match stream.read(input) {
            Ok(read @ 1..) => read,
            Ok(_) => return false,
            Err(error) => return error.kind() == ErrorKind::WouldBlock,
        };
        output.clear();
        let mark = *mark.get_or_insert(if input[0] == b'*' { b'*' } else { b'\n' });
        memchr::memchr_iter(mark, &input[..read]).for_each(|_| output.extend_from_slice(REPLY));
        // Its clients wait for their replies, so the socket always has room for them.
        if stream.write_all(output).is_err() {
            return false;
        }
        if read < input.len() {
            return true;
        }
    }
}
