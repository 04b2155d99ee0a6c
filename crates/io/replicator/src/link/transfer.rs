//! Receives the snapshot of a full sync, and checks all of it before any data are replaced.

use super::catch_up::CatchUpPhase;
use super::wire::{PrimarySocket, SessionError};
use super::{PrimaryLinkPhase, PrimaryLinkState};
use crate::Replicated;
use redoubt_durability::received::{ReceivedSnapshot, SnapshotDestination};
use redoubt_os::tls::PeerSocket;
use redoubt_persistence::rdb::{KeyRecord, Reader, Record};
use redoubt_replication::{Header, Payload, header};
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Time between two keepalives. A primary stops holding writes back for a replica that shows no progress for a second.
const KEEPALIVE_PERIOD: Duration = Duration::from_millis(200);

/// Size up to which the check of a snapshot builds a value whole, however little memory is free.
const CHECKED_BYTES_MIN: u64 = 512 << 10;

/// The place where a snapshot waits until it is complete.
pub(crate) enum Spool {
    Disk(ReceivedSnapshot),
    /// The bytes, and the most that there is room for.
    Memory(VecDeque<u8>, u64),
}

impl Spool {
    /// Opens the spool for a snapshot. A server without persistence goes from the disk to memory and then to none, each time
    /// that a spool has failed.
    pub(crate) fn open(
        shared: &Replicated,
        state: &PrimaryLinkState,
        destination: SnapshotDestination,
    ) -> Result<Option<Spool>, SessionError> {
        let failures =
            if destination == SnapshotDestination::Nowhere { state.spool_failures.load(Relaxed) } else { 0 };
        match failures {
            0 => ReceivedSnapshot::create(shared, destination)
                .map(|file| Some(Spool::Disk(file)))
                .map_err(|error| not_stored(state, error)),
            1 => {
                let free =
                    redoubt_config::available_memory().unwrap_or(0).saturating_sub(shared.memory.used());
                Ok(Some(Spool::Memory(VecDeque::new(), free / 4)))
            }
            _ => {
                tracing::warn!(
                    "Neither disk nor memory has room for the snapshot: the old data are removed before it arrives"
                );
                Ok(None)
            }
        }
    }

    /// Receives the whole snapshot, and decodes it to prove that it can be loaded. `on_key` gets each key, but not all of a large value.
    pub(crate) fn fill(
        &mut self,
        shared: &Replicated,
        mut incoming: SyncPayloadReader<'_>,
        on_key: impl FnMut(&KeyRecord),
    ) -> Result<(), SessionError> {
        let state = incoming.state;
        let mut copying = SpoolingReader { source: &mut incoming, spool: self, failure: None };
        let checked = check(shared, &mut copying, on_key);
        copying.failure.map_or(checked, |error| Err(not_stored(state, error)))?;
        incoming.finish()?;
        match self {
            Spool::Disk(file) => file.flush().map_err(SessionError::NotStored),
            Spool::Memory(..) => Ok(()),
        }
    }

    /// Gives the snapshot its place among the files, if it has one, and returns it for loading.
    pub(crate) fn install(self, shared: &Replicated) -> Result<Box<dyn Read>, SessionError> {
        Ok(match self {
            Spool::Disk(file) => file.install(shared).map_err(SessionError::NotStored)?,
            Spool::Memory(bytes, _) => Box::new(bytes),
        })
    }

    fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Spool::Disk(file) => file.write_all(bytes),
            Spool::Memory(kept, most) if (kept.len() + bytes.len()) as u64 > *most => {
                Err(io::ErrorKind::OutOfMemory.into())
            }
            Spool::Memory(kept, _) => kept.write_all(bytes),
        }
    }
}

fn not_stored(state: &PrimaryLinkState, error: io::Error) -> SessionError {
    state.spool_failures.fetch_add(1, Relaxed);
    SessionError::NotStored(error)
}

fn check(
    shared: &Replicated,
    source: impl Read,
    mut on_key: impl FnMut(&KeyRecord),
) -> Result<(), SessionError> {
    let (meter, mut total, mut done) = (&shared.replication.replica.catch_up, 0u64, 0);
    meter.begin(CatchUpPhase::Copying, 0..0);
    let mut reader = records(shared, source)?;
    // The old data are still in memory. Building a value can take a multiple of its size.
    reader.check_in_parts((shared.memory.room().unwrap_or(0) / 8).max(CHECKED_BYTES_MIN));
    for record in reader {
        match record? {
            Record::Key(record) => {
                database_of(shared, &record)?;
                on_key(&record);
                done += 1;
                meter.advance(done);
            }
            Record::Resize { keys, .. } => {
                total = total.saturating_add(keys);
                meter.begin(CatchUpPhase::Copying, done..total);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the records of a snapshot, as this server's settings decode them.
pub(crate) fn records<R: Read>(shared: &Replicated, source: R) -> Result<Reader<R>, SessionError> {
    let values = shared.values();
    let mut reader = Reader::new(source, values.commands.encoding)?;
    reader.skip_unknown(values.load.skip_unknown);
    Ok(reader)
}

pub(crate) fn database_of(shared: &Replicated, record: &KeyRecord) -> Result<usize, SessionError> {
    usize::try_from(record.db)
        .ok()
        .filter(|db| shared.keyspace.take_database(*db))
        .ok_or(SessionError::Databases)
}

/// True if the server has anything that a broken full sync could lose.
pub(crate) fn has_data(shared: &Replicated) -> bool {
    shared.count_keys() > 0 || !shared.loading.functions().all().is_empty()
}

/// Copies everything that is read into a spool.
struct SpoolingReader<'s, R> {
    source: R,
    spool: &'s mut Spool,
    failure: Option<io::Error>,
}

impl<R: Read> Read for SpoolingReader<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        self.failure = self.failure.take().or_else(|| self.spool.push(&out[..count]).err());
        if self.failure.is_some() { Err(io::ErrorKind::Other.into()) } else { Ok(count) }
    }
}

/// Shows the primary that this replica is at work.
pub(crate) struct Keepalive {
    socket: PeerSocket,
    sent: Instant,
}

impl Keepalive {
    pub(crate) fn new(wire: &PrimarySocket) -> Keepalive {
        Keepalive { socket: wire.stream.clone(), sent: Instant::now() }
    }

    pub(crate) fn send_if_due(&mut self) {
        if self.sent.elapsed() >= KEEPALIVE_PERIOD {
            self.sent = Instant::now();
            // A stored snapshot is loaded even if the primary is gone. The next read of the socket reports that.
            let _ = self.socket.write_all(b"\n");
        }
    }
}

/// Sends keepalives while a stored snapshot is read.
pub(crate) struct KeepaliveReader<R>(pub(crate) R, pub(crate) Keepalive);

impl<R: Read> Read for KeepaliveReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.1.send_if_due();
        self.0.read(out)
    }
}

/// Waits for the beginning of the snapshot.
pub(crate) fn begin<'a>(
    state: &'a PrimaryLinkState,
    wire: &'a mut PrimarySocket,
) -> Result<SyncPayloadReader<'a>, SessionError> {
    state.sync_total.store(-1, Relaxed);
    state.sync_read.store(0, Relaxed);
    state.set_phase(PrimaryLinkPhase::Sync);
    let payload = await_header(state, wire)?;
    if let Payload::Sized(size) = payload {
        state.sync_total.store(size as i64, Relaxed);
    }
    Ok(SyncPayloadReader { state, keepalive: Keepalive::new(wire), wire, payload, free: 0, ended: false })
}

fn await_header(state: &PrimaryLinkState, wire: &mut PrimarySocket) -> Result<Payload, SessionError> {
    loop {
        match header(&wire.input) {
            Header::Begins { skip, payload } => {
                wire.input.drain(..skip);
                return Ok(payload);
            }
            Header::Incomplete { skip } => drop(wire.input.drain(..skip)),
            Header::Refused(text) => {
                return Err(SessionError::Other(format!("the primary gave the snapshot up: {text}")));
            }
            Header::Malformed => {
                return Err(SessionError::Other("what comes is no snapshot".into()));
            }
        }
        wire.fill(state, KEEPALIVE_PERIOD)?;
        if state.is_over() {
            return Err(SessionError::Other("stopped".into()));
        }
    }
}

/// Reads the bytes of the snapshot from the connection to the primary.
pub(crate) struct SyncPayloadReader<'a> {
    state: &'a PrimaryLinkState,
    wire: &'a mut PrimarySocket,
    payload: Payload,
    /// Bytes at the front of the input that belong to it.
    free: usize,
    /// True if those bytes are the last of the payload.
    ended: bool,
    keepalive: Keepalive,
}

impl SyncPayloadReader<'_> {
    /// Makes sure that `free` is not 0, unless this is the end.
    fn advance(&mut self) -> io::Result<()> {
        while self.free == 0 && !self.ended {
            let scan = self.payload.scan(&self.wire.input);
            self.payload.advance(scan.free);
            self.free = scan.free;
            if let Some(mark) = scan.end {
                self.wire.input.drain(scan.free..scan.free + mark);
                self.ended = true;
            } else if scan.free == 0 {
                self.await_more()?;
            }
        }
        Ok(())
    }

    fn await_more(&mut self) -> io::Result<()> {
        if self.state.is_over() {
            return Err(io::Error::other("stopped"));
        }
        self.keepalive.send_if_due();
        self.wire.fill(self.state, KEEPALIVE_PERIOD).map(drop)
    }

    /// Passes over what is left after the snapshot's own end.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        let mut rest = [0; 4096];
        while self.read(&mut rest)? > 0 {}
        Ok(())
    }
}

impl Read for SyncPayloadReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.advance()?;
        let count = self.free.min(out.len());
        out[..count].copy_from_slice(&self.wire.input[..count]);
        self.wire.input.drain(..count);
        self.free -= count;
        self.state.sync_read.fetch_add(count as u64, Relaxed);
        Ok(count)
    }
}
