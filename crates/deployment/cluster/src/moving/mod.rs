//! Atomic slot migration. The source primary copies the keys while clients go on, and streams every change of copied
//! keys as it does to replicas. Both sides compare digests of the keys, and the target stores them. The source then pauses the slots briefly, sends
//! the last changes, and commits the new owner through Raft.
//! Before that commit the source owns all keys; after it, the target does.
//!
//! - `migrations`: what was asked for, and how far it is.
//! - `queue`: slots that tools move one by one.
//! - `rebalance`: moves that nobody asked for. `room`: whether their targets have the memory. `weights`: how much each slot has.
//! - `task`: one move that was asked for.
//! - `group`: one group of slots, from the first key to the new owner.
//! - `copy`: its keys, in pieces between which clients go on.
//! - `coverage`: which keys were copied.
//! - `changes`: what clients change of them, out of the log.
//! - `comparison`, `digest`: whether the other side has the same keys.
//! - `storing`: whether its files have them.
//! - `catch_up`: when it is close enough for the handover.
//! - `imports`: the other side: slots that are coming, and keys that are left of moves.
//! - `seal`: the other side's checks of what has come.

mod catch_up;
mod changes;
mod comparison;
mod copy;
mod coverage;
mod digest;
mod group;
pub(crate) mod imports;
mod migrations;
mod queue;
mod rebalance;
mod removal;
mod room;
mod seal;
mod storing;
pub(crate) mod task;
mod weights;

pub use digest::ComparedKeys;
pub use imports::{VOID, clean};
pub use migrations::Migrations;
pub use rebalance::rebalance;
pub use removal::removal_report;
pub use room::room_report;
pub use seal::{compare_import, seal_import};
pub use storing::StoreRequest;
pub use task::{MigrationPlan, new_name};
pub use weights::weight_report;
