//! Takes backups, and compares them with the model after a restore.

use super::oracle::compare_backup;
use super::stage::{Backup, Stage};
use super::tools::{start_other_server, url};
use super::writer::Ledger;
use anyhow::Result;
use redoubt_tests::data::TestDir;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The name of the file in the machines' folder.
const FILE: &str = "backup.rdb";

fn counters(stage: &Stage, counter: fn(&Ledger) -> &AtomicU64) -> Vec<u64> {
    stage.load.ledgers.iter().map(|ledger| counter(ledger).load(SeqCst)).collect()
}

/// Starts a backup through a node's service port.
///
/// # Errors
/// When the command cannot be run.
pub fn begin(stage: &mut Stage, node: usize) -> Result<()> {
    let acknowledged_before = counters(stage, |ledger| &ledger.acknowledged);
    stage.backups.push(Backup { acknowledged_before, sent_after: Vec::new() });
    stage.start_tool(&format!(
        "backup --users --settings --from {} {FILE}",
        url(stage.machines.service_address(node))
    ))
}

/// Waits for the backup, and keeps it for `restore_all` if it has succeeded.
pub fn finish(stage: &mut Stage) {
    let backup = stage.backups.pop().expect("a backup has begun");
    if stage.await_procedure("backup") {
        stage.backups.push(Backup { sent_after: counters(stage, |ledger| &ledger.sent), ..backup });
    }
}

/// Restores each backup into a single server, and compares all its data.
///
/// # Errors
/// When that server does not answer.
pub fn restore_all(stage: &mut Stage) -> Result<()> {
    for backup in std::mem::take(&mut stage.backups) {
        let (folder, log) = (TestDir::empty(), stage.machines.folder.join("restored.log"));
        let (mut server, mut link) = start_other_server(&folder.0, &log, &[]);
        stage.start_tool(&format!("restore --to {} {FILE}", url(server.address())))?;
        if !stage.await_procedure("restore") {
            // The file itself must still have the data.
            server.kill();
            std::fs::copy(stage.machines.folder.join(FILE), folder.0.join("dump.rdb"))?;
            (server, link) = start_other_server(&folder.0, &log, &[]);
        }
        for (at, ledger) in stage.load.ledgers.iter().enumerate() {
            let allowed = backup.acknowledged_before[at]..=backup.sent_after[at];
            compare_backup(&mut link, &ledger.series, allowed, &mut stage.seen)?;
        }
        server.kill();
    }
    Ok(())
}
