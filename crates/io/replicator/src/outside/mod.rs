//! A deployment that follows a primary outside of it: one that runs already, whose data move here.
//!
//! The deployment's primary keeps the link; its log is the outside primary's stream, byte for byte, and the other nodes follow that
//! log as ever. So nothing about failover changes, and the next primary knows where to go on: a record in the log says which byte of
//! the outside stream follows ([`OutsideStream`]). A snapshot of the outside primary goes into the log as commands.

pub(crate) mod import;
pub(crate) mod import_file;
mod lost_writes;
pub(crate) mod silence;

use crate::link::PrimaryAddress;
use crate::link::wire::SessionError;
use crate::{Replicated, Replication};
use redoubt_client::remote::{Remote, fields};
use redoubt_config::Source;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::log::frame;
use redoubt_locks::Mutex;
use redoubt_replication::{OutsideStream, ReplId};
use redoubt_status::ServerInfo;
use redoubt_store::Txn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Timeout for applying the external primary's last bytes when the deployment stops following it.
const LAST_BYTES: Duration = Duration::from_secs(2);
/// Timeout for a server to identify itself.
const LOOK: Duration = Duration::from_secs(2);

/// State for following a primary outside of the deployment: which one is to be followed, and how the log relates to its
/// stream. Part of `Replication`.
#[derive(Default)]
pub(crate) struct ExternalPrimary {
    /// The external primary that the deployment has agreed to follow.
    pub(crate) wanted: Mutex<Option<Source>>,
    pub(crate) stream: Mutex<OutsideStream>,
    /// A record of the outside primary's own deployment was met, and is not in the log yet.
    pub(crate) has_records: AtomicBool,
    /// The reason why this primary has stopped following, until the operator repeats the command.
    pub(crate) stopped: Mutex<Option<String>>,
    /// True from the operator's command until the link is up: the source may replace all data.
    pub(crate) is_confirmed: AtomicBool,
    /// The mark of the last command that named the same source again.
    pub(crate) repeated: Mutex<Option<i64>>,
    /// The source's INFO before the present session, and before the last one that has followed it.
    pub(crate) source: Mutex<[Option<ServerInfo>; 2]>,
    /// The file with the writes that the source may have lost, for as long as it exists.
    pub(crate) kept_file: Mutex<Option<String>>,
}

impl ExternalPrimary {
    pub(crate) fn stream(&self) -> OutsideStream {
        *self.stream.lock()
    }

    pub(crate) fn wanted(&self) -> Option<Source> {
        self.wanted.lock().clone()
    }
}

impl Replication {
    /// Sets the log's relation to the external stream, as read from a record or a file.
    pub fn note_outside(&self, stream: OutsideStream) {
        *self.outside.stream.lock() = stream;
        self.situation.set(Situation::PARTIAL, stream == OutsideStream::Partial);
    }

    /// True if this primary must pause the external stream: it may no longer lead, or it is handing over and its
    /// successor needs a fixed offset to reach.
    pub(crate) fn halts_outside(&self, shared: &Replicated) -> bool {
        shared.gate.as_ref().is_some_and(|gate| !gate.is_serving() || gate.holds_writes())
    }

    /// True if following this server would form a cycle: it belongs to this deployment, or replicates it directly or
    /// indirectly and so has its replication id.
    pub(crate) fn leads_back(&self, remote: &Remote, host: &str, port: u16) -> bool {
        let Some(cluster) = self.deployment.role().cluster() else { return false };
        // A server that does not say is another one.
        let said = || {
            let mut client = remote.connect(host, port, LOOK)?;
            let mut said = fields(&client.call(&["INFO", "replication"])?);
            said.extend(fields(&client.call(&["INFO", "ha"])?));
            Ok::<_, std::io::Error>(said)
        };
        let Ok(said) = said() else { return false };
        let is = |name: &str, value: &str| said.get(name).is_some_and(|said| said == value);
        let history = *self.history.lock();
        let has_our_id =
            is("master_replid", history.id().as_str()) || is("master_replid", history.second_id());
        is("ha_cluster_id", &format!("{cluster:032x}")) || (is("role", "slave") && has_our_id)
    }

    /// Returns the log's relation to the stream of an external primary.
    pub fn outside_stream(&self) -> OutsideStream {
        self.outside.stream()
    }

    /// Sets the external primary that the deployment has agreed to follow, or none. If this node is the primary, it has
    /// switched when this returns.
    pub fn follow_outside(&self, shared: &Arc<Replicated>, wanted: Option<Source>) {
        let before = std::mem::replace(&mut *self.outside.wanted.lock(), wanted.clone());
        if before == wanted || !self.deployment.role().leads() {
            return;
        }
        match wanted {
            Some(source) => {
                self.outside.is_confirmed.store(
                    before.is_none_or(|before| before.hosts != source.hosts)
                        || self.follow_stopped().is_some(),
                    Relaxed,
                );
                self.become_replica();
                shared.quiesce_blocking();
                let _change = self.change.lock();
                self.link_outside(shared, source);
            }
            None => self.leave_outside(shared),
        }
    }

    /// Follows a source again that seemed to be rebuilt, if `mark` is that of a new command to follow it.
    pub fn repeat_follow(&self, mark: Option<i64>) {
        if std::mem::replace(&mut *self.outside.repeated.lock(), mark) != mark
            && self.follow_stopped().is_some()
        {
            self.outside.is_confirmed.store(true, Relaxed);
            *self.outside.stopped.lock() = None;
        }
    }

    /// Returns the reason why this primary has stopped following the external one, if it has.
    pub fn follow_stopped(&self) -> Option<String> {
        self.outside.stopped.lock().clone()
    }

    /// Links this primary with the outside one. Clients may write no more.
    pub(crate) fn link_outside(&self, shared: &Arc<Replicated>, source: Source) {
        self.end_link();
        let shown = source.shown();
        tracing::info!("This deployment follows {shown}");
        if let Err(error) = self.start_link(shared, PrimaryAddress::Outside(source)) {
            tracing::error!("the link to {shown} could not be started: {error}");
        }
    }

    /// Follows the outside primary no more: what it has sent is applied, here and on the other nodes, and clients may write.
    fn leave_outside(&self, shared: &Arc<Replicated>) {
        self.finish_link(LAST_BYTES);
        let held = shared.log.held(shared.log.end());
        let end = Instant::now() + LAST_BYTES;
        while !shared.log.released().frees(held) && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
        let _change = self.change.lock();
        self.end_link();
        shared.while_all_held(|txn| self.own_outside_data(shared, txn));
        tracing::info!("This deployment no longer replicates an external primary");
        self.take_writes(shared);
        self.changes.send_replace(());
        shared.renew();
    }

    /// Clears the replica conditions, so that clients may write again, and resumes the append-only file.
    pub(crate) fn take_writes(&self, shared: &Arc<Replicated>) {
        self.count_replicas();
        self.conditions.lead();
        redoubt_durability::aof::rewrite::resume(shared);
    }

    /// Ends the log's relation to an external stream, so that the data is the deployment's own. Removes a partly imported
    /// snapshot, which is worse than no data. All partitions must be held.
    pub(crate) fn own_outside_data(&self, shared: &Replicated, txn: &mut Txn<'_>) {
        match self.outside.stream() {
            OutsideStream::None => {}
            OutsideStream::Partial => self.empty_for(shared, txn, OutsideStream::None),
            OutsideStream::Follows { .. } => {
                self.record_external_stream(shared, txn, Vec::new(), None, OutsideStream::None);
            }
        }
        shared.log.set_foreign(false);
    }

    /// Removes all data and functions, here and on those that follow the log. All partitions are held.
    pub(crate) fn empty_for(&self, shared: &Replicated, txn: &mut Txn<'_>, stream: OutsideStream) {
        shared.flush_all(txn);
        shared.loading.functions().set(Vec::new());
        let mut frames = Vec::new();
        // First: no node may take the emptied data for complete ones, or save them.
        OutsideStream::Partial.record(&mut frames);
        frame(&mut frames, &[b"FLUSHALL"]);
        frame(&mut frames, &[b"FUNCTION", b"FLUSH"]);
        self.record_external_stream(shared, txn, frames, None, stream);
        redoubt_engine::post_rechecks(txn);
    }

    /// Appends `frames` to the log, then a record of the log's new relation to the external stream. All partitions must be
    /// held.
    fn record_external_stream(
        &self,
        shared: &Replicated,
        txn: &mut Txn<'_>,
        mut frames: Vec<u8>,
        db: Option<usize>,
        stream: OutsideStream,
    ) {
        stream.record(&mut frames);
        let end = shared.log.append_frames(&frames, db);
        txn.set_log_offset(end);
        self.note_outside(stream);
    }

    /// Appends a record which says that the log continues with this external stream, from `offset` on and at database `db`.
    /// All partitions must be held, and nobody else may append.
    pub(crate) fn begin_outside_stream(
        &self,
        shared: &Replicated,
        txn: &mut Txn<'_>,
        (id, offset): (ReplId, u64),
        db: usize,
    ) {
        let mut frames = Vec::new();
        frame(&mut frames, &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
        let mut stream = OutsideStream::Follows { id, offset, log: 0 };
        let mut length = Vec::new();
        stream.record(&mut length);
        if let OutsideStream::Follows { log, .. } = &mut stream {
            *log = shared.log.end() + (frames.len() + length.len()) as u64;
        }
        self.record_external_stream(shared, txn, frames, Some(db), stream);
        debug_assert_eq!(self.outside.stream().at(shared.log.end()), Some((id, offset)));
    }

    /// Forgets the position in the external primary's stream, which forces a full resync. Used when the data has diverged.
    pub(crate) fn distrust_outside(&self, shared: &Replicated) {
        shared.while_all_held(|txn| {
            let (end, db) = shared.log.place();
            self.begin_outside_stream(
                shared,
                txn,
                (crate::new_id(), self.outside_offset(end)),
                db.unwrap_or(0),
            );
        });
        if shared.aof.is_on() {
            // The command would fail again at each start.
            shared.aof.schedule_rewrite_at_once();
        }
    }

    /// Returns the external primary's replication offset that corresponds to log offset `end`.
    pub(crate) fn outside_offset(&self, end: u64) -> u64 {
        self.outside.stream().at(end).map_or(0, |(_, offset)| offset)
    }

    /// Returns the name of the file with the writes that this standby had and its source may have lost, until an operator removes it.
    pub fn kept_standby_file(&self) -> Option<String> {
        self.outside.kept_file.lock().clone()
    }

    /// Returns the address of the external primary, if any, for INFO.
    pub fn shown_outside(&self) -> Option<String> {
        self.outside.wanted.lock().as_ref().map(Source::shown)
    }
}

/// Returns the address of the server outside of the deployment that this primary is to replicate from.
pub(crate) fn find_source(
    shared: &Replicated,
    remote: &Remote,
    source: &Source,
) -> Result<(String, u16), SessionError> {
    // A source may allow its replicas nothing but replication.
    let found = shared.peers.followed().find(remote, source);
    shared.replication.outside.source.lock()[0] = found.as_ref().ok().map(|node| node.info.clone());
    let found = found.map(|node| node.address);
    let (host, port) = found.or_else(|_| remote.find(shared.values().replication.repl_timeout))?;
    if shared.replication.leads_back(remote, &host, port) {
        return Err(SessionError::Other(
            "this is a node of the deployment that is to follow it, or follows one".into(),
        ));
    }
    Ok((host, port))
}
