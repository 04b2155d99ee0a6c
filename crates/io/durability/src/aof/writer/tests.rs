//! The writer without its thread. Each test takes the steps of that thread itself, so it decides their order.

use super::*;
use crate::ReplicationMetadata;
use redoubt_config::Config;
use redoubt_engine::core::Core;
use redoubt_engine::log::Consumer;
use redoubt_persistence::disk::faults::{Disk, Operation};
use redoubt_replication::ReplId;
use std::io::ErrorKind;

const COMMAND: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";

struct SingleServer;

impl ReplicationMetadata for SingleServer {
    fn is_whole(&self, _: &Core) -> bool {
        true
    }
    fn describe_saved(&self, _: &Core, _: u64) -> Vec<(String, String)> {
        Vec::new()
    }
    fn describe_base(&self, _: &Core, _: u64) -> Vec<(String, String)> {
        Vec::new()
    }
    fn stream_for_files(&self) -> Option<ReplId> {
        None
    }
    fn synced(&self) {}
}

/// Returns a writer with `appendfsync everysec` and nothing to do.
fn idle_writer(disk: &Disk) -> AofWriter {
    let core = Arc::new(Core::new(Config::new(), channel().0, 1, None));
    let shared = Storage::new(core, Arc::new(SingleServer));
    let mut directory = Directory::open(disk.root(), "appendonly.aof", "appendonlydir").unwrap();
    let (file, size, _) = directory.open_last().unwrap();
    let (queue, hold) = (Arc::new(AofQueue::new(&shared.memory.buffers)), Arc::new(shared.log.local_hold()));
    let writer =
        AofWriter::new(&shared, &queue, &Arc::new(Mutex::new(directory)), &hold, file, size).unwrap();
    set_policy(&writer, Policy::Everysec);
    assert_eq!(writer.due(), None, "the thread sleeps until it is woken");
    writer
}

fn set_policy(writer: &AofWriter, policy: Policy) {
    writer.shared.aof.policy.store(policy as u8, Relaxed);
}

/// True if the writer's thread would get up for a round, had it gone to sleep without a deadline.
fn is_woken(writer: &AofWriter) -> bool {
    let deadline = Instant::now() + Duration::from_secs(10);
    writer.queue.wait(Some(deadline));
    Instant::now() < deadline
}

/// Writes a command, and starts a sync beside the writer that fails.
fn start_failing_sync(writer: &mut AofWriter, disk: &Disk) {
    writer.queue.append(0, COMMAND);
    assert!(writer.write_through());
    writer.directory.lock().settle().unwrap();
    disk.fail(Operation::Sync, ErrorKind::Other, 1);
    writer.start_sync().unwrap();
    // The sync has ended when the test goes on, and its result has yet to be collected.
    let running = writer.running.as_mut().unwrap();
    let (done, outcome) = channel();
    done.send(running.outcome.recv().unwrap()).unwrap();
    running.outcome = outcome;
}

#[test]
fn the_thread_retries_a_write_in_which_a_worker_has_failed() {
    let disk = Disk::new(1);
    let mut writer = idle_writer(&disk);
    disk.limit(Some(0));
    writer.queue.append(0, COMMAND);
    assert!(!writer.write_through() && writer.shared.refusal.append_fails());
    writer.queue.hurry();
    disk.limit(None);
    assert!(is_woken(&writer), "writes stay refused");
    assert!(writer.write_queued() && !writer.shared.refusal.append_fails());
}

#[test]
fn the_thread_syncs_what_a_worker_has_written() {
    let mut writer = idle_writer(&Disk::new(1));
    writer.queue.append(0, COMMAND);
    assert!(writer.write_through());
    assert!(is_woken(&writer), "the write is never synced");
    assert!(writer.write_queued() && writer.due().is_some());
}

#[test]
fn a_sync_that_fails_after_a_change_of_the_policy_is_noticed() {
    for policy in [Policy::No, Policy::Always] {
        let disk = Disk::new(1);
        let mut writer = idle_writer(&disk);
        start_failing_sync(&mut writer, &disk);
        set_policy(&writer, policy);
        writer.write_queued();
        assert!(writer.shared.refusal.append_fails(), "{policy:?}");
        assert_eq!(writer.shared.aof.figures.synced_offset(0), 0, "{policy:?}");
    }
}

#[test]
fn a_sync_that_fails_just_before_the_next_file_begins_is_noticed() {
    let disk = Disk::new(1);
    let mut writer = idle_writer(&disk);
    start_failing_sync(&mut writer, &disk);
    writer.rotate(&RotationTicket::default());
    writer.write_queued();
    assert_eq!(writer.shared.aof.figures.synced_offset(0), 0, "the write counts as safe");
}

#[test]
fn a_failed_sync_of_the_thread_itself_is_not_undone_by_the_next() {
    let syncs: [fn(&mut AofWriter); 2] =
        [|writer| writer.rotate(&RotationTicket::default()), |writer| set_policy(writer, Policy::Always)];
    for (case, cause_sync) in syncs.into_iter().enumerate() {
        let disk = Disk::new(1);
        let mut writer = idle_writer(&disk);
        writer.queue.append(0, COMMAND);
        assert!(writer.write_through());
        disk.fail(Operation::Sync, ErrorKind::Other, 1);
        cause_sync(&mut writer);
        writer.write_queued();
        assert!(!writer.sync_queued(), "case {case}: the write counts as safe");
        assert!(writer.shared.aof.is_rewrite_scheduled(), "case {case}");
    }
}
