//! Takes backups, and compares them with the model after a restore. By then some of their keys and fields have expired.

use super::oracle::compare_backup;
use super::stage::{Backup, PATIENCE, Stage};
use super::tools::{Tool, start_other_server, url};
use super::writer::Ledger;
use anyhow::Result;
use redoubt_tests::data::TestDir;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// Seconds that the reader of a slow backup takes for all data.
const SLOW_SECONDS: u64 = 8;

/// The way in which a backup is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupPace {
    /// Into a file, so that the command can go on with another node.
    Quick,
    /// Into a pipe that is read slowly. It may fail, since bytes that have been read cannot be taken back.
    Slow,
}

impl BackupPace {
    /// Both ways.
    pub const ALL: [BackupPace; 2] = [BackupPace::Quick, BackupPace::Slow];

    /// Returns its word in the name of a scene.
    pub fn name(self) -> &'static str {
        ["quick-backup", "slow-backup"][self as usize]
    }
}

fn counters(stage: &Stage, counter: fn(&Ledger) -> &AtomicU64) -> Vec<u64> {
    stage.load.ledgers.iter().map(|ledger| counter(ledger).load(SeqCst)).collect()
}

/// Starts a backup through a node's service port.
///
/// # Errors
/// When the command cannot be run.
pub fn begin(stage: &mut Stage, node: usize, pace: BackupPace, must_succeed: bool) -> Result<()> {
    let (folder, file) = (stage.machines.folder.clone(), format!("backup-{}.rdb", stage.backups.len()));
    let line = format!("backup --users --settings --from {}", url(stage.machines.service_address(node)));
    let bytes_per_second = stage.data_bytes(node).unwrap_or(0).max(1 << 20) / SLOW_SECONDS;
    let acknowledged_before = counters(stage, |ledger| &ledger.acknowledged);
    let tool = match pace {
        BackupPace::Quick => Tool::start(&folder, &format!("{line} {file}"))?,
        BackupPace::Slow => Tool::start_into(&folder, &format!("{line} -"), &file, bytes_per_second)?,
    };
    let must_succeed = must_succeed && pace == BackupPace::Quick;
    stage.backups.push(Backup { tool, file, must_succeed, acknowledged_before, sent_after: None });
    Ok(())
}

/// Waits for the running backups, and keeps those for `restore_all` that have succeeded.
pub fn finish(stage: &mut Stage) {
    for mut backup in std::mem::take(&mut stage.backups) {
        match stage.within(PATIENCE, |_| backup.tool.outcome()) {
            Some(true) => {
                backup.sent_after.get_or_insert_with(|| counters(stage, |ledger| &ledger.sent));
                stage.backups.push(backup);
            }
            Some(false) if !backup.must_succeed => {
                println!(
                    "    a backup has failed, as it may: {}",
                    backup.tool.output().lines().last().unwrap_or_default()
                );
            }
            _ => stage.seen.failed_backups.push(format!("backup has failed: {}", backup.tool.output())),
        }
    }
}

/// Restores each backup into a single server, and compares all its data.
///
/// # Errors
/// When that server does not answer.
pub fn restore_all(stage: &mut Stage) -> Result<()> {
    finish(stage);
    for backup in std::mem::take(&mut stage.backups) {
        let (folder, log) = (TestDir::empty(), stage.machines.folder.join("restored.log"));
        let (mut server, mut link) = start_other_server(&folder.0, &log, &[]);
        stage.start_tool(&format!("restore --to {} {}", url(server.address()), backup.file))?;
        if let (false, output) = stage.await_tool("restore") {
            stage.seen.differences.push(format!("the backup cannot be restored: {output}"));
            // The file itself must still have the data.
            server.kill();
            std::fs::copy(stage.machines.folder.join(&backup.file), folder.0.join("dump.rdb"))?;
            (server, link) = start_other_server(&folder.0, &log, &[]);
        }
        let sent_after = backup.sent_after.expect("the backup has ended");
        for (at, ledger) in stage.load.ledgers.iter().enumerate() {
            let allowed = backup.acknowledged_before[at]..=sent_after[at];
            compare_backup(&mut link, &ledger.series, allowed, &mut stage.seen)?;
        }
        server.kill();
    }
    Ok(())
}
