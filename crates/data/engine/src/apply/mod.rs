//! Applies the commands of an append-only file or of a primary's replication stream. They run like any request, on the
//! caller's thread, but skip admission, get no replies, are not recorded, and expire nothing by this server's clock
//! (`Txn::judge_nothing`): handlers use `Context::judged_ms` to test expiry, and `now_ms` for the time.
//!
//! The bytes of a primary are told to a [`Relay`] under the locks of the commit, a transaction in one piece, so that a cut of the
//! data always lies between two of them.

mod batch_bytes;

pub use crate::session::{Fault, Origin};
pub use batch_bytes::Relay;

use crate::client::Client;
use crate::client::output::{self, Output};
use crate::core::Core;
use crate::session::local::{BATCH, WorkerLocal, recycled};
use crate::session::{CommandStream, Flow, Host, Session, StreamProgress};
use batch_bytes::BatchBytes;
use bytes::Bytes;
use redoubt_clock::unix_ms;
use redoubt_replication::is_outcome_record;
use redoubt_resp::{ParseStatus, ProtocolError, RequestLimits, RequestParser, WordSpan};
use redoubt_store::Effects;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Longest word of a stream, bytes. The stream's writer has already checked lengths against its own settings.
const WORD_BYTES_MAX: usize = 1 << 40;

/// The error that stops the applying of an append-only file or a replication stream: its cause and byte offset.
#[derive(Debug, thiserror::Error)]
#[error("{kind}, at byte {offset} of the stream")]
pub struct ApplyError {
    /// Offset of the failed request in the stream, bytes.
    pub offset: u64,
    /// Cause of the failure.
    pub kind: ApplyErrorKind,
}

/// Reason why a request of a command stream could not be applied.
#[derive(Debug, thiserror::Error)]
pub enum ApplyErrorKind {
    /// The first byte is not that of a request.
    #[error("no command begins with '{}'", .0.escape_ascii())]
    NoRequest(u8),
    /// The request violates the protocol.
    #[error("{0}")]
    Malformed(ProtocolError),
    /// This server cannot run the command.
    #[error("{0}")]
    Refused(Fault),
    /// Running it ended the session: it panicked, or asked for the end.
    #[error("a command ended the stream")]
    Ended,
}

/// One parsed request in a `StreamApplier`'s batch: the range of its words in `spans`, and the byte position after it.
struct StreamRequest {
    from: usize,
    to: usize,
    end: usize,
}

/// Parses and runs the commands of an append-only file or of a primary's replication stream, in a session of its own.
/// Only one applier at a time writes the statistics slot for streams.
pub struct StreamApplier {
    session: Session,
    host: Box<dyn Host + Send>,
    local: WorkerLocal,
    output: Output,
    parser: RequestParser,
    spans: Vec<WordSpan>,
    batch: Vec<StreamRequest>,
    /// Bytes of the stream before the buffer that `feed` is given.
    position: u64,
    /// Bytes of a transaction whose EXEC has not come.
    withheld: Vec<u8>,
    relay: Option<Box<dyn Relay>>,
}

impl StreamApplier {
    /// Creates an applier that starts on database 0. `host` runs its server commands.
    pub fn new(core: &Arc<Core>, origin: Origin, host: Box<dyn Host + Send>) -> StreamApplier {
        let client = Client::new(core.next_client_id(), String::new(), String::new(), -1, unix_ms());
        StreamApplier::of_client(core, origin, host, Arc::new(client))
    }

    /// Creates an applier whose commands run as this client.
    pub fn of_client(
        core: &Arc<Core>,
        origin: Origin,
        host: Box<dyn Host + Send>,
        client: Arc<Client>,
    ) -> StreamApplier {
        let session = Session::of_stream(Arc::clone(core), client, origin);
        let local = WorkerLocal::new(core.stats.stream(), core);
        StreamApplier {
            session,
            host,
            local,
            output: Output::default(),
            parser: RequestParser::new(),
            spans: Vec::new(),
            batch: Vec::with_capacity(BATCH),
            position: 0,
            withheld: Vec::new(),
            relay: None,
        }
    }

    fn stream(&mut self) -> &mut CommandStream {
        let Some(stream) = self.session.stream() else { unreachable!("it was begun as one") };
        stream
    }

    /// Passes every byte of the stream to `relay` once it is applied.
    pub fn relay_to(&mut self, relay: Box<dyn Relay>) {
        self.relay = Some(relay);
    }

    /// Has `work` called again and again while a command waits for partitions.
    pub fn while_waiting(&mut self, work: Box<dyn Fn() + Send + Sync>) {
        self.stream().on_wait = Some(work);
    }

    /// Makes the stream stop at a command that cannot be run, since later ones may depend on it.
    pub fn end_at_refusals(&mut self) {
        self.stream().is_strict = true;
    }

    /// Passes commands over that this server does not know, and names each in the log once.
    pub fn pass_unknown(&mut self) {
        self.stream().passed = Some(BTreeSet::new());
    }

    /// True if an unknown command was passed over.
    pub fn has_passed_unknown(&mut self) -> bool {
        self.stream().passed.as_ref().is_some_and(|names| !names.is_empty())
    }

    /// Selects the database that the writer of the stream has selected. False if there can be none of that number.
    pub fn select(&mut self, db: usize) -> bool {
        let exists = self.session.core().keyspace.take_database(db);
        if exists {
            self.session.select(db);
        }
        exists
    }

    /// Makes the stream stop at any error reply, since an error shows that the data has diverged from the primary's.
    pub fn end_at_errors(&mut self) {
        let stream = self.stream();
        stream.is_strict = true;
        stream.is_exact = true;
    }

    /// The database that the next command is for.
    pub fn db(&self) -> usize {
        self.session.db()
    }

    /// True between MULTI and EXEC.
    pub fn in_transaction(&self) -> bool {
        self.session.multi().is_some()
    }

    /// Returns the number of bytes of the stream that `feed` has consumed.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the buffer length needed to complete a long, partly received argument, or `None` if the buffer does not
    /// end in one.
    pub fn wanted(&self) -> Option<usize> {
        self.parser.wanted()
    }

    /// Returns the number of commands that replied with an error.
    pub fn faults(&self) -> u64 {
        self.session.stream_state().map_or(0, |stream| stream.faults)
    }

    /// Takes the first error since the previous call.
    pub fn take_fault(&mut self) -> Option<Fault> {
        self.stream().fault.take()
    }

    /// Returns the client as which the stream's commands run.
    pub fn client(&self) -> &Arc<Client> {
        self.session.client()
    }

    /// Runs all complete requests of the buffer and takes them off it; the rest of one stays. Returns how many bytes
    /// went.
    ///
    /// # Errors
    /// When what follows is no request, or none that can be run. What stood before it was run. The stream is over then.
    pub fn feed(&mut self, buffer: &mut Vec<u8>) -> Result<usize, ApplyError> {
        let outcome = self.run_all(buffer);
        let consumed = self.parser.consumed();
        buffer.drain(..consumed);
        self.parser.rebase(consumed);
        self.position += consumed as u64;
        outcome.map(|()| consumed)
    }

    fn run_all(&mut self, buffer: &mut [u8]) -> Result<(), ApplyError> {
        loop {
            let start = self.parser.consumed();
            let (long_start, failed) =
                self.parse(buffer).map_or_else(|kind| (None, Some(kind)), |at| (at, None));
            let end = self.parser.consumed();
            match long_start {
                Some(at) => self.run_with_long_request(buffer, [start, at, end])?,
                None => self.run_batch((&buffer[start..end], None), start)?,
            }
            if let Some(kind) = failed {
                return Err(ApplyError { offset: self.position + end as u64, kind });
            }
            if end == start {
                return Ok(());
            }
        }
    }

    /// Runs a batch whose last request is long and begins at `at`. One copy of that request serves its key, the backlog and the
    /// append-only file. The key keeps the whole copy, so the requests before it run by themselves.
    #[cold]
    fn run_with_long_request(
        &mut self,
        buffer: &[u8],
        [start, at, end]: [usize; 3],
    ) -> Result<(), ApplyError> {
        if at > start {
            let long = self.batch.pop().expect("the batch ends with the long request");
            let spans = self.spans.split_off(long.from);
            self.run_batch((&buffer[start..at], None), start)?;
            self.batch.clear();
            self.batch.push(StreamRequest { from: 0, to: spans.len(), end });
            self.spans.extend(spans);
        }
        let shared = (!self.in_transaction()).then(|| Bytes::copy_from_slice(&buffer[at..end]));
        self.run_batch((shared.as_deref().unwrap_or(&buffer[at..end]), shared.as_ref()), at)
    }

    /// Parses up to a batch of requests. One that can be shared with the relay ends the batch, and its position is returned.
    fn parse(&mut self, buffer: &mut [u8]) -> Result<Option<usize>, ApplyErrorKind> {
        self.spans.clear();
        self.batch.clear();
        let limits = RequestLimits { bulk_len_max: WORD_BYTES_MAX, ..RequestLimits::default() };
        while self.batch.len() < BATCH {
            let at = self.parser.consumed();
            // A primary sends blank lines to show that it is there; lines of words are what people type.
            match buffer.get(at) {
                None => break,
                Some(b'*' | b'\r' | b'\n') => {}
                Some(other) => return Err(ApplyErrorKind::NoRequest(*other)),
            }
            let from = self.spans.len();
            let status = self.parser.parse(buffer, &mut self.spans, &limits);
            match status.map_err(ApplyErrorKind::Malformed)? {
                ParseStatus::Incomplete => break,
                ParseStatus::Complete { .. } if self.spans.len() == from => {}
                // Only the log reads this record, and gets it together with the next command.
                ParseStatus::Complete { .. } if matches!(self.spans[from..], [name, message] if is_outcome_record(name.of(buffer), message.of(buffer))) =>
                {
                    self.spans.truncate(from);
                }
                ParseStatus::Complete { end } => {
                    self.batch.push(StreamRequest { from, to: self.spans.len(), end });
                    if Effects::SHARED_BYTES.contains(&(end - at)) && self.relay.is_some() {
                        return Ok(Some(at));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Runs the requests parsed, which are `bytes` and stand at `start` of the buffer. `shared`: those bytes, if they may be kept.
    fn run_batch(
        &mut self,
        (bytes, shared): (&[u8], Option<&Bytes>),
        start: usize,
    ) -> Result<(), ApplyError> {
        let mut words: Vec<&[u8]> = recycled(std::mem::take(&mut self.local.words));
        words.extend(self.spans.iter().map(|span| WordSpan { start: span.start - start, ..*span }.of(bytes)));
        let ranges: SmallVec<_, BATCH> =
            self.batch.iter().map(|request| (request.from, request.to)).collect();
        let ends: SmallVec<_, BATCH> = self.batch.iter().map(|request| request.end - start).collect();
        let mut batch_bytes =
            BatchBytes::new((bytes, shared), &ends, &mut self.withheld, self.relay.as_deref_mut());
        let mut flow = Flow::Continue;
        if !ranges.is_empty() {
            let source = Some(&mut batch_bytes as &mut dyn StreamProgress);
            let (local, output) = (&mut self.local, &mut self.output);
            local.request = shared.cloned();
            (_, flow) = self.session.run_from(local, &words, &ranges, output, &mut *self.host, source);
            self.output.discard();
        }
        let ran = batch_bytes.ran();
        if flow == Flow::Close {
            let kind = match self.stream().fault.take() {
                Some(fault) if fault.refused => ApplyErrorKind::Refused(fault),
                _ => ApplyErrorKind::Ended,
            };
            return Err(ApplyError { offset: self.position + (start + ran) as u64, kind });
        }
        batch_bytes.finish(self.session.db(), self.session.multi().is_some());
        output::empty(&mut words);
        self.local.words = recycled(words);
        output::empty(&mut self.spans);
        self.session.core().memory.limit_unused_pages();
        Ok(())
    }

    /// Runs requests that are already parsed, given as ranges of `words`. For streams that are not relayed.
    ///
    /// # Errors
    /// The number of the request that cannot be run, and why.
    pub fn run(&mut self, words: &[&[u8]], ranges: &[(usize, usize)]) -> Result<(), (usize, ApplyErrorKind)> {
        for (number, ranges) in ranges.chunks(BATCH).enumerate() {
            let mut count = batch_bytes::RequestCounter::default();
            let source = Some(&mut count as &mut dyn StreamProgress);
            let (local, output) = (&mut self.local, &mut self.output);
            let (_, flow) = self.session.run_from(local, words, ranges, output, &mut *self.host, source);
            self.output.discard();
            if flow == Flow::Close {
                let kind = match self.stream().fault.take() {
                    Some(fault) if fault.refused => ApplyErrorKind::Refused(fault),
                    _ => ApplyErrorKind::Ended,
                };
                return Err((number * BATCH + count.ran, kind));
            }
        }
        Ok(())
    }
}
