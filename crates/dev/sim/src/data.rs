//! The data plane in small: a log of records that is streamed to followers, replies that wait for the commit offset, and a
//! disk that holds what the fsync policy says. Its offsets count records.

mod rewind;

use crate::files::{Fsync, SimFiles, WriteRecord};
use fastrand::Rng;
use redoubt_ha::agent::WriteAdmission;
use redoubt_ha::release::{ReleaseLedger, ReleaseSource, ReplyWait};
use redoubt_ha::topology::ONLY_SHARD;
use redoubt_ha::{
    Epoch, Incarnation, NodeId, Process, SafetyRule, SafetyRules, ShardId, ShardPosition, Time, TimeSpan,
};
use redoubt_replication::{CopyEvent, CopyState};
use rewind::{SimPatch, SimRewind};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Keys that clients use of each shard.
pub(crate) const KEYS: usize = 4;

/// Number of records always kept for resending. A follower further behind needs a full resync, unless the node was told
/// to keep more.
const BACKLOG: usize = 10;

/// Time for which a follower waits for the stream before it asks again.
const STREAM_TIMEOUT: TimeSpan = TimeSpan::millis(300);

/// Time for which a primary waits for an acknowledgement before it resends.
const RESEND: TimeSpan = TimeSpan::millis(100);

/// Interval between keep-alives of an idle primary.
const KEEP_ALIVE: TimeSpan = TimeSpan::millis(60);

/// Time for which a follower waits for a snapshot.
const SNAPSHOT_TIMEOUT: TimeSpan = TimeSpan::millis(700);

/// A position from which no primary can go on.
const NO_POSITION: ShardPosition = ShardPosition { epoch: Epoch(u64::MAX), offset: u64::MAX };

/// The most shards that there are at the beginning.
pub(crate) const SHARDS: usize = 3;

/// The shard that a key belongs to at the beginning.
pub(crate) fn shard_of(key: u8) -> ShardId {
    ShardId(u64::from(key) / KEYS as u64)
}

/// A simulated replication message between a primary and a replica: sync request or refusal, snapshot, records or
/// acknowledgement.
#[derive(Debug, Clone)]
pub(crate) enum DataMessage {
    /// A follower asks for the stream from its position; from nothing: for everything.
    Sync {
        from: Process,
        epoch: Epoch,
        session: u64,
        position: Option<ShardPosition>,
        holds: Option<ShardId>,
        /// The branch point, and the keys that the follower has written since.
        rewind: Option<(usize, BTreeSet<u8>)>,
    },
    /// A partial resync from that position is impossible.
    NeedFull { session: u64, branch: Option<usize> },
    /// The answer to a request for a rewind.
    Patch { session: u64, patch: SimPatch },
    /// Everything up to a point.
    Snapshot { session: u64, records: Rc<[WriteRecord]> },
    /// The stream.
    Records { session: u64, start: usize, records: Rc<[WriteRecord]> },
    /// A follower has everything up to here.
    Ack { from: Process, epoch: Epoch, offset: usize },
}

/// A simulated client's read or write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimRequest {
    Read(u8),
    Write(u8, u32),
}

/// The reply to a simulated client's request: a value, a refusal, a redirection or a closed connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimReply {
    /// The value read or written.
    Done(u32),
    /// The same, of a primary that waits for nobody.
    AtOnce(u32),
    /// The request was not executed.
    Refused,
    /// The request was not executed: the given machine serves the key.
    Moved(usize),
    /// The request may have been executed.
    Closed,
}

/// A simulated reply that is held until the log releases it, or has just been released: its client, operation and
/// value, and the offset that it waits for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimHeldReply {
    pub(crate) client: usize,
    pub(crate) op: u64,
    pub(crate) required: usize,
    pub(crate) held: ReplyWait,
    pub(crate) value: u32,
}

/// A simulated primary's record of one replica: its process and session, and how much of the log was sent and acknowledged.
#[derive(Debug)]
struct SimReplica {
    process: Process,
    session: u64,
    sent: usize,
    acked: usize,
    /// Time of the last send.
    fed: Time,
    /// Time since which the replica has acknowledged nothing of what was sent.
    waiting: Time,
}

/// The replication role of a simulated data plane: idle, following a primary, or leading in an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DataRole {
    Rest,
    Follow { primary: Process, epoch: Epoch },
    Lead { epoch: Epoch, start: ShardPosition },
}

/// Outgoing simulated replication messages, each with its recipient and extra delay.
pub(crate) type DataOutbox = Vec<(NodeId, DataMessage, u64)>;

/// The simulator's model of one node's data and replication: its log of writes in memory and on disk, its role, its
/// replicas and the replies that it holds back.
#[derive(Debug)]
pub(crate) struct DataPlane {
    pub(crate) log: Vec<WriteRecord>,
    /// From where on it could send that to others.
    first: usize,
    /// Others may ask for what comes from there on.
    kept: Option<usize>,
    /// Value and offset of each key's last write.
    latest: [(u32, usize); KEYS * SHARDS],
    pub(crate) copy: CopyState,
    rewind: Option<SimRewind>,
    /// True if the files are set aside when the data are replaced.
    pub(crate) sets_aside: bool,
    /// The time that a snapshot takes beyond the usual.
    pub(crate) sync_time: u64,
    pub(crate) files: SimFiles,
    /// The incarnations of this process.
    incarnations: Vec<Incarnation>,
    pub(crate) fsync: Fsync,
    rules: SafetyRules,
    role: DataRole,
    /// The shard it takes part in, once that is known.
    pub(crate) shard: ShardId,
    /// The shard whose data is in memory, if any.
    pub(crate) holds: Option<ShardId>,
    session: u64,
    /// The session with the primary before this one: refused, if the rules hold.
    former: Option<(u64, Epoch, Process)>,
    streaming: bool,
    /// The data is about to be discarded: nothing is asked for or acknowledged.
    silent: bool,
    heard: Time,
    followers: BTreeMap<NodeId, SimReplica>,
    pub(crate) serving: bool,
    pub(crate) serve_until: Time,
    /// Number of copies required when the commit offset last moved.
    pub(crate) copies: usize,
    writes: WriteAdmission,
    ledger: ReleaseLedger,
    /// The run of the log in which replies began to wait for copies: releases count for that.
    held_run: u64,
    pending: Vec<SimHeldReply>,
    /// This process, as the data plane knows it.
    pub(crate) me: Process,
}

impl DataPlane {
    pub(crate) fn new(
        me: Process,
        files: SimFiles,
        fsync: Fsync,
        rules: SafetyRules,
        session: u64,
    ) -> DataPlane {
        let (disk, holds) = (files.records.clone(), files.shard);
        let mut data = DataPlane {
            log: Vec::new(),
            first: 0,
            kept: None,
            latest: [(0, 0); KEYS * SHARDS],
            copy: CopyState::default(),
            rewind: None,
            sets_aside: false,
            sync_time: 0,
            files,
            incarnations: Vec::new(),
            fsync,
            rules,
            role: DataRole::Rest,
            shard: holds.unwrap_or(ONLY_SHARD),
            holds,
            session,
            former: None,
            streaming: false,
            silent: false,
            heard: Time(0),
            followers: BTreeMap::new(),
            serving: false,
            serve_until: Time(0),
            copies: 1,
            writes: WriteAdmission::Refused,
            ledger: ReleaseLedger::new(rules),
            held_run: 0,
            pending: Vec::new(),
            me,
        };
        for record in disk {
            data.push(record);
        }
        if fsync == Fsync::Snapshots {
            data.first = data.log.len();
        }
        data.new_incarnation(me);
        data
    }

    /// Keeps the records from this offset on, for other nodes that may ask for them.
    pub(crate) fn keep(&mut self, from: Option<u64>) {
        self.kept = from.map(|from| from as usize);
    }

    pub(crate) fn position(&self) -> ShardPosition {
        let epoch = self.log.last().map_or(Epoch(0), |record| record.epoch);
        ShardPosition { epoch, offset: self.log.len() as u64 }
    }

    /// For traces: the stream as both ends see it.
    pub(crate) fn link(&self) -> String {
        let followers = self.followers.iter().map(|(node, one)| {
            format!("{node}: {} session {} sent {} acked {}", one.process, one.session, one.sent, one.acked)
        });
        let followers: Vec<String> = followers.collect();
        let (session, silent, copy) = (self.session, self.silent, self.copy);
        format!("session {session} silent {silent} copy {copy:?} followers {followers:?}")
    }

    /// True if a reply could be sent now.
    pub(crate) fn can_acknowledge(&self, now: Time) -> bool {
        self.serving && now < self.serve_until && matches!(self.role, DataRole::Lead { .. })
    }

    /// True if this node serves, and neither holds nor refuses writes.
    pub(crate) fn is_open(&self) -> bool {
        self.serving && self.writes == WriteAdmission::Allowed
    }

    pub(crate) fn leads(&self) -> Option<Epoch> {
        self.epoch_start().map(|(epoch, _)| epoch)
    }

    /// Returns the epoch in which this node leads, and its position when it took over.
    pub(crate) fn epoch_start(&self) -> Option<(Epoch, ShardPosition)> {
        match self.role {
            DataRole::Lead { epoch, start } => Some((epoch, start)),
            _ => None,
        }
    }

    fn push(&mut self, record: WriteRecord) {
        self.log.push(record);
        self.latest[record.key as usize] = (record.value, self.log.len());
        let last = self.log.len().saturating_sub(BACKLOG);
        self.first = self.first.max(self.kept.map_or(last, |kept| kept.min(last)));
    }

    fn changed(&mut self) {
        if self.fsync == Fsync::Always {
            self.sync();
        }
    }

    /// Writes the log to the simulated disk. A log that was restarted replaces the old one as a whole.
    pub(crate) fn sync(&mut self) {
        if self.fsync == Fsync::Off {
            return;
        }
        let SimFiles { records, shard, .. } = &mut self.files;
        let is_prefix = *shard == self.holds
            && records.len().checked_sub(1).and_then(|last| self.log.get(last)) == records.last();
        if !is_prefix {
            records.clear();
        }
        records.extend_from_slice(&self.log[records.len()..]);
        *shard = self.holds;
    }

    /// Stores everything at a planned stop.
    pub(crate) fn stop(&mut self) {
        self.sync();
        if self.fsync != Fsync::Off {
            self.files.stored.complete.extend(&self.incarnations);
        }
    }

    /// Returns the disk's content after a crash: the synced records, and perhaps some of the rest.
    pub(crate) fn crashed(mut self, rng: &mut Rng) -> SimFiles {
        if matches!(self.fsync, Fsync::EverySecond | Fsync::No) && rng.bool() {
            let keeps = rng.usize(0..=self.log.len());
            if keeps > self.files.records.len() {
                self.log.truncate(keeps);
                self.sync();
            }
        }
        self.files
    }

    /// Ends the streams to these replicas, and stores how much they can have.
    pub(crate) fn bound_absent(&mut self, nodes: BTreeSet<NodeId>) {
        let Some(epoch) = self.leads() else { return };
        self.followers.retain(|node, _| !nodes.contains(node));
        self.files.stored.absent =
            self.files.stored.absent.updated((self.me.incarnation, epoch), nodes, self.position());
    }

    pub(crate) fn lead(&mut self, me: Process, shard: ShardId, epoch: Epoch) {
        (self.me, self.shard) = (me, shard);
        self.role = DataRole::Lead { epoch, start: self.position() };
        self.copy.step(CopyEvent::RoleChanged);
        self.holds = Some(shard);
        self.followers.clear();
    }

    pub(crate) fn follow(&mut self, me: Process, shard: ShardId, primary: Process, epoch: Epoch) {
        (self.me, self.shard) = (me, shard);
        if let DataRole::Follow { primary, epoch } = self.role {
            self.former = Some((self.session, epoch, primary));
        }
        self.role = DataRole::Follow { primary, epoch };
        self.copy.step(CopyEvent::RoleChanged);
        self.rewind = None;
        self.end_session();
    }

    pub(crate) fn rest(&mut self) {
        self.role = DataRole::Rest;
        self.end_session();
    }

    pub(crate) fn new_incarnation(&mut self, me: Process) {
        self.me = me;
        self.incarnations.push(me.incarnation);
        if self.fsync == Fsync::Always {
            self.files.stored.complete.insert(me.incarnation);
        }
        self.end_session();
        self.silent = true;
    }

    fn end_session(&mut self) {
        self.session += 1;
        (self.streaming, self.silent, self.heard) = (false, false, Time(0));
    }

    /// Allows a full resync.
    pub(crate) fn allow_replacement(&mut self) {
        if !self.rules.hold(SafetyRule::StoreFirst) {
            self.begin_empty();
        }
        self.copy.step(CopyEvent::Released);
        self.end_session();
    }

    /// Replaces the data by none, because the control plane says so.
    pub(crate) fn begin_empty(&mut self) {
        self.copy.step(CopyEvent::Released);
        self.clear();
    }

    /// Replaces the data by none in one step. They must have been released.
    fn clear(&mut self) {
        [CopyEvent::TransferBegun, CopyEvent::Stored, CopyEvent::Adopted]
            .into_iter()
            .for_each(|event| self.copy.step(event));
        if self.sets_aside {
            self.files.aside.extend_from_slice(&self.files.records);
        }
        self.log.clear();
        self.first = 0;
        self.latest = [(0, 0); KEYS * SHARDS];
        self.holds = None;
        self.ledger.restart();
    }

    pub(crate) fn serve(&mut self, until: Time) {
        (self.serving, self.serve_until) = (true, until);
    }

    /// Stops serving until the next lease. Held replies keep waiting.
    pub(crate) fn expire_lease(&mut self) {
        self.serving = false;
    }

    /// Stops serving and voids the held replies.
    pub(crate) fn fence(&mut self) {
        self.serving = false;
        self.ledger.end_life();
    }

    /// Sets whether replies written from now on wait for replicas.
    pub(crate) fn hold(&mut self, on: bool) {
        self.ledger.ask(ReleaseSource::Copies, on);
        if on {
            self.held_run = self.ledger.run();
        }
    }

    /// Releases replies up to `offset`, and records how many copies were required for that commit.
    pub(crate) fn commit(&mut self, offset: u64, copies: usize) {
        self.ledger.release(ReleaseSource::Copies, self.held_run, offset);
        self.copies = copies;
    }

    pub(crate) fn set_writes(&mut self, writes: WriteAdmission) {
        self.writes = writes;
    }

    /// Removes and returns the held replies that may be sent now, and those that never can.
    pub(crate) fn release(&mut self) -> (Vec<SimHeldReply>, Vec<SimHeldReply>) {
        if self.pending.is_empty() {
            return Default::default();
        }
        let released = self.ledger.released();
        let freed = self.pending.extract_if(.., |pending| released.frees(pending.held)).collect();
        let void = self.pending.extract_if(.., |pending| released.voids(pending.held)).collect();
        (freed, void)
    }

    /// Executes a request on a key that is served here, and holds its reply. Returns false if the request is refused.
    pub(crate) fn request(
        &mut self,
        now: Time,
        client: usize,
        op: u64,
        ask: SimRequest,
        out: &mut DataOutbox,
    ) -> bool {
        let DataRole::Lead { epoch, .. } = self.role else { return false };
        if !self.can_acknowledge(now) {
            return false;
        }
        let (value, required) = match ask {
            SimRequest::Read(key) => self.latest(key),
            SimRequest::Write(key, value) => {
                if !self.write(now, WriteRecord { epoch, key, value }, out) {
                    return false;
                }
                (value, self.log.len())
            }
        };
        let held = self.ledger.held(required as u64);
        self.pending.push(SimHeldReply { client, op, required, held, value });
        true
    }

    /// Value and offset of the key's last write.
    pub(crate) fn latest(&self, key: u8) -> (u32, usize) {
        self.latest[key as usize]
    }

    fn write(&mut self, now: Time, record: WriteRecord, out: &mut DataOutbox) -> bool {
        if self.writes != WriteAdmission::Allowed {
            return false;
        }
        self.push(record);
        self.changed();
        self.feed(now, out);
        true
    }

    /// Sets or clears a migrating key's value. Returns the wait that the confirmation must observe.
    pub(crate) fn fill(&mut self, now: Time, key: u8, value: u32, out: &mut DataOutbox) -> Option<ReplyWait> {
        let epoch = self.leads().filter(|_| self.can_acknowledge(now))?;
        let is_written = self.write(now, WriteRecord { epoch, key, value }, out);
        is_written.then(|| self.ledger.held(self.log.len() as u64))
    }

    /// Returns whether a reply with this wait may be sent; `None` if it never can.
    pub(crate) fn frees(&self, held: ReplyWait) -> Option<bool> {
        let released = self.ledger.released();
        (!released.voids(held)).then(|| released.frees(held))
    }

    fn feed(&mut self, now: Time, out: &mut DataOutbox) {
        let end = self.log.len();
        let nodes: Vec<NodeId> = self.followers.keys().copied().collect();
        for node in nodes {
            let Some(follower) = self.followers.get_mut(&node) else { continue };
            if follower.acked >= follower.sent {
                follower.waiting = now;
            }
            let start = follower.sent.min(end);
            follower.sent = end;
            follower.fed = now;
            let records = self.log[start..].into();
            out.push((node, DataMessage::Records { session: follower.session, start, records }, 0));
        }
    }

    /// On a follower, requests the stream after a timeout. On a primary, resends unacknowledged records and sends
    /// keep-alives.
    pub(crate) fn tick(&mut self, now: Time, out: &mut DataOutbox) {
        match self.role {
            DataRole::Rest => {}
            DataRole::Follow { primary, epoch } => {
                let timeout = if self.copy.is_released() {
                    TimeSpan(SNAPSHOT_TIMEOUT.0 + self.sync_time)
                } else {
                    STREAM_TIMEOUT
                };
                let is_due = now.since(self.heard) > timeout || self.heard == Time(0);
                if is_due && !self.silent && self.copy != CopyState::Loading {
                    self.end_session();
                    self.heard = now;
                    let position = if self.copy.is_lost() { NO_POSITION } else { self.position() };
                    let (from, session, position, holds) =
                        (self.me, self.session, (!self.copy.is_released()).then_some(position), self.holds);
                    let sync = DataMessage::Sync {
                        from,
                        epoch,
                        session,
                        position,
                        holds,
                        rewind: self.rewind_request(),
                    };
                    out.push((primary.node, sync, 0));
                }
            }
            DataRole::Lead { .. } => {
                for follower in self.followers.values_mut() {
                    if follower.acked < follower.sent && now.since(follower.waiting) > RESEND {
                        (follower.sent, follower.waiting) = (follower.acked, now);
                        follower.fed = Time(0);
                    }
                }
                let quiet = |follower: &SimReplica| now.since(follower.fed) > KEEP_ALIVE;
                if self.followers.values().any(quiet) {
                    self.feed(now, out);
                }
            }
        }
    }

    fn fits(&self, position: ShardPosition) -> bool {
        let offset = position.offset as usize;
        let matches =
            offset == 0 || self.log.get(offset - 1).is_some_and(|last| last.epoch == position.epoch);
        matches && (self.first..=self.log.len()).contains(&offset)
    }

    pub(crate) fn on_sync(&mut self, now: Time, sync: DataMessage, out: &mut DataOutbox, rng: &mut Rng) {
        let DataMessage::Sync { from, epoch, session, position, holds, rewind } = sync else { return };
        // Who has not applied this epoch yet, or knows a newer one, is not served.
        if self.leads() != Some(epoch)
            || self.files.stored.absent.of((self.me.incarnation, epoch), from.node).is_some()
        {
            return;
        }
        // A connection is asked for once, whatever the network does to the message.
        let known = self.followers.get(&from.node);
        if known.is_some_and(|known| known.process == from && known.session >= session) {
            return;
        }
        let sent = match position {
            Some(position) if self.fits(position) && holds.is_none_or(|holds| holds == self.shard) => {
                position.offset as usize
            }
            Some(position) => {
                let branch = self.branch_point(position).filter(|_| holds == Some(self.shard));
                return out.push((from.node, DataMessage::NeedFull { session, branch }, 0));
            }
            None => {
                let payload = match rewind {
                    Some((branch, stale)) => {
                        DataMessage::Patch { session, patch: self.patch(branch, &stale) }
                    }
                    None => DataMessage::Snapshot { session, records: self.log[..].into() },
                };
                out.push((from.node, payload, rng.u64(20_000..200_000) + self.sync_time));
                self.log.len()
            }
        };
        // A snapshot is under way for a while: the stream is sent again until it is acknowledged.
        let follower = SimReplica { process: from, session, sent, acked: sent, fed: now, waiting: now };
        self.followers.insert(from.node, follower);
        self.feed(now, out);
    }

    /// Applies records or a snapshot from the primary on a follower. Returns the primary and epoch to acknowledge to, if
    /// any.
    pub(crate) fn on_stream(&mut self, now: Time, message: DataMessage) -> Option<(Process, Epoch)> {
        let DataRole::Follow { primary, epoch } = self.role else { return self.on_former(&message) };
        let session = match &message {
            DataMessage::Records { session, .. } | DataMessage::Snapshot { session, .. } => *session,
            _ => return None,
        };
        if session != self.session {
            return self.on_former(&message);
        }
        // After a slow snapshot the primary's backlog may not reach back to it, so the link must not look silent.
        if !self.copy.is_released() || (self.sync_time > 0 && matches!(message, DataMessage::Snapshot { .. }))
        {
            self.heard = now;
        }
        self.streaming = true;
        match message {
            DataMessage::Snapshot { records, .. } if self.copy.is_released() => {
                self.clear();
                self.holds = Some(self.shard);
                records.iter().for_each(|record| self.push(*record));
                self.first = self.log.len();
                if self.rules.hold(SafetyRule::StoreFirst) { self.sync() } else { self.changed() }
            }
            DataMessage::Records { start, records, .. } => self.append(start, &records)?,
            _ => {}
        }
        (!self.copy.is_released()).then_some((primary, epoch))
    }

    /// Applies records from an older epoch's stream, only if Rule 5 is disabled. Returns the primary and epoch to
    /// acknowledge to.
    fn on_former(&mut self, message: &DataMessage) -> Option<(Process, Epoch)> {
        let (former, epoch, primary) = self.former?;
        let DataMessage::Records { session, start, records } = message else { return None };
        if self.rules.hold(SafetyRule::OldStreams) || *session != former || self.streaming {
            return None;
        }
        self.append(*start, records)?;
        Some((primary, epoch))
    }

    fn append(&mut self, start: usize, records: &[WriteRecord]) -> Option<()> {
        if self.copy.is_released() || start > self.log.len() {
            return None;
        }
        let known = self.log.len() - start;
        self.holds = Some(self.shard);
        records.iter().skip(known).for_each(|record| self.push(*record));
        self.changed();
        Some(())
    }

    /// Returns the epoch for which a full resync is needed, if `session` is the current one.
    pub(crate) fn needs_full(&mut self, session: u64, branch: Option<usize>) -> Option<Epoch> {
        match self.role {
            DataRole::Follow { epoch, .. } if session == self.session => {
                self.rewind = branch.map(SimRewind::Offered);
                Some(epoch)
            }
            _ => None,
        }
    }

    /// Handles a follower's acknowledgement on the primary.
    pub(crate) fn on_ack(&mut self, now: Time, from: Process, offset: usize) {
        if let Some(follower) = self.followers.get_mut(&from.node)
            && follower.process == from
            && follower.acked < offset
        {
            (follower.acked, follower.waiting) = (offset, now);
        }
    }
}
