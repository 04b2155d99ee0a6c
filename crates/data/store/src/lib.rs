//! Keyspace, values, expiry and eviction. No clock, no IO, no async: time and randomness arrive as arguments.

mod access;
mod buckets;
mod buffer;
mod call_queue;
mod compat;
mod cut;
mod databases;
mod defrag;
mod effects;
mod encoding;
mod entry;
mod events;
mod evict;
mod extension;
mod field_expiry;
mod garbage;
pub mod glob;
mod inline;
mod inspect;
mod key;
mod key_use;
mod keyspace;
mod labels;
pub mod member_table;
pub mod number;
pub mod packed;
mod prefetch;
mod recent_writes;
mod recorder;
mod slot_scan;
mod slot_set;
mod table;
pub mod thin;
mod txn;
pub mod types;
mod value;
mod value_cursor;
mod waiting;
mod walk;
mod watchers;

pub use access::AccessClock;
pub use call_queue::{CallKind, CallQueue};
pub use cut::{CutBudget, CutWalk};
pub use defrag::DefragPass;
pub use effects::Effects;
pub use encoding::EncodingLimits;
pub use entry::Str;
pub use events::{Class, Event};
pub use evict::{Candidate, EvictionPolicy, EvictionPool};
pub use extension::*;
pub use garbage::{FlushedTables, Garbage, Lazy, RemovedValue};
pub use key::{Key, SLOTS, hash_tag, slot_of};
pub use keyspace::{
    CutKey, CutSink, DATABASES_MAX, Indexes, Keyspace, Lookahead, PARTITIONS_MAX, PartitionSet,
};
pub use labels::LabelPair;
pub use recorder::{Recorder, Touch};
pub use redoubt_datatype as datatype;
pub use redoubt_datatype::mover::{DefragCounts, FragmentHint};
pub use redoubt_search as search;
pub use slot_scan::Lasting;
pub use slot_set::{SlotSet, SlotSnapshot};
pub use table::free_replaced_arrays;
#[doc(hidden)]
pub use txn::PreparedKey;
pub use txn::{Access, Counters, Expiry, GivenExpiry, SuspendedTxn, Txn};
pub use types::hash::{Hash, TimedField};
pub use types::list::List;
pub use types::set::Set;
pub use types::sorted_set::{ByScore, FromScore, MemberRef, SortedSet};
pub use types::stream::{Stream, StreamId};
pub use value::{StrMut, Value, ValueMut, ValueRef};
#[doc(hidden)]
pub use value_cursor::{ValueCursor, ValueItem};
pub use walk::KeyWalk;
pub use watchers::{Signal, Waiter, WatchMark};
