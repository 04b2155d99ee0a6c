//! Vote, log and snapshot on the disk: openraft's storage over one redb file.
//!
//! The log is held in memory too, as it is short (it is compacted into snapshots) and read far more often than written.
//! Memory is what readers see; [`disk`] makes it last, in the order of the changes.

mod backup;
mod disk;
mod file;
mod history;
mod log;
mod machine;
mod meter;
mod open;
mod state;
mod tables;
#[cfg(test)]
mod tests;

pub(super) use disk::DiskThread;
pub(super) use history::{LogHistory, LogTail};
pub(super) use log::LogStore;
pub(super) use machine::StateMachine;
pub(super) use meter::DiskMeter;
pub(super) use open::{
    FORK, IdentityStore, NodeIdentity, OUTDATED, PRIVATE_KEY, RESERVED_LIVES, RaftStore, StorageParts,
};
pub use open::{deployment_of_backup, restore_backup};
pub use open::{discard, has_record, leave, refound};
pub use state::Applied;
