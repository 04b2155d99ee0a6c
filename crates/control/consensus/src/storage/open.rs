//! Opens the Raft file and keeps the node's persistent identity.

use super::super::codec::{self, CodecError, RecordKind};
use super::super::types::{Facts, LogId, MemberAddress, RaftLogEntry, RaftSnapshot, SnapshotMeta};
use super::backup::{self, RaftRecords};
use super::disk::{self, DiskThread, DiskWriter, Write};
use super::file::{DiskSpace, RetryingBackend, io_error};
use super::log::{self, LogStore};
use super::machine::StateMachine;
use super::meter::DiskMeter;
use super::state::{Applied, ErasedState, PublishedState};
use super::tables::{LOG, META};
use openraft::StoredMembership;
use openraft::entry::{EntryPayload, RaftEntry};
use redb::{Database, Durability, ReadTransaction, ReadableDatabase, ReadableTable};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedReceiver;

/// The file in the data directory.
const FILE: &str = "raft.redb";
const DAMAGED: &str = "raft.redb.damaged";
const FORGOTTEN: &str = "raft.redb.forgotten";

/// The note of the identity that has the private half of the node's key.
pub(crate) const PRIVATE_KEY: &str = "private key";

/// The note of a node that runs from an older copy of its file, until it has caught up.
pub(crate) const OUTDATED: &str = "outdated";

/// The note with the digest of the `ha-fork` that has been applied.
pub(crate) const FORK: &str = "fork";
/// Number of incarnations beyond the present one that the file covers, so that a new one rarely waits for the disk.
pub(crate) const RESERVED_LIVES: u64 = 16;

/// Size of redb's cache; the log is in memory anyway.
const CACHE_BYTES: usize = 4 << 20;

/// A node's persistent identity: id, incarnation, deployment and notes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeIdentity {
    /// The node's id, for as long as it has this file.
    pub(crate) node: u64,
    /// No process of this node has used a later incarnation.
    pub(crate) incarnation: u64,
    /// The deployment it belongs to, once it does.
    pub(crate) cluster: Option<u128>,
    /// Small values that callers persist, by name.
    pub(crate) notes: BTreeMap<String, Vec<u8>>,
}

/// Holds the node's identity and persists changes to it.
#[derive(Debug)]
pub(crate) struct IdentityStore {
    identity: tokio::sync::Mutex<NodeIdentity>,
    disk: DiskWriter,
}

impl IdentityStore {
    /// Returns a copy of the current identity.
    pub(crate) async fn now(&self) -> NodeIdentity {
        self.identity.lock().await.clone()
    }

    /// Waits until all earlier writes to the file are on the disk, also the lazy ones.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.disk.write(Write::Put(Vec::new())).await
    }

    /// Changes the identity. On return the change is on the disk.
    pub(crate) async fn change(&self, change: impl FnOnce(&mut NodeIdentity)) -> io::Result<NodeIdentity> {
        let mut identity = self.identity.lock().await;
        let mut new = identity.clone();
        change(&mut new);
        if new == *identity {
            return Ok(new);
        }
        let bytes = codec::encode(RecordKind::Identity, &new)?;
        self.disk.write(Write::Put(vec![(disk::IDENTITY, bytes)])).await?;
        *identity = new.clone();
        Ok(new)
    }
}

/// An open Raft file, and the channel of its applied entries.
#[derive(Debug)]
pub(crate) struct RaftStore<F: Facts> {
    pub(crate) parts: StorageParts,
    /// Everything the machine applies, from its snapshot on.
    pub(crate) applied: UnboundedReceiver<Applied<F>>,
}

/// The components backed by an open Raft file: log, state machine and identity.
#[derive(Debug)]
pub(crate) struct StorageParts {
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    /// As it is from this start on.
    pub(crate) identity: NodeIdentity,
    pub(crate) identities: Arc<IdentityStore>,
    pub(crate) meter: Arc<DiskMeter>,
    /// Closes the file.
    pub(crate) disk: DiskThread,
}

impl<F: Facts> RaftStore<F> {
    /// Opens the file in this directory, or makes one, for a node with a new id. The incarnation is a new one, and is on
    /// the disk.
    ///
    /// # Errors
    /// When the directory cannot be used, the file is locked by another process, or is damaged beyond repair. The text names the file.
    pub(crate) fn open(directory: &Path, new_id: impl FnOnce() -> u64) -> io::Result<RaftStore<F>> {
        let path = directory.join(FILE);
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        if !path.exists() {
            create(
                directory,
                &NodeIdentity { node: new_id(), ..NodeIdentity::default() },
                RaftRecords::default(),
            )
            .map_err(named)?;
        }
        make_private(directory);
        let space = Arc::default();
        let database = match open_checked(&path, &space) {
            Err(error) if is_damage(&error) && deployment_of_backup(directory).is_some() => {
                std::fs::rename(&path, directory.join(DAMAGED)).map_err(named)?;
                restore_backup(directory, &format!("{FILE} is damaged ({error}), and is kept as {DAMAGED}"))?;
                open_checked(&path, &space)
            }
            opened => opened,
        };
        let (facts, applied) = PublishedState::new();
        let parts =
            database.and_then(|database| open_with(Box::new(facts), database, space, Some(directory.into())));
        Ok(RaftStore { parts: parts.map_err(named)?, applied })
    }

    /// A new node's storage on any disk.
    pub(crate) fn create_on(disk: impl redb::StorageBackend, node: u64) -> io::Result<RaftStore<F>> {
        let database = Database::builder().create_with_backend(disk).map_err(io_error)?;
        put_identity(&database, &NodeIdentity { node, ..NodeIdentity::default() })?;
        open_on(database, Arc::default())
    }
}

/// Takes the access of others from the files that have the node's key and passwords. Earlier versions left it to the umask.
fn make_private(directory: &Path) {
    for path in [FILE, DAMAGED, FORGOTTEN, backup::FILE].map(|name| directory.join(name)) {
        let is_shared = path.metadata().is_ok_and(|file| file.permissions().mode() & 0o077 != 0);
        if is_shared && let Err(error) = std::fs::set_permissions(&path, Permissions::from_mode(0o600)) {
            tracing::warn!("{} has secrets, and its mode cannot be set to 600: {error}", path.display());
        }
    }
}

/// Opens the file and verifies all its pages. redb trusts a file that was closed, and may panic on a damaged page.
fn open_checked(path: &Path, space: &Arc<DiskSpace>) -> io::Result<Database> {
    let file = RetryingBackend::open(path, space)?;
    let check = redoubt_threads::spawn("raft-check", || {
        let mut database =
            Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(file).map_err(io_error)?;
        database.check_integrity().map_err(io_error)?;
        load(&database).map(|_| database)
    });
    check?.join().unwrap_or_else(|_| Err(damaged("a page cannot be read")))
}

/// False for errors that say nothing about the contents, such as a lock, a permission or a full disk.
fn is_damage(error: &io::Error) -> bool {
    error.raw_os_error().map_or(error.kind() != io::ErrorKind::ResourceBusy, |code| {
        code == rustix::io::Errno::IO.raw_os_error()
    })
}

/// Returns the backup, if the other voters in it are a majority that can bring this node up to date.
fn usable_backup(directory: &Path) -> Option<(NodeIdentity, RaftRecords)> {
    let records = RaftRecords::read(directory)?;
    let identity: NodeIdentity = records.get(disk::IDENTITY, RecordKind::Identity)?;
    let logged = records
        .log
        .values()
        .rev()
        .find_map(|bytes| codec::decode::<RaftLogEntry>(RecordKind::Entry, bytes).ok()?.get_membership());
    let snapshot: Option<SnapshotMeta> = records.get(disk::SNAPSHOT_META, RecordKind::SnapshotMeta);
    let voters = Vec::from_iter(
        logged.or(snapshot.map(|meta| meta.last_membership.membership().clone()))?.voter_ids(),
    );
    (voters.len() > 2 || !voters.contains(&identity.node)).then_some((identity, records))
}

/// Returns the deployment to which `restore_backup` would bring this node back.
pub fn deployment_of_backup(directory: &Path) -> Option<u128> {
    usable_backup(directory)?.0.cluster
}

/// Replaces the Raft file by its backup. The node then has no vote until the others have brought it up to date.
///
/// # Errors
/// When there is no usable backup, or the directory cannot be written.
pub fn restore_backup(directory: &Path, why: &str) -> io::Result<()> {
    let (mut identity, records) = usable_backup(directory).ok_or_else(|| damaged("there is no backup"))?;
    tracing::warn!("{why}. This node returns to its deployment from raft.backup");
    identity.notes.insert(OUTDATED.into(), Vec::new());
    create(directory, &identity, records)
}

/// True if the folder has the record of a node, or one that was set aside.
pub fn has_record(directory: &Path) -> bool {
    [FILE, FORGOTTEN].iter().any(|name| directory.join(name).exists())
}

/// Moves aside the Raft file of a permanently removed node. The next start in this directory creates a new node.
///
/// # Errors
/// When the directory cannot be written.
pub fn discard(directory: &Path) -> io::Result<()> {
    backup::remove(directory)?;
    std::fs::rename(directory.join(FILE), directory.join(FORGOTTEN))?;
    redoubt_fsync::sync_folder(directory)
}

/// The node leaves its group to join another, under the id that it has. It remembers nothing but these notes. If the new deployment's
/// id is known, the node accepts no other from now on.
///
/// # Errors
/// When the directory cannot be read or written.
pub fn leave(
    directory: &Path,
    cluster: Option<u128>,
    mut notes: BTreeMap<String, Vec<u8>>,
) -> io::Result<()> {
    let database = Database::open(directory.join(FILE)).map_err(io_error)?;
    let transaction = database.begin_read().map_err(io_error)?;
    let identity: Option<NodeIdentity> = meta(&transaction, disk::IDENTITY, RecordKind::Identity)?;
    let NodeIdentity { node, incarnation, notes: mut former, .. } =
        identity.ok_or_else(|| damaged("there is no identity"))?;
    notes.extend(former.remove_entry(FORK));
    drop((transaction, database));
    backup::remove(directory)?;
    create(directory, &NodeIdentity { node, incarnation, cluster, notes }, RaftRecords::default())
}

/// Restarts the group with this node alone, under a new deployment id. All state that the node knows becomes committed,
/// whether or not a quorum had accepted it.
///
/// # Errors
/// When the directory cannot be read or written, or the node was never in a group.
pub fn refound<F: Facts>(directory: &Path, cluster: u128, change: impl FnOnce(&mut F)) -> io::Result<()> {
    let database = Database::open(directory.join(FILE)).map_err(io_error)?;
    let (log, snapshot, mut identity) = load(&database)?;
    drop(database);
    identity.notes.remove(OUTDATED);
    let (mut facts, mut last): (F, Option<LogId>) = match snapshot {
        Some(snapshot) => (F::from_snapshot(&snapshot.snapshot)?, snapshot.meta.last_log_id),
        None => (F::default(), None),
    };
    let covered = last;
    for entry in log.entries.into_values().filter(|entry| Some(entry.log_id()) > covered) {
        if let EntryPayload::Normal(proposal) = &entry.payload {
            facts.apply(&F::decode_entry(&proposal.0)?);
        }
        last = Some(entry.log_id());
    }
    let last = last.ok_or_else(|| damaged("the node was never in a group"))?;
    change(&mut facts);
    let addresses = BTreeMap::from([(identity.node, MemberAddress::default())]);
    let voters = openraft::Membership::new(vec![[identity.node].into()], addresses);
    let voters = voters.map_err(|error| damaged(&error.to_string()))?;
    let meta =
        SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), voters) };
    let mut records = vec![
        (disk::PURGED, codec::encode(RecordKind::LogId, &last)?),
        (disk::SNAPSHOT_META, codec::encode(RecordKind::SnapshotMeta, &meta)?),
        (disk::SNAPSHOT, facts.to_snapshot()?),
    ];
    if let Some(vote) = log.vote {
        records.push((disk::VOTE, codec::encode(RecordKind::Vote, &vote)?));
    }
    backup::remove(directory)?;
    let meta = records.into_iter().map(|(name, bytes)| (name.into(), bytes)).collect();
    create(
        directory,
        &NodeIdentity { cluster: Some(cluster), ..identity },
        RaftRecords { meta, ..RaftRecords::default() },
    )
}

/// Creates the Raft file atomically, by writing it under another name first.
fn create(directory: &Path, identity: &NodeIdentity, mut records: RaftRecords) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let (path, new): (PathBuf, PathBuf) = (directory.join(FILE), directory.join("raft.redb.new"));
    match std::fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    let database = Database::builder().create(&new).map_err(io_error)?;
    // The node may have had another file, whose count the other nodes remember.
    let writes = u64::try_from(redoubt_clock::unix_ms()).unwrap_or(0) * 1000;
    records.meta.insert(disk::WRITES.into(), writes.to_le_bytes().into());
    put(&database, identity, &records)?;
    drop(database);
    File::open(&new)?.sync_all()?;
    std::fs::rename(&new, &path)?;
    redoubt_fsync::sync_folder(directory)
}

pub(super) fn put_identity(database: &Database, identity: &NodeIdentity) -> io::Result<()> {
    put(database, identity, &RaftRecords::default())
}

/// Writes the identity and these records in one transaction.
fn put(database: &Database, identity: &NodeIdentity, records: &RaftRecords) -> io::Result<()> {
    let bytes = codec::encode(RecordKind::Identity, identity)?;
    let mut transaction = database.begin_write().map_err(io_error)?;
    transaction.set_durability(Durability::Immediate).map_err(io_error)?;
    let mut log = transaction.open_table(LOG).map_err(io_error)?;
    for (index, bytes) in &records.log {
        log.insert(index, bytes.as_slice()).map_err(io_error)?;
    }
    let mut meta = transaction.open_table(META).map_err(io_error)?;
    for (name, bytes) in &records.meta {
        meta.insert(name.as_str(), bytes.as_slice()).map_err(io_error)?;
    }
    meta.insert(disk::IDENTITY, bytes.as_slice()).map_err(io_error)?;
    drop((log, meta));
    transaction.commit().map_err(io_error)
}

/// Opens a node's storage on a database that has an identity.
pub(crate) fn open_on<F: Facts>(database: Database, space: Arc<DiskSpace>) -> io::Result<RaftStore<F>> {
    let (facts, applied) = PublishedState::new();
    Ok(RaftStore { parts: open_with(Box::new(facts), database, space, None)?, applied })
}

fn open_with(
    facts: Box<dyn ErasedState>,
    database: Database,
    space: Arc<DiskSpace>,
    directory: Option<PathBuf>,
) -> io::Result<StorageParts> {
    let (state, snapshot, mut identity) = load(&database)?;
    identity.incarnation = next_life(identity.incarnation);
    if let Entry::Vacant(note) = identity.notes.entry(PRIVATE_KEY.into()) {
        getrandom::fill(note.insert(vec![0; 32])).map_err(io::Error::other)?;
    }
    let stored = NodeIdentity { incarnation: identity.incarnation + RESERVED_LIVES, ..identity.clone() };
    let writes = value(&database.begin_read().map_err(io_error)?, disk::WRITES)?;
    let writes = writes.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_le_bytes);
    let began = Instant::now();
    put_identity(&database, &stored)?;
    let meter = Arc::new(DiskMeter::new(writes, began.elapsed()));
    let (disk, end) = DiskWriter::start(database, space, Arc::clone(&meter), directory)?;
    let machine = StateMachine::new(facts, (snapshot, state.committed), disk.clone())?;
    let log = LogStore::new(state, disk.clone());
    let identities = Arc::new(IdentityStore { identity: tokio::sync::Mutex::new(stored), disk });
    Ok(StorageParts { log, machine, identity, identities, meter, disk: end })
}

/// Returns the incarnation for a starting process. It also exceeds those that copies of this file have used, so a node
/// restored from a backup is not mistaken for a later process that others rely on.
fn next_life(last: u64) -> u64 {
    let now = || u64::try_from(redoubt_clock::unix_ms()).unwrap_or(0);
    // After a quick restart the reserved incarnations are still ahead of the clock.
    std::thread::sleep(Duration::from_millis((last + 1).saturating_sub(now()).min(RESERVED_LIVES + 1)));
    now().max(last + 1)
}

fn load(database: &Database) -> io::Result<(log::LogCache, Option<RaftSnapshot>, NodeIdentity)> {
    let transaction = database.begin_read().map_err(io_error)?;
    let identity: Option<NodeIdentity> = meta(&transaction, disk::IDENTITY, RecordKind::Identity)?;
    let identity = identity.ok_or_else(|| damaged("there is no identity"))?;
    let purged: Option<LogId> = meta(&transaction, disk::PURGED, RecordKind::LogId)?;
    let committed: Option<Option<LogId>> = meta(&transaction, disk::COMMITTED, RecordKind::LogId)?;
    let vote = meta(&transaction, disk::VOTE, RecordKind::Vote)?;
    let mut entries = BTreeMap::new();
    let table = transaction.open_table(LOG).map_err(io_error)?;
    for row in table.iter().map_err(io_error)? {
        let (index, bytes) = row.map_err(io_error)?;
        let entry: RaftLogEntry = codec::decode(RecordKind::Entry, bytes.value())
            .map_err(|error| damaged(&format!("entry {}: {error}", index.value())))?;
        entries.insert(index.value(), entry);
    }
    check(&entries, purged)?;
    let last = entries.last_key_value().map(|(_, entry)| entry.log_id()).or(purged);
    // Written lazily, so it may be older than the log, and after a truncation never newer.
    let committed = committed.flatten().filter(|committed| last >= Some(*committed));
    let snapshot_meta: Option<SnapshotMeta> =
        meta(&transaction, disk::SNAPSHOT_META, RecordKind::SnapshotMeta)?;
    let snapshot = match snapshot_meta {
        None => None,
        Some(meta) => {
            let bytes = value(&transaction, disk::SNAPSHOT)?;
            let bytes = bytes.ok_or_else(|| damaged("the snapshot is missing"))?;
            Some(RaftSnapshot { meta, snapshot: Arc::new(bytes) })
        }
    };
    Ok((log::LogCache { entries, purged, vote, committed }, snapshot, identity))
}

/// Checks that the entries are contiguous, starting after the last purged one.
fn check(entries: &BTreeMap<u64, RaftLogEntry>, purged: Option<LogId>) -> io::Result<()> {
    let mut expected = purged.map(|id| id.index + 1);
    for (&index, entry) in entries {
        if entry.log_id.index != index || expected.is_some_and(|expected| expected != index) {
            return Err(damaged(&format!("entry {index} is not where it should be")));
        }
        expected = Some(index + 1);
    }
    Ok(())
}

fn value(transaction: &ReadTransaction, name: &str) -> io::Result<Option<Vec<u8>>> {
    let table = transaction.open_table(META).map_err(io_error)?;
    Ok(table.get(name).map_err(io_error)?.map(|bytes| bytes.value().to_vec()))
}

fn meta<T: DeserializeOwned>(
    transaction: &ReadTransaction,
    name: &str,
    kind: RecordKind,
) -> io::Result<Option<T>> {
    let bytes = value(transaction, name)?;
    let decoded: Option<Result<T, CodecError>> = bytes.map(|bytes| codec::decode(kind, &bytes));
    decoded.transpose().map_err(|error| damaged(&format!("{name}: {error}")))
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the Raft log is damaged: {what}"))
}
