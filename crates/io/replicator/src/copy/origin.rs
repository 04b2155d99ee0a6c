//! The position of the data in their files: what a snapshot says about it, and what a start reads from snapshots and append-only files.

use super::brought::BroughtData;
use crate::digest::Digest;
use crate::{Replicated, Replication, new_id};
use redoubt_clock::unix_ms;
use redoubt_durability::ReplicationMetadata;
use redoubt_durability::snapshot::Aux;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::core::Core;
use redoubt_engine::log::Consumer;
use redoubt_ha::{Epoch, ShardId, ShardPosition};
use redoubt_persistence::aof::Place;
use redoubt_replication::{OutsideStream, PositionTrace, PositionTrail, ReplId, StreamPosition};
use redoubt_store::Txn;

/// The stream of the commands that a single server has appended to a node's files.
const NO_STREAM: [u8; 40] = [b'0'; 40];

/// The replication position of loaded data, collected from its files so that the server can resume without a full sync:
/// replication id, offset, database, epoch and shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    trace: PositionTrace,
    /// The cluster and the shard whose data these are.
    shard: Option<(u128, ShardId)>,
    /// State of the external stream, if the deployment followed a primary outside of it.
    outside: OutsideStream,
    /// Fields that tell one file from another: when it was written, and how much memory was in use.
    file: Vec<u8>,
    /// The position after which the data differ from the deployment's: by a failed command, a gap, or a single server's writes.
    intact_until: Option<ShardPosition>,
    /// True once the append-only file shows that its writer has tracked the stream: by a base of its own, or by a place.
    is_tracked: bool,
    /// True if commands follow the last position that the files state.
    has_unstated_end: bool,
}

impl Origin {
    /// Returns the origin of no data, for a start. It keeps as much of the stream as the backlog of a running server has room for.
    pub fn for_start(shared: &Replicated) -> Origin {
        let mut origin = Origin::default();
        origin.trace.keep_at_most(shared.memory.buffer_max(u32::MAX.into()) as usize);
        origin
    }

    /// Takes note of a field of a snapshot, if it is one of these.
    pub fn note(&mut self, name: &[u8], value: &[u8]) {
        self.trace.note_field(name, value);
        match name {
            b"aof-base" => self.is_tracked = value == b"1",
            b"redoubt-intact" => self.intact_until = read_position(value),
            b"redoubt-shard" => self.shard = read_shard(value),
            b"redoubt-source" => self.outside = OutsideStream::parse(value).unwrap_or_default(),
            b"ctime" | b"used-mem" => {
                self.file.extend_from_slice(value);
                self.file.push(b' ');
            }
            _ => {}
        }
    }

    /// Sets the replication id and offset of the commands that follow.
    pub fn go_on(&mut self, stream: &[u8], offset: u64) {
        self.trace.go_on(ReplId::parse(stream), offset, None, 0);
    }

    /// Takes the replication id and offset that a primary has named for its snapshot. They count more than its fields.
    pub(crate) fn resume_at(&mut self, (id, offset): (ReplId, u64)) {
        let stated = (self.stream() == Some((id, offset))).then_some(self.trace.position());
        self.trace.go_on(Some(id), offset, stated, 0);
    }

    /// Goes on at a place, whatever has come before.
    pub(crate) fn take_place(&mut self, place: &Place) {
        self.trace.go_on(ReplId::parse(&place.stream), place.offset, place.position, place.follows);
    }

    /// Goes on at a place that the append-only file names. Returns false if commands are missing before it.
    pub fn enter(&mut self, shared: &Replicated, place: &Place) -> bool {
        self.is_tracked = true;
        if place.stream == NO_STREAM {
            // After a rewrite by that single server, the files have no position that could end here.
            if self.trace.offset().is_some() {
                self.note_failure();
            }
            return true;
        }
        // The keys that a node has brought into its deployment have no position.
        let is_whole = self
            .trace
            .offset()
            .map_or_else(|| place.follows == 0 || shared.count_keys() > 0, |offset| offset >= place.follows);
        if !is_whole {
            self.note_failure();
        } else if let Some(position) = place.position.filter(|_| self.trace.offset() == Some(place.follows)) {
            self.check(shared, StreamPosition { offset: place.follows, ..position });
        }
        self.take_place(place);
        is_whole
    }

    /// Compares the position that the commands so far lead to with the one that the file states.
    pub fn check(&mut self, shared: &Replicated, stated: StreamPosition) {
        let reached = self.trace.position();
        if let Err(intact) = self.trace.confirm(stated)
            && self.distrust_after(shared, intact)
        {
            tracing::error!(
                "The append-only file states the position {stated}, but its commands lead to {reached}"
            );
            shared.replication.copy.lock().mismatches += 1;
        }
    }

    /// Ends the files. Unless they are `torn`, their writer has stated the position after its last command.
    pub fn finish(&mut self, shared: &Replicated, torn: bool) {
        let (end, unstated) = (self.trace.position(), self.trace.finish());
        self.has_unstated_end =
            unstated.is_some() || end != self.trace.position() || (torn && end.checksum.is_some());
        if let Some(intact) = unstated.filter(|_| !torn)
            && self.distrust_after(shared, intact)
        {
            tracing::error!(
                "The append-only file has commands after its last position {intact}, which may be no part of the stream"
            );
        }
    }

    /// Lets the data count only up to a position. Returns true if that is news for a node.
    fn distrust_after(&mut self, shared: &Replicated, intact: StreamPosition) -> bool {
        let is_news = self.intact_until.is_none() && shared.replication.is_watched();
        self.intact_until.get_or_insert(ShardPosition { epoch: Epoch(intact.epoch), offset: intact.offset });
        is_news
    }

    /// Drops the position of a base file that a plain replica has received from its primary. Such a server names no places, so
    /// the commands that follow are not known to be the stream.
    pub fn forget_untracked(&mut self) {
        if !self.is_tracked {
            (self.trace, self.intact_until) = Default::default();
        }
    }

    /// True if a deployment has written the data.
    pub fn has_epoch(&self) -> bool {
        self.trace.position().epoch != 0
    }

    /// Returns the state of the external stream, for a deployment that follows a primary outside of it.
    pub fn outside(&mut self) -> &mut OutsideStream {
        &mut self.outside
    }

    /// Notes that the data differ from the deployment's after the present position.
    pub fn note_failure(&mut self) {
        self.intact_until = self.intact_until.or(Some(self.position()));
    }

    fn position(&self) -> ShardPosition {
        ShardPosition { epoch: Epoch(self.trace.position().epoch), offset: self.trace.offset().unwrap_or(0) }
    }

    pub(crate) fn stream(&self) -> Option<(ReplId, u64)> {
        self.trace.stream()
    }

    pub(crate) fn trail(&self) -> PositionTrail {
        self.trace.trail().clone()
    }

    pub(crate) fn db(&self) -> Option<usize> {
        self.trace.position().db
    }

    /// Records the database that the file has selected. It counts for files that state no positions.
    pub fn select(&mut self, db: usize) {
        if self.trace.position().checksum.is_none() {
            self.trace.correct(|position| position.db = Some(db));
        }
    }

    /// Advances the position in the stream over these commands.
    pub fn advance(&mut self, commands: &[u8]) {
        self.trace.advance(commands);
    }
}

/// Parses `epoch/offset`, as `describe` writes it.
fn read_position(value: &[u8]) -> Option<ShardPosition> {
    let (epoch, offset) = std::str::from_utf8(value).ok()?.split_once('/')?;
    Some(ShardPosition { epoch: Epoch(epoch.parse().ok()?), offset: offset.parse().ok()? })
}

/// Parses `cluster/shard`, as `describe` writes it.
fn read_shard(value: &[u8]) -> Option<(u128, ShardId)> {
    let (cluster, shard) = std::str::from_utf8(value).ok()?.split_once('/')?;
    Some((u128::from_str_radix(cluster, 16).ok()?, ShardId(shard.parse().ok()?)))
}

impl Replication {
    /// Returns the auxiliary fields with the position of a snapshot. All partitions are locked, and the log is frozen.
    pub(crate) fn describe(&self, core: &Core) -> Aux {
        self.describe_position(core, core.log.end_position())
    }

    fn describe_position(&self, core: &Core, position: StreamPosition) -> Aux {
        let (StreamPosition { epoch, offset, .. }, id) = (position, *self.history.lock().id());
        // A single primary says the database again after a snapshot. A member may resume from it in any role.
        let db = position.db.filter(|_| self.follows() || self.is_watched()).unwrap_or(0);
        let (intact, held) = {
            let copy = self.copy.lock();
            (copy.caveats.intact_until, copy.held)
        };
        // A single server has left its former deployment's history only once its log has moved.
        let intact = intact.filter(|intact| self.is_watched() || offset > intact.offset);
        let mut aux = vec![
            ("repl-stream-db".into(), db.to_string()),
            ("repl-id".into(), id.to_string()),
            ("repl-offset".into(), offset.to_string()),
        ];
        aux.extend(
            intact.map(|intact| ("redoubt-intact".into(), format!("{}/{}", intact.epoch.0, intact.offset))),
        );
        if epoch != 0 {
            aux.push(("redoubt-epoch".into(), epoch.to_string()));
        }
        if position.checksum.is_some() && intact.is_none() {
            aux.push((StreamPosition::NAME.into(), position.to_string()));
        }
        if let Some((cluster, shard)) = held.filter(|_| core.slots.is_some()) {
            aux.push(("redoubt-shard".into(), format!("{cluster:032x}/{shard}")));
        }
        let outside = self.outside.stream();
        if outside != OutsideStream::None {
            aux.push(("redoubt-source".into(), outside.text()));
        }
        // Whoever leads next must know the scripts that clients call by their hashes. Redis passes over this field.
        if core.gate.is_some() {
            let bodies = core.scripts.bodies().into_iter();
            aux.extend(bodies.filter_map(|script| {
                Some((core.scripts.field_of(&script).into(), str::from_utf8(&script.body).ok()?.into()))
            }));
        }
        aux
    }

    /// Restores the replication position from an append-only file. Only in a deployment does the file record all of it.
    pub fn restore_applied(&self, shared: &Replicated, origin: &Origin) {
        if self.is_watched() {
            self.restore(shared, origin, true);
        }
    }

    /// On a single server with a node's append-only file, marks the commands from now on as not the deployment's.
    pub fn leave_history(&self, shared: &Replicated, origin: &Origin) {
        if let Some(none) = ReplId::parse(&NO_STREAM).filter(|_| !self.is_watched() && origin.has_epoch()) {
            shared.aof.set_stream(none);
        }
    }

    /// Has a node's append-only file state the position of a torn end, which the next start would take for foreign commands.
    pub fn state_loaded_position(&self, shared: &Replicated, origin: &Origin) {
        if self.is_watched() && origin.has_unstated_end && origin.intact_until.is_none() {
            shared.log.append_frames(&[], None);
        }
    }

    /// Gives a replication position to loaded data that no deployment wrote, such as that of a former standalone server.
    /// When the deployment chooses its first primary, such data ranks above none, and more of it above less. Copies of one
    /// file count as the same data on each node, and data that differs from the primary's is not discarded.
    pub fn claim_data(&self, shared: &Replicated, origin: &Origin) {
        self.claim(shared, origin, None);
    }

    /// As `claim_data`, for an append-only file. `snapshot` has the fields of a snapshot with the same data, or none.
    pub fn claim_appended_data(&self, shared: &Replicated, origin: &Origin, snapshot: &Origin) {
        self.claim(shared, origin, Some(snapshot));
    }

    fn claim(&self, shared: &Replicated, origin: &Origin, beside: Option<&Origin>) {
        if !self.is_watched() || origin.has_epoch() || self.copy.lock().caveats.has_other_writes {
            return;
        }
        let mut txn = Txn::new(&shared.keyspace, unix_ms(), fastrand::Rng::new());
        txn.acquire(shared.keyspace.all_partitions());
        let databases = shared.keyspace.databases();
        let keys: usize = (0..databases).map(|db| txn.len(db)).sum();
        if keys == 0 {
            return;
        }
        if shared.slots.is_some() && !shared.values().ha.cluster.is_by_hand() {
            // Each shard has a part of the keys: nobody could say whose these are.
            return shared.fail(&format!(
                "the files in {} have {keys} keys that no cluster has written: start a server by itself on them, and move \
                 the keys into the cluster with redis-cli --cluster import",
                shared.values().dir.display()
            ));
        }
        let stream = beside.unwrap_or(origin).stream();
        if shared.log.end() == 0 {
            let mut name = Digest::of(&[&origin.file, &shared.loading.progress().total.to_le_bytes()]);
            if origin.file.is_empty() {
                for db in 0..databases {
                    txn.set_db(db);
                    txn.for_each(|key, value, expire| name.add_key(db, key, value, expire.is_some()));
                }
            }
            txn.release();
            let id = ReplId::parse(name.hex().as_bytes()).unwrap_or_else(new_id);
            let mut claimed = Origin::default();
            // Only file times tie the snapshot to the data. That is enough for a rank, and too little to resume its stream.
            let offset = stream.map(|(_, offset)| offset).filter(|offset| *offset > 0);
            claimed.resume_at((id, offset.unwrap_or(keys as u64)));
            self.restore(shared, &claimed, true);
        }
        let claimed = (*self.history.lock().id(), shared.log.end());
        let (keys, is_unplaced) = (keys as u64, beside.is_some() && stream.is_none());
        let mut copy = self.copy.lock();
        copy.own_keys = keys;
        copy.brought =
            Some(BroughtData { keys, positions: stream.into_iter().chain([claimed]).collect(), is_unplaced });
    }

    /// Restores the replication id and offset from a snapshot that was just loaded, with no writes since. A replica resumes
    /// from there; the replicas of a primary may too, if they have not got further.
    pub fn restore(&self, shared: &Replicated, origin: &Origin, will_follow: bool) {
        let Some((id, offset)) = origin.stream() else { return };
        shared.log.restart_at(origin.trail());
        self.copy.lock().held = origin.shard;
        let will_follow = will_follow || self.is_watched();
        self.open_backlog(shared, &shared.values());
        let ([first, second], known) = origin.trace.recent().of(id);
        let start = offset - (first.len() + second.len()) as u64;
        self.backlog.restart(start);
        // The control plane says soon what is still needed.
        self.backlog.need(self.is_watched().then_some(start));
        self.backlog.append(start, first);
        self.backlog.append(start + first.len() as u64, second);
        let mut history = self.history.lock();
        *history = known;
        if !will_follow {
            history.branch(new_id(), offset);
            *self.primary.no_replica_since.lock() = Some(std::time::Instant::now());
        }
        drop(history);
        match origin.intact_until {
            Some(intact) if self.is_watched() => {
                self.diverge(intact);
                self.copy.lock().caveats.has_other_writes = true;
            }
            intact if !will_follow && origin.has_epoch() => {
                self.copy.lock().caveats.intact_until = intact.or(Some(origin.position()))
            }
            _ => {}
        }
        if origin.outside != OutsideStream::None {
            self.note_outside(origin.outside);
        }
    }
}

impl ReplicationMetadata for Replication {
    fn awaits_copy(&self) -> bool {
        self.copy_state().is_lost()
    }

    /// True if the data is complete: not being loaded or synchronized, and not left over from a failed attempt.
    fn is_whole(&self, core: &Core) -> bool {
        !(core.is_loading() || core.situation.any(Situation::PARTIAL))
    }

    /// Like `describe`, for a saved file. Empty without a backlog, since replication could not resume from it.
    fn describe_saved(&self, core: &Core, _offset: u64) -> Aux {
        if core.log.is_read() { self.describe(core) } else { Aux::new() }
    }

    /// Like `describe_saved`, for the base of an append-only file. Only a deployment resumes from it, even if it fell
    /// behind.
    fn describe_base(&self, core: &Core, offset: u64) -> Aux {
        if !self.is_watched() || !core.log.is_read() {
            return Aux::new();
        }
        self.describe_position(core, StreamPosition { offset, ..core.log.end_position() })
    }

    /// Returns the replication id if files should record their positions in the stream, which they do only in a deployment.
    fn stream_for_files(&self) -> Option<ReplId> {
        self.is_watched().then(|| *self.history.lock().id())
    }

    /// Wakes all clients and threads that wait for the append-only file, after more of the log was synced to disk.
    fn synced(&self) {
        self.wake_waiting();
        drop(self.replica.synced.0.lock());
        self.replica.synced.1.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::{Origin, ShardId};

    #[test]
    fn fields_are_read_as_redis_writes_them() {
        let mut origin = Origin::default();
        for (name, value) in
            [("repl-stream-db", "3"), ("repl-id", &"a".repeat(40)), ("repl-offset", "77"), ("ctime", "1")]
        {
            origin.note(name.as_bytes(), value.as_bytes());
        }
        assert_eq!(origin.db(), Some(3));
        assert_eq!(origin.stream().map(|(id, offset)| (id.to_string(), offset)), Some(("a".repeat(40), 77)));
        origin.note(b"redoubt-shard", b"0000000000000000000000000000002a/7");
        assert_eq!(origin.shard, Some((42, ShardId(7))));
        origin.note(b"repl-offset", b"-1");
        assert_eq!(origin.stream(), None);
    }
}
