//! The full sync of a deployment from a primary outside of it. The snapshot is stored and checked first. Then it goes into the
//! log as commands, so the other nodes get it as they get every write.

use super::import_file::IMPORT_FILE;
use super::lost_writes;
use crate::copy::replace::stop_reads;
use crate::link::PrimaryLinkState;
use crate::link::transfer::{self, Keepalive, Spool};
use crate::link::wire::{PrimarySocket, SessionError};
use crate::new_id;
use crate::stream::history_tag::HistoryTag;
use crate::{Origin, Replicated};
use redoubt_clock::unix_ms;
use redoubt_durability::received::SnapshotDestination;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::background::indexes;
use redoubt_engine::data::loading::{Loaded, tell_repaired};
use redoubt_engine::log::frame;
use redoubt_engine::scripting::scripts::{EVAL_RECORD, SCRIPT_FIELDS};
use redoubt_engine::session::interpreter::remember_field;
use redoubt_persistence::aof;
use redoubt_persistence::rdb::{KeyRecord, Record, RestoreCall, dump};
use redoubt_replication::{OutsideStream, ReplId, SyncOutcome};
use redoubt_store::{Txn, ValueRef};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Bytes between two looks at whether others keep up with a snapshot that goes into the log.
const PACE_BYTES: usize = 1 << 20;
/// Time between two looks while they do not.
const PAUSE: Duration = Duration::from_millis(2);

/// Starts following an external primary's stream after the handshake. On a full resync, imports its snapshot first.
pub(crate) fn begin_outside(
    shared: &Arc<Replicated>,
    state: &PrimaryLinkState,
    wire: &mut PrimarySocket,
    outcome: SyncOutcome,
) -> Result<(), SessionError> {
    let replication = &shared.replication;
    match outcome {
        SyncOutcome::Partial { id } => {
            let position = replication.outside_stream().at(shared.log.end());
            let (known, offset) =
                position.ok_or_else(|| SessionError::Other("nothing was asked for".into()))?;
            let _busy = state.busy.lock();
            if let Some(id) = id.filter(|id| *id != known && !state.is_over()) {
                continue_stream(shared, (id, offset), shared.log.end_position().db);
            }
        }
        SyncOutcome::Rewind => unreachable!("only members ask for a rewind"),
        SyncOutcome::Full { id, offset } => full_sync(shared, state, wire, (id, offset))?,
        SyncOutcome::FullWithoutOffset => full_sync(shared, state, wire, (new_id(), 0))?,
    }
    wire.heard = std::time::Instant::now();
    replication.outside.is_confirmed.store(false, Relaxed);
    lost_writes::note_followed(shared);
    Ok(())
}

/// Imports this node's stored snapshot again if an import was interrupted, since the outside primary may be gone.
pub(crate) fn repeat_interrupted(shared: &Arc<Replicated>, state: &PrimaryLinkState) {
    let _busy = state.busy.lock();
    if shared.replication.outside_stream() == OutsideStream::Partial
        && !state.is_over()
        && let Ok(source) = shared.folder().read(IMPORT_FILE)
        && let Err(error) = SnapshotImporter::new(shared, state, None).run(source, None)
    {
        tracing::warn!("The interrupted import of {IMPORT_FILE} was not completed: {error}");
    }
}

fn continue_stream(shared: &Replicated, position: (ReplId, u64), db: Option<usize>) {
    shared.while_all_held(|txn| {
        shared.replication.begin_outside_stream(shared, txn, position, db.unwrap_or(0))
    });
    shared.log.wake_reader();
}

fn full_sync(
    shared: &Arc<Replicated>,
    state: &PrimaryLinkState,
    wire: &mut PrimarySocket,
    position: (ReplId, u64),
) -> Result<(), SessionError> {
    let mut importer = SnapshotImporter::new(shared, state, Some(Keepalive::new(wire)));
    let mut incoming = transfer::begin(state, wire)?;
    let _busy = state.busy.lock();
    if state.is_over() {
        return Err(SessionError::Other("stopped".into()));
    }
    let destination = if shared.is_persistent() {
        SnapshotDestination::File(IMPORT_FILE.into())
    } else {
        SnapshotDestination::Nowhere
    };
    let spool = if transfer::has_data(shared) { Spool::open(shared, state, destination)? } else { None };
    let Some(mut spool) = spool else {
        check_source(shared, position.0, 0)?;
        importer.run(&mut incoming, Some(position))?;
        return Ok(incoming.finish()?);
    };
    let (mut txn, mut kept) = (transaction(shared), 0);
    spool.fill(shared, incoming, |record| {
        txn.set_db(record.db as usize);
        let key = txn.key(&record.key);
        txn.acquire_one(shared.keyspace.partition_of(key.slot));
        kept += usize::from(txn.contains(&key));
        txn.release();
    })?;
    check_source(shared, position.0, kept)?;
    lost_writes::keep_aside(shared, position, |is_busy| importer.wait_while(is_busy))?;
    // The operator may have promoted this standby meanwhile, with the data that it has.
    if state.is_over() {
        return Err(SessionError::Other("stopped".into()));
    }
    importer.run(spool.install(shared)?, Some(position))
}

/// Refuses the snapshot of a source that seems to have lost its data, unless the operator has just named that source. `kept`
/// is the number of this deployment's keys that the snapshot has too.
fn check_source(shared: &Replicated, id: ReplId, kept: usize) -> Result<(), SessionError> {
    let (stream, keys) = (shared.replication.outside_stream(), shared.count_keys());
    let known = stream.at(shared.log.end()).map(|(known, _)| known);
    if keys == 0
        || stream.is_none()
        || known == Some(id)
        || shared.replication.outside.is_confirmed.load(Relaxed)
    {
        return Ok(());
    }
    let histories = known.as_ref().and_then(HistoryTag::of).zip(HistoryTag::of(&id));
    if histories.is_some_and(|(known, new)| known != new) {
        return Err(SessionError::SourceRebuilt("is another deployment now".into()));
    }
    if kept * 2 < keys {
        return Err(SessionError::SourceRebuilt(format!(
            "has a new replication id and only {kept} of the {keys} keys that are here"
        )));
    }
    Ok(())
}

fn transaction(shared: &Replicated) -> Txn<'_> {
    let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
    txn.clock.lfu = shared.values().commands.lfu;
    // The stream behind the snapshot may extend the life of a key that has expired by now.
    txn.judge_nothing();
    txn
}

/// Inserts the keys of an external primary's snapshot, and appends them to the log as commands.
struct SnapshotImporter<'a> {
    shared: &'a Arc<Replicated>,
    state: &'a PrimaryLinkState,
    keepalive: Option<Keepalive>,
    /// Bytes since it was last looked at whether others keep up.
    appended: usize,
}

impl<'a> SnapshotImporter<'a> {
    fn new(shared: &'a Arc<Replicated>, state: &'a PrimaryLinkState, keepalive: Option<Keepalive>) -> Self {
        SnapshotImporter { shared, state, keepalive, appended: 0 }
    }

    /// Replaces all data by the snapshot, and returns when this node's files have them. Without a `position` in the outside
    /// stream, the one in the snapshot counts.
    fn run(mut self, source: impl Read, position: Option<(ReplId, u64)>) -> Result<(), SessionError> {
        let (shared, replication) = (self.shared, &self.shared.replication);
        replication.drop_external_replicas(shared);
        stop_reads(shared, Situation::PARTIAL);
        shared.while_all_held(|txn| replication.empty_for(shared, txn, OutsideStream::Partial));
        let origin = self.import(source);
        indexes::finish_loading(shared);
        let origin = origin?;
        self.state.spool_failures.store(0, Relaxed);
        continue_stream(shared, position.or(origin.stream()).unwrap_or_else(|| (new_id(), 0)), origin.db());
        let end = shared.log.end();
        self.wait_while(|| shared.has_stored(end) == Some(false))?;
        if shared.has_stored(end) == Some(true) {
            // There is none after an import into an empty deployment.
            let _ = shared.folder().remove(IMPORT_FILE);
        }
        tracing::info!("The snapshot of the outside primary is taken over");
        Ok(())
    }

    fn import(&mut self, source: impl Read) -> Result<Origin, SessionError> {
        let shared = self.shared;
        let (mut txn, mut origin, mut loaded) = (transaction(shared), Origin::default(), Loaded::default());
        for record in transfer::records(shared, source)? {
            match record? {
                Record::Key(record) => self.insert(&mut txn, *record)?,
                Record::Aux(name, value) if SCRIPT_FIELDS.iter().any(|field| field.as_bytes() == name) => {
                    match remember_field(shared, &name, &value) {
                        Some(true) => self.append_call(&[b"SCRIPT", b"LOAD", &value]),
                        _ => self.append_call(&[b"PING", &[EVAL_RECORD, &value].concat()]),
                    }
                }
                Record::Aux(name, value)
                    if indexes::load_field(shared, &name, &value, |call| self.append_call(call)) => {}
                Record::Aux(name, value) => origin.note(&name, &value),
                Record::Function(library) => {
                    // At once: a node that copies this one meanwhile gets only the rest of the log.
                    loaded.functions.push(library.clone());
                    shared.loading.functions().set(loaded.functions.clone());
                    self.append_call(&[b"FUNCTION", b"LOAD", b"REPLACE", &library]);
                }
                Record::Unknown { db, key, what } => loaded.leave_out(db, &key, &what),
                Record::Select(_) | Record::Resize { .. } | Record::End => {}
            }
        }
        loaded.tell_unknown();
        Ok(origin)
    }

    fn insert(&mut self, txn: &mut Txn<'_>, record: KeyRecord) -> Result<(), SessionError> {
        let shared = self.shared;
        tell_repaired(record.db, &record.key, record.repaired);
        let (db, mut command) =
            (transfer::database_of(shared, &record)?, SnapshotImporter::command(&record)?);
        if record.is_blessed {
            aof::write_blessing(&mut command, &record.key);
        }
        txn.set_db(db);
        let key = txn.key(&record.key);
        txn.acquire_one(shared.keyspace.partition_of(key.slot));
        txn.insert(&key, record.value, record.expire_ms);
        txn.set_access(&key, record.idle_s, record.frequency);
        txn.bless(&key, record.is_blessed);
        txn.set_log_offset(self.append(&command, db));
        redoubt_engine::post_rechecks(txn);
        txn.events.clear();
        txn.release();
        if self.appended < PACE_BYTES {
            return Ok(());
        }
        self.appended = 0;
        shared.log.wake_reader();
        // The bytes that a replica or the disk lacks are in memory.
        self.wait_while(|| shared.replication.lags(shared))
    }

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

    fn append_call(&mut self, words: &[&[u8]]) {
        let mut frames = Vec::new();
        frame(&mut frames, words);
        self.append(&frames, self.shared.log.end_position().db.unwrap_or(0));
    }

    /// Appends encoded commands for database `db` to the log. Returns the log's new end offset.
    fn append(&mut self, frames: &[u8], db: usize) -> u64 {
        self.appended += frames.len();
        let log = &self.shared.log;
        // No other thread appends meanwhile.
        if log.end_position().db != Some(db) {
            let mut select = Vec::new();
            frame(&mut select, &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
            log.append_frames(&select, Some(db));
        }
        log.append_frames(frames, Some(db))
    }

    /// Waits while `is_behind`. Fails if this node no longer leads, but not if only the link is to end: the old data are gone.
    fn wait_while(&mut self, mut is_behind: impl FnMut() -> bool) -> Result<(), SessionError> {
        let leads =
            || self.shared.gate.as_ref().is_some_and(|gate| gate.leads()) && !*self.shared.stop.borrow();
        while !self.state.is_over() || leads() {
            self.keepalive.iter_mut().for_each(Keepalive::send_if_due);
            if !is_behind() {
                return Ok(());
            }
            std::thread::sleep(PAUSE);
        }
        Err(SessionError::Other("stopped".into()))
    }
}
