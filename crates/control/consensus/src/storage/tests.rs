//! Storage: openraft's own suite, restarts, kills, damage, disks that fail.

use super::super::fixtures::{EIO, FailingDisk, Sum};
use super::super::scratch::ScratchDir;
use super::super::types::{LogId, Proposal, RaftLogEntry, Types, Vote};
use super::log::LogStore;
use super::open::open_on;
use super::*;
use openraft::RaftLogReader;
use openraft::StorageError;
use openraft::entry::{EntryPayload, RaftEntry};
use openraft::storage::{
    IOFlushed, RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder, RaftStateMachine,
};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::vote::RaftLeaderId;
use redb::Database;
use redb::backends::InMemoryBackend;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

struct FreshStoreBuilder;

impl StoreBuilder<Types, LogStore, StateMachine> for FreshStoreBuilder {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<Types>> {
        let store = RaftStore::<Sum>::create_on(InMemoryBackend::new(), 1).unwrap();
        Ok(((), store.parts.log, store.parts.machine))
    }
}

#[test]
fn openrafts_own_suite_passes() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(Suite::test_all(FreshStoreBuilder)).unwrap();
}

fn id(term: u64, index: u64) -> LogId {
    let leader = <Types as openraft::RaftTypeConfig>::LeaderId::new(term, 7).to_committed();
    LogId::new(leader, index)
}

fn entry(term: u64, index: u64) -> RaftLogEntry {
    RaftLogEntry::new(id(term, index), EntryPayload::Normal(Proposal::new(&index).unwrap()))
}

fn open(path: &Path) -> RaftStore<Sum> {
    RaftStore::open(path, || 5).unwrap()
}

/// Ends the store as a process that ends: everything queued is written.
async fn close(store: RaftStore<Sum>) {
    store.parts.disk.stop().await;
}

fn stream(
    entries: Vec<RaftLogEntry>,
) -> impl futures_util::Stream<Item = io::Result<(RaftLogEntry, Option<Responder>)>> + Unpin {
    futures_util::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))
}

type Responder = openraft::storage::ApplyResponder<Types>;

#[tokio::test]
async fn everything_is_there_after_a_start() {
    let scratch = ScratchDir::new("raft-restart");
    let mut store = open(scratch.path());
    assert_eq!(store.parts.identity.node, 5);
    assert!(!store.parts.log.is_initialised());
    let vote = Vote::new(3, 7);
    store.parts.log.save_vote(&vote).await.unwrap();
    store.parts.log.blocking_append((0..10).map(|index| entry(2, index))).await.unwrap();
    store.parts.log.truncate_after(Some(id(2, 7))).await.unwrap();
    store.parts.log.blocking_append([entry(3, 8)]).await.unwrap();
    store.parts.machine.apply(stream((0..=5).map(|index| entry(2, index)).collect())).await.unwrap();
    store.parts.machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    store.parts.log.purge(id(2, 3)).await.unwrap();
    store.parts.log.save_committed(Some(id(3, 8))).await.unwrap();
    store.parts.identities.change(|identity| identity.cluster = Some(99)).await.unwrap();
    close(store).await;

    let mut store = open(scratch.path());
    assert_eq!(store.parts.identity.node, 5);
    assert_eq!(store.parts.identity.cluster, Some(99));
    assert!(store.parts.log.is_initialised());
    assert_eq!(store.parts.log.read_vote().await.unwrap(), Some(vote));
    assert_eq!(store.parts.log.read_committed().await.unwrap(), Some(id(3, 8)));
    let state = store.parts.log.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(id(2, 3)), Some(id(3, 8))));
    let entries = store.parts.log.try_get_log_entries(..).await.unwrap();
    let expected: Vec<RaftLogEntry> = (4..8).map(|index| entry(2, index)).chain([entry(3, 8)]).collect();
    assert_eq!(entries, expected);
    assert_eq!(store.parts.machine.applied_state().await.unwrap().0, Some(id(2, 5)));
    assert_eq!(*store.applied.try_recv().unwrap().facts, Sum(15));
    close(store).await;
}

/// The leader's snapshot comes while one of this node's own is being made.
#[tokio::test]
async fn an_older_snapshot_does_not_take_the_place_of_a_newer() {
    let scratch = ScratchDir::new("raft-snapshots");
    let mut store = open(scratch.path());
    store.parts.log.blocking_append((0..10).map(|index| entry(2, index))).await.unwrap();
    store.parts.machine.apply(stream((0..=5).map(|index| entry(2, index)).collect())).await.unwrap();
    let mut older = store.parts.machine.get_snapshot_builder().await;
    store.parts.machine.apply(stream((6..10).map(|index| entry(2, index)).collect())).await.unwrap();
    let newer = store.parts.machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    store.parts.machine.install_snapshot(&newer.meta, newer.snapshot.clone()).await.unwrap();
    older.build_snapshot().await.unwrap();
    close(store).await;
    let mut store = open(scratch.path());
    let kept = store.parts.machine.get_current_snapshot().await.unwrap().expect("a snapshot");
    assert_eq!(kept.meta.last_log_id, Some(id(2, 9)));
}

/// A majority of the group is gone for good.
#[tokio::test]
async fn a_node_goes_on_alone_with_what_it_knows() {
    let scratch = ScratchDir::new("raft-refound");
    let mut store = open(scratch.path());
    store.parts.log.save_vote(&Vote::new(3, 7)).await.unwrap();
    store.parts.log.blocking_append((0..10).map(|index| entry(2, index))).await.unwrap();
    store.parts.machine.apply(stream((0..=5).map(|index| entry(2, index)).collect())).await.unwrap();
    store.parts.machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    close(store).await;
    refound(scratch.path(), 77, |facts: &mut Sum| facts.0 += 1000).unwrap();
    let mut store = open(scratch.path());
    assert_eq!((store.parts.identity.node, store.parts.identity.cluster), (5, Some(77)));
    assert!(store.parts.log.is_initialised());
    assert_eq!(*store.applied.try_recv().unwrap().facts, Sum(1045), "also what was not applied yet");
    let (applied, members) = store.parts.machine.applied_state().await.unwrap();
    assert_eq!((applied, members.voter_ids().collect::<Vec<_>>()), (Some(id(2, 9)), vec![5]));
    close(store).await;
}

/// A copy of the file that is put back is not taken for the process that ran after it was made.
#[tokio::test]
async fn no_life_has_the_number_of_another() {
    let scratch = ScratchDir::new("raft-lives");
    let (path, copy) = (scratch.path().join("raft.redb"), scratch.path().join("copy"));
    let mut lives = Vec::new();
    for round in 0..6 {
        if round == 2 {
            std::fs::copy(&path, &copy).unwrap();
        } else if round == 4 {
            std::fs::copy(&copy, &path).unwrap();
        }
        let store = open(scratch.path());
        lives.push(store.parts.identity.incarnation);
        close(store).await;
    }
    assert!(lives.windows(2).all(|pair| pair[0] < pair[1]), "{lives:?}");
}

#[tokio::test]
async fn a_killed_process_has_what_was_acknowledged() {
    let scratch = ScratchDir::new("raft-killed");
    let copy = scratch.path().join("copy");
    std::fs::create_dir(&copy).unwrap();
    let mut store = open(scratch.path());
    for index in 0..20 {
        store.parts.log.blocking_append([entry(1, index)]).await.unwrap();
        store.parts.log.save_vote(&Vote::new(index, 7)).await.unwrap();
        // What a kill leaves is the file as it is now, not closed.
        std::fs::copy(scratch.path().join("raft.redb"), copy.join("raft.redb")).unwrap();
        let mut found = open(&copy);
        let state = found.parts.log.get_log_state().await.unwrap();
        assert_eq!(state.last_log_id, Some(id(1, index)));
        assert_eq!(found.parts.log.read_vote().await.unwrap(), Some(Vote::new(index, 7)));
        close(found).await;
    }
    close(store).await;
}

#[tokio::test]
async fn a_second_process_is_refused_and_damage_is_named() {
    let scratch = ScratchDir::new("raft-damage");
    let store = open(scratch.path());
    let error = RaftStore::<Sum>::open(scratch.path(), || 5).unwrap_err().to_string();
    assert!(error.contains("raft.redb"), "{error}");
    close(store).await;
    let path = scratch.path().join("raft.redb");
    let database = Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(super::tables::LOG).unwrap().insert(3, b"nonsense".as_slice()).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let error = RaftStore::<Sum>::open(scratch.path(), || 5).unwrap_err().to_string();
    assert!(error.contains("entry 3") && error.contains("raft.redb"), "{error}");
    std::fs::write(&path, b"not a database").unwrap();
    assert!(RaftStore::<Sum>::open(scratch.path(), || 5).is_err());
}

const ENOSPC: i32 = 28;

/// A store in memory whose disk fails as soon as the flag is set.
fn failing() -> (RaftStore<Sum>, Arc<AtomicBool>) {
    let (disk, fails) = FailingDisk::new(EIO);
    (RaftStore::create_on(disk, 5).unwrap(), fails)
}

#[tokio::test]
async fn a_failing_disk_is_an_error_for_good() {
    let (mut store, fails) = failing();
    store.parts.log.blocking_append([entry(1, 0)]).await.unwrap();
    fails.store(true, Relaxed);
    assert!(store.parts.log.blocking_append([entry(1, 1)]).await.is_err());
    // Nothing is acknowledged from here on, even if the disk seems to work again: what it holds is not known.
    fails.store(false, Relaxed);
    assert!(store.parts.log.save_vote(&Vote::new(9, 7)).await.is_err());
    assert!(store.parts.log.append([entry(1, 2)], IOFlushed::noop()).await.is_ok(), "the callback tells");
    assert!(store.parts.log.truncate_after(Some(id(1, 0))).await.is_err());
    assert!(store.parts.machine.get_snapshot_builder().await.build_snapshot().await.is_err());
    close(store).await;
}

/// Writes wait for a full disk without loss, but a stopping node does not wait.
#[tokio::test]
async fn a_full_disk_is_waited_for() {
    let ((full, fails), space) = (FailingDisk::new(ENOSPC), Arc::<file::DiskSpace>::default());
    let full = file::RetryingBackend::on(full, &space);
    let database = Database::builder().create_with_backend(full).unwrap();
    open::put_identity(&database, &NodeIdentity { node: 5, ..NodeIdentity::default() }).unwrap();
    let mut store: RaftStore<Sum> = open_on(database, Arc::clone(&space)).unwrap();
    store.parts.log.blocking_append([entry(1, 0)]).await.unwrap();
    assert!(!space.is_lacking());
    fails.store(true, Relaxed);
    let mut log = store.parts.log.clone();
    let waiting = tokio::spawn(async move { log.save_vote(&Vote::new(9, 7)).await });
    while !store.parts.disk.lacks_space() {
        tokio::task::yield_now().await;
    }
    assert!(!waiting.is_finished());
    fails.store(false, Relaxed);
    waiting.await.unwrap().unwrap();
    assert!(!store.parts.disk.lacks_space());
    store.parts.log.blocking_append([entry(1, 1)]).await.unwrap();
    fails.store(true, Relaxed);
    let mut log = store.parts.log.clone();
    let waiting = tokio::spawn(async move { log.save_vote(&Vote::new(10, 7)).await });
    while !store.parts.disk.lacks_space() {
        tokio::task::yield_now().await;
    }
    close(store).await;
    assert!(waiting.await.unwrap().is_err());
}

/// The file has its space before it is used, whatever length the database gives it.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_file_has_its_space_in_advance() {
    use std::os::unix::fs::MetadataExt;
    let scratch = ScratchDir::new("raft-space");
    let mut store = open(scratch.path());
    store.parts.log.blocking_append((0..100).map(|index| entry(1, index))).await.unwrap();
    let file = std::fs::metadata(scratch.path().join("raft.redb")).unwrap();
    assert!(file.blocks() * 512 >= 2 << 20, "{} of {}", file.blocks() * 512, file.len());
    close(store).await;
}

#[tokio::test]
async fn an_unreadable_entry_stops_the_machine() {
    let scratch = ScratchDir::new("raft-unreadable");
    let mut store = open(scratch.path());
    let odd = RaftLogEntry::new(id(1, 1), EntryPayload::Normal(Proposal::new(&"text").unwrap()));
    let error = store.parts.machine.apply(stream(vec![entry(1, 0), odd])).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    close(store).await;
}
