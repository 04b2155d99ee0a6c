//! Slots move to another shard as a whole. The primary that has them copies their keys while clients go on, and sends every change of
//! what was copied, as replicas get it. Then it holds the slots up for a moment for the last of it, and has all nodes agree on the new
//! owner. Until they do, everything is where it was; from then on, everything is there.
//!
//! - `jobs`: what was asked for, and how far it is.
//! - `queue`: slots that tools move one by one.
//! - `rebalance`: moves that nobody asked for.
//! - `spares`: the same for copies.
//! - `task`: one move that was asked for.
//! - `group`: one group of slots, from the first key to the new owner.
//! - `copy`: its keys, in pieces between which clients go on.
//! - `coverage`: which keys were copied.
//! - `changes`: what clients change of them, out of the log.
//! - `link`: the connection to the primary that gets them.
//! - `imports`: the other side: slots that are coming, and keys that are left of moves.

mod changes;
mod copy;
mod coverage;
mod group;
mod imports;
mod jobs;
mod link;
mod queue;
mod rebalance;
mod spares;
mod task;

pub use imports::{VOID, clean, empty};
pub(crate) use jobs::Jobs;
pub(super) use link::Link;
pub use rebalance::rebalance;
pub(crate) use spares::Spares;
pub use spares::use_spares;
pub use task::{Plan, new_name};
