//! Taking over the primary's snapshot: parsed as it comes, into the emptied keyspace.

use super::wire::{PrimarySocket, SessionError};
use super::{PrimaryLinkPhase, PrimaryLinkState, new_id};
use crate::Replicated;
use crate::external_stream::OutsideStream;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::background::indexes;
use redoubt_engine::data::loading::Loaded;
use redoubt_engine::log::frame;
use redoubt_engine::scripting::scripts::{EVAL_RECORD, SCRIPT_FIELDS};
use redoubt_persistence::aof;
use redoubt_persistence::rdb::{KeyRecord, Reader, Record, RestoreCall, dump};
use redoubt_replication::{Header, Payload, ReplId, SyncOutcome, header};
use redoubt_store::{Txn, ValueRef};
use redoubt_system::tls::PeerSocket;
use std::cell::Cell;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Time between two keepalives to the primary.
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(1);
/// Bytes between two looks at whether others keep up with a snapshot that goes into the log.
const PACE_BYTES: usize = 1 << 20;
/// Time between two looks while they do not.
const PAUSE: Duration = Duration::from_millis(2);

/// Starts following an external primary's stream after the handshake. On a full resync, imports its snapshot first.
pub(super) fn begin_outside(
    shared: &Arc<Replicated>,
    state: &Arc<PrimaryLinkState>,
    wire: &mut PrimarySocket,
    outcome: SyncOutcome,
) -> Result<(), SessionError> {
    let replication = &shared.replication;
    let (position, db) = match outcome {
        SyncOutcome::Partial { id } => {
            let position = replication.outside_stream().at(shared.log.end());
            let (known, offset) =
                position.ok_or_else(|| SessionError::Other("nothing was asked for".into()))?;
            if id.is_none_or(|id| id == known) {
                return Ok(());
            }
            ((id.unwrap_or(known), offset), state.db.load(Relaxed))
        }
        SyncOutcome::Full { id, offset } => ((id, offset), import(shared, state, wire)?),
        SyncOutcome::FullWithoutOffset => ((new_id(), 0), import(shared, state, wire)?),
    };
    let _busy = state.busy.lock();
    if !state.is_over() {
        state.db.store(db, Relaxed);
        shared.while_all_held(|txn| replication.begin_outside_stream(shared, txn, position, db));
        shared.log.wake_reader();
    }
    Ok(())
}

/// Takes over the snapshot of a primary outside of the deployment: it goes into the log as commands, so the other nodes of the
/// deployment get it as they get every write. Returns the database that the stream is at.
fn import(
    shared: &Arc<Replicated>,
    state: &Arc<PrimaryLinkState>,
    wire: &mut PrimarySocket,
) -> Result<usize, SessionError> {
    let payload = begin(state, wire)?;
    let _busy = state.busy.lock();
    if state.is_over() {
        return Err(SessionError::Other("stopped".into()));
    }
    let replication = &shared.replication;
    replication.drop_external_replicas(shared);
    shared.while_all_held(|txn| replication.empty_for(shared, txn, OutsideStream::Partial));
    let importer = SnapshotImporter {
        shared,
        state,
        keepalive: wire.stream.clone(),
        told: Cell::new(0),
        db: Cell::new(None),
    };
    let received = receive(shared, state, wire, payload, Some(&importer));
    indexes::finish_loading(shared);
    let received = received?;
    tracing::info!("The snapshot of the outside primary is taken over");
    Ok(received.db)
}

/// Appends the keys of an external primary's snapshot to the log as commands.
struct SnapshotImporter<'a> {
    shared: &'a Arc<Replicated>,
    state: &'a PrimaryLinkState,
    /// To show the primary that somebody is there.
    keepalive: PeerSocket,
    /// Bytes since it was last looked at whether others keep up.
    told: Cell<usize>,
    /// The database that the log is at.
    db: Cell<Option<usize>>,
}

impl SnapshotImporter<'_> {
    /// Returns the encoded command that creates a key: SET for plain strings, which needs no checksummed payload, else
    /// RESTORE.
    fn command(record: &KeyRecord) -> Result<Vec<u8>, SessionError> {
        match record.value.as_ref() {
            ValueRef::Str(text) if record.idle_s.is_none() && record.frequency.is_none() => {
                let (mut digits, mut expiry) = (itoa::Buffer::new(), itoa::Buffer::new());
                let text = text.as_bytes(&mut digits);
                let mut words: Vec<&[u8]> = vec![b"SET", &record.key, text];
                if let Some(expire_ms) = record.expire_ms {
                    words.extend([b"PXAT".as_slice(), expiry.format(expire_ms).as_bytes()]);
                }
                let mut out = Vec::with_capacity(text.len() + record.key.len() + 80);
                frame(&mut out, &words);
                Ok(out)
            }
            _ => SnapshotImporter::restore(record),
        }
    }

    fn restore(record: &KeyRecord) -> Result<Vec<u8>, SessionError> {
        let payload = dump(record.value.as_ref())?;
        let call = RestoreCall {
            idle_s: record.idle_s,
            frequency: record.frequency,
            ..RestoreCall::replacing(&record.key, &payload, record.expire_ms)
        };
        let mut out = Vec::with_capacity(payload.len() + record.key.len() + 96);
        call.with_words(|words| frame(&mut out, words));
        Ok(out)
    }

    /// Appends encoded commands for database `db` to the log. Returns the log's new end offset.
    fn tell(&self, frames: &[u8], db: usize) -> u64 {
        self.told.set(self.told.get() + frames.len());
        let log = &self.shared.log;
        // Nobody else appends meanwhile.
        if self.db.replace(Some(db)) != Some(db) {
            let mut select = Vec::new();
            frame(&mut select, &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
            log.append_frames(&select, Some(db));
        }
        log.append_frames(frames, Some(db))
    }

    /// Waits while a replica or the disk is too far behind: what they lack is in memory.
    fn keep_pace(&self) -> io::Result<()> {
        if self.told.get() < PACE_BYTES {
            return Ok(());
        }
        self.told.set(0);
        let mut last_keepalive = Instant::now();
        self.shared.log.wake_reader();
        while !self.state.is_over() && self.shared.replication.lags(self.shared) {
            if last_keepalive.elapsed() >= KEEPALIVE_PERIOD {
                last_keepalive = Instant::now();
                self.keepalive.write_all(b"\n")?;
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }
}

/// Replaces all data with the primary's snapshot. `position` is its replication id and offset; if the primary gave none, a
/// new id is used with offset 0.
pub(super) fn take_over(
    shared: &Arc<Replicated>,
    state: &Arc<PrimaryLinkState>,
    wire: &mut PrimarySocket,
    position: Option<(ReplId, u64)>,
) -> Result<(), SessionError> {
    let payload = begin(state, wire)?;
    let _busy = state.busy.lock();
    if state.is_over() {
        return Ok(());
    }
    let replication = &shared.replication;
    // Its files are of data that are about to go; they stay as they are until there are others.
    redoubt_files::aof::rewrite::disable(shared);
    // Our replicas' data is about to go, and nobody may take what we have meanwhile for the primary's.
    replication.drop_feeds(shared);
    replication.distrust();
    shared.situation.set(Situation::LOADING, true);
    let (id, offset) = position.unwrap_or_else(|| (new_id(), 0));
    empty(shared, offset, 0);
    let loaded = receive(shared, state, wire, payload, None);
    match &loaded {
        Ok(SnapshotStreamInfo { db, epoch, outside }) => {
            indexes::finish_loading(shared);
            replication.note_outside(*outside);
            state.db.store(*db, Relaxed);
            shared.log.set_epoch(offset, *epoch);
            replication.history.lock().restart(id);
            replication.open_backlog(shared, &shared.values());
            shared.log.set_db(*db);
            replication.deployment.fill();
            replication.name_stream(shared);
            redoubt_files::aof::rewrite::resume(shared);
            tracing::info!("MASTER <-> REPLICA sync: Finished with success");
        }
        // What has come is a part of the primary's data, which is worse than none.
        Err(_) => empty(shared, offset, 0),
    }
    shared.situation.set(Situation::LOADING, false);
    loaded.map(drop)
}

/// Waits for the beginning of the snapshot.
fn begin(state: &PrimaryLinkState, wire: &mut PrimarySocket) -> Result<Payload, SessionError> {
    state.sync_total.store(-1, Relaxed);
    state.sync_read.store(0, Relaxed);
    state.set_phase(PrimaryLinkPhase::Sync);
    let payload = await_header(state, wire)?;
    if let Payload::Sized(size) = payload {
        state.sync_total.store(size as i64, Relaxed);
    }
    Ok(payload)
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

/// Removes all data and functions, as if this server had never been part of a deployment. It must neither lead nor follow.
pub(crate) fn begin_empty(shared: &Arc<Replicated>) {
    let replication = &shared.replication;
    redoubt_files::aof::rewrite::disable(shared);
    replication.drop_feeds(shared);
    replication.distrust();
    empty(shared, 0, 0);
    shared.loading.functions().set(Vec::new());
    redoubt_files::aof::rewrite::resume(shared);
    let values = shared.values();
    if shared.place().join(&values.snapshot.dbfilename).exists()
        && redoubt_files::snapshot::save(shared).is_err()
    {
        // Its data would be taken for this node's after a restart: they are told apart by their shard then.
        tracing::warn!("{} has the data of before still", values.snapshot.dbfilename);
    }
}

/// Removes all data; the log goes on at `offset`, with what is written in `epoch`.
fn empty(shared: &Replicated, offset: u64, epoch: u64) {
    let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
    txn.acquire(shared.keyspace.all_partitions());
    shared.flush_all(&mut txn);
    // Whoever reads what comes has seen all of the stream up to there.
    txn.set_log_offset(offset);
    shared.log.restart(offset, epoch);
    shared.replication.backlog.restart(offset);
    redoubt_engine::post_rechecks(&mut txn);
    txn.release();
}

/// The selected database, epoch and external stream that a primary's snapshot records for its replica.
#[derive(Default)]
struct SnapshotStreamInfo {
    /// The database it was at.
    db: usize,
    /// The epoch of its last record.
    epoch: u64,
    /// State of the external stream, if the deployment follows a primary outside of it.
    outside: OutsideStream,
}

/// Loads the snapshot.
fn receive(
    shared: &Replicated,
    state: &PrimaryLinkState,
    wire: &mut PrimarySocket,
    payload: Payload,
    importer: Option<&SnapshotImporter<'_>>,
) -> Result<SnapshotStreamInfo, SessionError> {
    let values = shared.values();
    let mut incoming =
        SyncPayloadReader { state, wire, payload, free: 0, ended: false, last_keepalive: Instant::now() };
    let mut reader = Reader::new(&mut incoming, values.commands.encoding)?;
    reader.skip_unknown(values.load.skip_unknown);
    let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
    txn.clock.lfu = values.commands.lfu;
    // The stream behind the snapshot may extend the life of a key that has expired by now.
    txn.judge_nothing();
    let (mut received, mut functions) = (SnapshotStreamInfo::default(), Vec::new());
    let mut loaded = Loaded::default();
    for record in &mut reader {
        match record? {
            Record::Key(record) => {
                redoubt_engine::data::loading::tell_repaired(record.db, &record.key, record.repaired);
                insert(shared, &mut txn, *record, importer)?
            }
            Record::Aux(name, value) if SCRIPT_FIELDS.iter().any(|field| field.as_bytes() == name) => {
                match redoubt_engine::session::interpreter::remember_field(shared, &name, &value) {
                    Some(true) => append_command(importer, &[b"SCRIPT", b"LOAD", &value]),
                    _ => append_command(importer, &[b"PING", &[EVAL_RECORD, &value].concat()]),
                }
            }
            Record::Aux(name, value)
                if indexes::load_field(shared, &name, &value, |call| append_command(importer, call)) => {}
            Record::Aux(name, value) => received.note(&name, &value),
            Record::Function(library) => {
                append_command(importer, &[b"FUNCTION", b"LOAD", b"REPLACE", &library]);
                functions.push(library);
            }
            Record::Unknown { db, key, what } => loaded.leave_out(db, &key, &what),
            Record::Select(_) | Record::Resize { .. } | Record::End => {}
        }
    }
    drop(reader);
    incoming.finish()?;
    loaded.tell_unknown();
    shared.loading.functions().set(functions);
    Ok(received)
}

impl SnapshotStreamInfo {
    fn note(&mut self, name: &[u8], value: &[u8]) {
        let number = || -> u64 { String::from_utf8_lossy(value).parse().unwrap_or(0) };
        match name {
            b"repl-stream-db" => self.db = number() as usize,
            b"redoubt-epoch" => self.epoch = number(),
            b"redoubt-source" => self.outside = OutsideStream::parse(value).unwrap_or_default(),
            _ => {}
        }
    }
}

fn append_command(importer: Option<&SnapshotImporter<'_>>, words: &[&[u8]]) {
    if let Some(importer) = importer {
        let mut frames = Vec::new();
        frame(&mut frames, words);
        importer.tell(&frames, importer.db.get().unwrap_or(0));
    }
}

fn insert(
    shared: &Replicated,
    txn: &mut Txn<'_>,
    record: KeyRecord,
    importer: Option<&SnapshotImporter<'_>>,
) -> Result<(), SessionError> {
    let db = usize::try_from(record.db).unwrap_or(usize::MAX);
    if !shared.keyspace.take_database(db) {
        return Err(SessionError::Databases);
    }
    let mut command = importer.map(|_| SnapshotImporter::command(&record)).transpose()?;
    if let Some(command) = command.as_mut().filter(|_| record.is_blessed) {
        aof::write_blessing(command, &record.key);
    }
    txn.set_db(db);
    let key = txn.key(&record.key);
    txn.acquire_one(shared.keyspace.partition_of(key.slot));
    txn.insert(&key, record.value, record.expire_ms);
    txn.set_access(&key, record.idle_s, record.frequency);
    txn.bless(&key, record.is_blessed);
    if let Some((importer, command)) = importer.zip(command) {
        let end = importer.tell(&command, db);
        txn.set_log_offset(end);
    }
    redoubt_engine::post_rechecks(txn);
    txn.events.clear();
    txn.release();
    importer.map_or(Ok(()), SnapshotImporter::keep_pace)?;
    Ok(())
}

/// Reads the bytes of the snapshot from the connection to the primary.
struct SyncPayloadReader<'a> {
    state: &'a PrimaryLinkState,
    wire: &'a mut PrimarySocket,
    payload: Payload,
    /// Bytes at the front of the input that belong to it.
    free: usize,
    /// True if those bytes are the last of the payload.
    ended: bool,
    last_keepalive: Instant,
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
        if self.last_keepalive.elapsed() >= KEEPALIVE_PERIOD {
            self.last_keepalive = Instant::now();
            // The primary must not think that nobody is there.
            self.wire.stream.write_all(b"\n")?;
        }
        self.wire.fill(self.state, KEEPALIVE_PERIOD).map(drop)
    }

    /// Passes over what is left after the snapshot's own end.
    fn finish(mut self) -> io::Result<()> {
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
