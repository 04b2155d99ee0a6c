//! Requests on their way in: bytes as the client sent them, found to be requests, and dropped once these have run.

use super::super::ahead::ReadAhead;
use super::transport::ClientTransport;
use crate::net::worker_state::{ParsedRequest, SpareInput};
use bytes::Bytes;
use redoubt_engine::client::output;
use redoubt_engine::session::local::BATCH;
use redoubt_os::socket::poll_fill;
use redoubt_resp::{ParseStatus, ProtocolError, RequestLimits, RequestParser, WordSpan, write_request};
use std::cell::Cell;
use std::io;
use std::mem::take;
use std::task::{Context, Poll};

/// Bytes asked for in one read, at first.
pub(super) const READ_BYTES: usize = 16 * 1024;
/// Bytes asked for in one read of a connection whose reads keep filling what they are given.
const READ_BYTES_MAX: usize = 256 * 1024;

/// From this length on the buffer of a request is lent to the value that it brings, bytes.
const LONG_REQUEST_BYTES: usize = 1 << 20;

/// Largest buffer that is left to others, bytes: a connection whose reads are longer goes on with its own.
const LENT_BYTES_MAX: usize = 64 * 1024;

/// Words for which there stays room between two batches. Allocating for more costs little beside running them.
pub(super) const WORDS_KEPT: usize = 1024;

/// Input buffer and parser for a client's requests that have not run yet.
pub(super) struct RequestBuffer {
    pub(super) input: Vec<u8>,
    /// Bytes read ahead, which follow `input`.
    ahead: ReadAhead,
    parser: RequestParser,
    /// Parser that has scanned the requests behind a parked call, if any were scanned.
    scout: Option<Box<RequestParser>>,
    /// Bytes asked for in the next read.
    read_bytes: usize,
    spans: Vec<WordSpan>,
    /// Those parsed last.
    pub(super) batch: Vec<ParsedRequest>,
}

impl RequestBuffer {
    pub(super) fn new() -> RequestBuffer {
        RequestBuffer {
            input: Vec::new(),
            ahead: ReadAhead::default(),
            parser: RequestParser::new(),
            scout: None,
            read_bytes: READ_BYTES,
            spans: Vec::new(),
            batch: Vec::new(),
        }
    }

    /// Appends what the socket has to the input and returns the number of bytes; 0 at the end of the stream. `memory`
    /// returns the server's memory limit, 0 if it has none.
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut ClientTransport,
        spare: &Cell<SpareInput>,
        memory: impl FnOnce() -> u64,
    ) -> Poll<io::Result<usize>> {
        if self.input.capacity() == 0 {
            SpareInput { bytes: self.input, spans: self.spans, batch: self.batch } = spare.take();
        }
        // For the end of a big word there is room since its beginning: more would make the buffer twice as large.
        let wanted = self.parser.wanted().map(|end| end.saturating_sub(self.input.len()));
        self.input.reserve(wanted.filter(|bytes| *bytes > 0).unwrap_or(self.read_bytes));
        let filled = poll_fill(&mut self.input, |buf| socket.poll_read(cx, buf));
        if let Poll::Ready(Ok(filled @ 1..)) = filled {
            self.adapt_read(filled, memory);
        }
        self.lend_empty(spare);
        filled
    }

    /// Moves the buffers to `spare` if the input is empty and not too large, for reuse by the connection of this worker that
    /// reads next.
    fn lend_empty(&mut self, spare: &Cell<SpareInput>) {
        if self.input.is_empty() && (1..=LENT_BYTES_MAX).contains(&self.input.capacity()) {
            self.spans.clear();
            self.batch.clear();
            let (bytes, spans, batch) = (take(&mut self.input), take(&mut self.spans), take(&mut self.batch));
            spare.set(SpareInput { bytes, spans, batch });
        }
    }

    /// Reads from the socket into the read-ahead buffer, whose requests do not run yet. Returns the number of bytes read.
    #[cold]
    pub(super) fn poll_read_ahead(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut ClientTransport,
    ) -> Poll<io::Result<usize>> {
        let read = self.ahead.fill(|piece| match poll_fill(piece, |buf| socket.poll_read(cx, buf)) {
            Poll::Ready(Ok(filled)) => Ok(filled),
            Poll::Ready(Err(error)) => Err(Poll::Ready(Err(error))),
            Poll::Pending => Err(Poll::Pending),
        });
        read.map_or_else(|other| other, |filled| Poll::Ready(Ok(filled)))
    }

    /// Doubles the read size after a read that filled it, and halves it after a small read. Otherwise large requests in a
    /// pipeline would be read, run and answered one by one.
    #[inline]
    fn adapt_read(&mut self, filled: usize, memory: impl FnOnce() -> u64) {
        if filled >= self.read_bytes {
            // Buffers stay small beside a small `maxmemory`: it is for keys.
            let most = match memory() {
                0 => READ_BYTES_MAX,
                limit => usize::try_from(limit / 64).unwrap_or(usize::MAX).clamp(READ_BYTES, READ_BYTES_MAX),
            };
            self.read_bytes = (self.read_bytes * 2).min(most);
        } else if filled < self.read_bytes / 4 {
            self.read_bytes = (self.read_bytes / 2).max(READ_BYTES);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.input.is_empty() && self.ahead.is_empty()
    }

    /// Bytes that were read ahead.
    pub(super) fn ahead(&self) -> usize {
        self.ahead.len()
    }

    /// Moves the next read-ahead piece to the end of the input. Returns false if there is none.
    pub(super) fn read_on(&mut self) -> bool {
        self.ahead.take(&mut self.input)
    }

    /// Memory taken, bytes.
    pub(super) fn memory(&self) -> usize {
        let words = self.spans.capacity() * size_of::<WordSpan>() + self.parser.memory();
        self.input.capacity() + self.ahead.memory() + words
    }

    /// Gives back what empty buffers take.
    pub(super) fn shrink(&mut self) {
        self.read_bytes = READ_BYTES;
        if self.input.is_empty() {
            (self.input, self.spans, self.batch) = Default::default();
            self.rewind();
        }
    }

    /// Frees the memory used for the words of an unusually long request, and moves an empty read buffer to `spare`.
    pub(super) fn give_back(&mut self, spare: &Cell<SpareInput>) {
        self.spans.clear();
        self.spans.shrink_to(WORDS_KEPT);
        self.lend_empty(spare);
    }

    /// Position behind what was parsed.
    pub(super) fn parsed(&self) -> usize {
        self.parser.consumed()
    }

    /// Finds the next requests, up to `BATCH`.
    #[inline]
    pub(super) fn parse(&mut self, limits: &RequestLimits) -> Result<(), ProtocolError> {
        self.spans.clear();
        self.batch.clear();
        // What a client may send changes with AUTH: until then, look again after each request.
        self.parse_up_to(if limits.authenticated { BATCH } else { 1 }, limits)
    }

    /// Adds requests to the batch until it has `most`.
    pub(super) fn parse_up_to(&mut self, most: usize, limits: &RequestLimits) -> Result<(), ProtocolError> {
        let start = self.parser.consumed();
        while self.batch.len() < most {
            let quoted = self.is_quoted_line();
            if quoted && (self.parser.consumed() > start || !self.batch.is_empty()) {
                break;
            }
            let first = self.spans.len();
            match self.parser.parse(&mut self.input, &mut self.spans, limits)? {
                ParseStatus::Incomplete => break,
                // A blank line or a call of no words asks for nothing.
                ParseStatus::Complete { .. } if self.spans.len() == first => {}
                ParseStatus::Complete { end } => {
                    self.batch.push(ParsedRequest { first, count: self.spans.len() - first, end });
                }
            }
            if quoted {
                break;
            }
        }
        Ok(())
    }

    /// True if the next request is an inline one with quotes. It is decoded in place, so it gets its own batch: if a
    /// request has to wait, the rest of its batch must still be unmodified.
    pub(super) fn is_quoted_line(&self) -> bool {
        let rest = &self.input[self.parser.consumed().min(self.input.len())..];
        if rest.first().is_none_or(|byte| *byte == b'*') {
            return false;
        }
        // Such lines are short: setting up a search would take longer than the search.
        rest.iter().find(|byte| matches!(byte, b'"' | b'\'' | b'\n')).is_some_and(|byte| *byte != b'\n')
    }

    /// Rewrites the inline requests at the front of the input as arrays, which can be forwarded as they are. Nothing may have
    /// been parsed.
    pub(super) fn encode_inline(&mut self, limits: &RequestLimits) {
        let (mut end, mut encoded) = (0, Vec::new());
        while limits.authenticated
            && end < READ_BYTES
            && self.input.get(end).is_some_and(|byte| *byte != b'*')
        {
            let Some(len) = self.input[end..].iter().position(|byte| *byte == b'\n') else { break };
            let (mut line, mut spans) = (self.input[end..=end + len].to_vec(), Vec::new());
            let Ok(ParseStatus::Complete { .. }) = RequestParser::new().parse(&mut line, &mut spans, limits)
            else {
                break;
            };
            if !spans.is_empty() {
                write_request(&mut encoded, &Vec::from_iter(spans.iter().map(|span| span.of(&line))));
            }
            end += line.len();
        }
        if end > 0 {
            self.input.splice(..end, encoded);
            self.rewind();
        }
    }

    /// Returns a copy of the input if an inline request with quotes comes next. Parsing modifies such a request, and it must
    /// be restored if it has to wait.
    pub(super) fn copy_of_quoted(&self) -> Option<Vec<u8>> {
        self.is_quoted_line().then(|| self.input.clone())
    }

    /// The words of all parsed requests. `lent`: what `lend` gave.
    pub(super) fn words<'a>(&'a self, lent: Option<&'a Bytes>) -> impl Iterator<Item = &'a [u8]> {
        let input = lent.map_or(&self.input[..], |lent| lent);
        self.spans.iter().map(|span| span.of(input))
    }

    /// Takes the read buffer out if it holds exactly one long request, so that a value in it can be stored without a copy.
    /// Returns `None` otherwise. Call `take_back` afterwards.
    #[inline]
    pub(super) fn lend(&mut self) -> Option<Bytes> {
        let is_long = self.input.len() >= LONG_REQUEST_BYTES
            && self.batch.len() == 1
            && self.batch[0].end == self.input.len();
        // Without its spare room, which the value would keep too.
        is_long.then(|| Bytes::from(take(&mut self.input).into_boxed_slice()))
    }

    /// Ends `lend`: drops the lent buffer and its request if that `has_run`, and otherwise makes it the input again.
    pub(super) fn take_back(&mut self, lent: Bytes, has_run: bool) {
        if has_run {
            self.batch.clear();
            self.rewind();
        } else {
            self.input = lent.into();
        }
    }

    /// Returns the position behind the first `count` requests of the batch; `None` if the input has no such request.
    pub(super) fn end_of(&self, count: usize) -> Option<usize> {
        Some(self.batch.get(count.checked_sub(1)?)?.end)
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = (usize, usize)> {
        self.batch.iter().map(|request| (request.first, request.first + request.count))
    }

    /// The words of one request.
    pub(super) fn words_of(&self, request: ParsedRequest) -> impl Iterator<Item = &[u8]> {
        self.spans_of(request).iter().map(|span| span.of(&self.input))
    }

    /// The places of one request's words in the input.
    pub(super) fn spans_of(&self, request: ParsedRequest) -> &[WordSpan] {
        &self.spans[request.first..request.first + request.count]
    }

    /// Removes the first `end` bytes from the read buffer. Unless they are `all` that was parsed, the rest is parsed
    /// again. While a long pipeline `goes_on`, nothing is removed until `end` reaches half of the buffer, because
    /// moving the rest after every batch would cost more than running the batch.
    pub(super) fn discard(&mut self, end: usize, all: bool, goes_on: bool) {
        self.scout = None;
        if goes_on && end < self.input.len() / 2 {
            return;
        }
        self.taken(end, all);
        if end == self.input.len() {
            output::empty(&mut self.input);
        } else {
            self.input.drain(..end);
        }
    }

    /// Marks the input up to `end` as consumed.
    pub(super) fn taken(&mut self, end: usize, all: bool) {
        if all {
            self.parser.rebase(end);
        } else {
            self.parser = RequestParser::new();
        }
    }

    /// Resets the parser, so that the unmodified input is parsed again.
    pub(super) fn rewind(&mut self) {
        self.parser = RequestParser::new();
    }

    /// Inserts these requests at the front of the input and resets the parser.
    pub(super) fn put_first(&mut self, mut requests: Vec<u8>) {
        requests.append(&mut self.input);
        self.input = requests;
        self.rewind();
    }

    /// Removes from the input the first request that equals one of `sought` byte for byte. Returns its index in `sought`.
    pub(super) fn take_out(&mut self, sought: &[Vec<u8>], limits: &RequestLimits) -> Option<usize> {
        while self.read_on() {}
        let mut spans = Vec::new();
        let scout = self.scout.get_or_insert_default();
        let mut from = scout.consumed();
        while let Ok(ParseStatus::Complete { end }) = scout.parse(&mut self.input, &mut spans, limits) {
            if let Some(found) = sought.iter().position(|request| *request == self.input[from..end]) {
                self.input.drain(from..end);
                self.scout = None;
                self.rewind();
                return Some(found);
            }
            from = end;
        }
        None
    }
}
