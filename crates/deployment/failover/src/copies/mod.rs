//! This node's copy of the data.
//!
//! - `data`: a thread that becomes primary or replica when the driver says so, because that may block.
//! - `commit`: the commit offset, which the threads that read acknowledgements advance.
//! - `damage` and `default_persistence` prepare a start, and `key_use` and `primary_limit` keep the replicas ready to evict.

pub(crate) mod commit;
pub(crate) mod damage;
pub(crate) mod data;
pub(crate) mod default_persistence;
pub mod key_use;
