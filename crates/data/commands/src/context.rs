//! The context of a handler: the transaction over its keys, the time, the settings and a source of randomness.

use crate::budget::{CallBudget, READ_NS};
use crate::error::CommandError;
use crate::fieldsets::Fieldsets;
use crate::search_call::SearchCall;
use redoubt_store::types::stream::Producers;
use redoubt_store::{
    ExtensionSettings, Hash, Key, List, PartitionSet, Set, SortedSet, Str, StrMut, Stream, Txn, ValueRef,
};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Length to which a replayed call may grow a string whatever the settings say. It keeps a damaged offset from ending the process.
const REPLAYED_STRING_BYTES_MAX: usize = 16 << 30;

/// Settings that change how data commands behave. Copied out of the configuration when it changes.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `proto-max-bulk-len`, bytes. Writes ask `Context::string_bytes_max`, since it does not limit replayed calls.
    pub bulk_len_max: usize,
    /// `hash-max-listpack-entries`, `hash-max-listpack-value` and their kin.
    pub encoding: redoubt_store::EncodingLimits,
    /// `hll-sparse-max-bytes`.
    pub hll_sparse_bytes_max: usize,
    /// `lazyfree-lazy-user-del`: DEL behaves like UNLINK.
    pub lazy_user_del: bool,
    /// `lazyfree-lazy-user-flush`.
    pub lazy_user_flush: bool,
    /// The server is part of a cluster: what a command touches beside its keys may be elsewhere.
    pub in_cluster: bool,
    /// `maxmemory-policy` is an LFU policy: OBJECT FREQ answers, OBJECT IDLETIME does not.
    pub lfu: bool,
    /// True if only changes count as accesses (`maxmemory-policy` is an LRM one).
    pub lrm: bool,
    /// True if `announce-version` names Redis 8.0 or later. Replayed calls must not depend on it.
    pub as_redis_8: bool,
    /// True if `announce-version` names Redis 8.6 or later: replies have what came with it.
    pub as_redis_8_6: bool,
    /// An empty table with the limits `stream-idmp-duration` and `stream-idmp-maxsize`.
    pub producers: Producers,
    /// `rdb-version`: what DUMP answers in.
    pub rdb_version: u32,
    /// Hard limit of `client-output-buffer-limit normal`, bytes; 0 = none. A reply that outgrows it ends the connection,
    /// so there is no use in finishing it.
    pub reply_bytes_max: usize,
    /// The settings of the types beyond Redis's core.
    pub extensions: ExtensionSettings,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            bulk_len_max: 512 * 1024 * 1024,
            encoding: redoubt_store::EncodingLimits::default(),
            hll_sparse_bytes_max: 3000,
            lazy_user_del: false,
            lazy_user_flush: false,
            in_cluster: false,
            lfu: false,
            lrm: false,
            as_redis_8: false,
            as_redis_8_6: false,
            producers: Producers::default(),
            rdb_version: redoubt_persistence::rdb::VERSION_DEFAULT,
            reply_bytes_max: 0,
            extensions: ExtensionSettings::default(),
        }
    }
}

/// The time at which a blocked call times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    /// Never.
    Forever,
    /// At this Unix time in milliseconds.
    At(i64),
}

/// A handler's request to block its call until a key changes: the timeout, and when and with which arguments to retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Park {
    /// The timeout.
    pub deadline: Deadline,
    /// Replacement arguments for the retry, if some of the original ones meant "as of now".
    pub words: Option<Vec<Box<[u8]>>>,
    /// Runs again, to answer an error, also when a stream it names goes away.
    pub needs_keys: bool,
    /// Time of a retry even without a key change, Unix milliseconds, for conditions that depend on time.
    pub again_ms: Option<i64>,
}

/// Everything a data command's handler works with: the open transaction, settings, randomness, what the client may do,
/// and the handler's request to block. Lives for one call.
pub struct Context<'t> {
    /// The open transaction. It holds the partitions of every key the row's key specs name.
    pub txn: Txn<'t>,
    /// Encoding thresholds and limits.
    pub settings: &'t Settings,
    /// Randomness of this worker (SRANDMEMBER, SPOP...).
    pub rng: &'t mut fastrand::Rng,
    /// False inside MULTI and scripts: a blocking command then answers as if its timeout had passed.
    pub may_block: bool,
    /// True if a script makes the call.
    pub in_script: bool,
    /// True while a call that may block can still leave for the pool of long calls.
    pub on_worker: bool,
    /// For a read in that pool: a flag that is set when its client has left.
    pub cancelled: Option<Arc<AtomicBool>>,
    /// Bytes that a client's call may build (`maxmemory-per-call`).
    pub call_bytes: usize,
    /// True if the client may read keys that the call does not name (SORT's patterns).
    pub reads_all: bool,
    /// Fieldsets that this connection has prepared with HIMPORT PREPARE.
    pub fieldsets: Option<Box<Fieldsets>>,
    /// Set by `block`: park the call until a key of it changes.
    pub parked: Option<Park>,
    /// Conditions of a call whose row has the flag `SEARCHES`.
    pub search_call: Option<SearchCall>,
    /// Set by `lock_linked`: the handler has changed nothing, and is to run again with these partitions.
    pub wanted: Option<PartitionSet>,
}

impl<'t> Context<'t> {
    /// Creates the context for a single call that has all permissions and may not block.
    pub fn new(txn: Txn<'t>, settings: &'t Settings, rng: &'t mut fastrand::Rng) -> Context<'t> {
        Context {
            txn,
            settings,
            rng,
            may_block: false,
            in_script: false,
            on_worker: false,
            cancelled: None,
            call_bytes: usize::MAX,
            reads_all: true,
            fieldsets: None,
            parked: None,
            search_call: None,
            wanted: None,
        }
    }
}

impl Context<'_> {
    /// Unix time in milliseconds, the same for the whole call.
    pub fn now_ms(&self) -> i64 {
        self.txn.now_ms()
    }

    /// Returns the time for all expiry checks, Unix milliseconds. Differs from `now_ms` while a file or a primary's
    /// stream is applied.
    #[inline]
    pub fn judged_ms(&self) -> i64 {
        self.txn.judged_ms()
    }

    /// True if the call is replayed from a file or a primary's stream.
    pub fn applies(&self) -> bool {
        self.txn.judges_nothing()
    }

    /// True in a cluster with one database, where clients' commands that name another are refused.
    pub fn has_one_database(&self) -> bool {
        self.settings.in_cluster && self.txn.keyspace().offered_databases() == 1 && !self.applies()
    }

    /// Returns a `Key` for these bytes, with its hash and slot computed.
    #[inline]
    pub fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.txn.key(bytes)
    }

    /// True if the call can leave for the pool of long calls.
    #[inline]
    pub fn may_move(&self) -> bool {
        self.on_worker && self.may_block
    }

    /// Returns the budget of this call. Blocking commands charge it no time, since they also run when another client wakes them.
    #[inline]
    pub(crate) fn budget(&self) -> CallBudget {
        CallBudget::new(self.may_move(), self.bytes_max(), self.cancelled.clone())
    }

    /// Returns the bytes that this call may build. The calls of a file or a primary were accepted already.
    #[inline]
    pub(crate) fn bytes_max(&self) -> usize {
        if self.applies() { isize::MAX as usize } else { self.call_bytes }
    }

    /// Returns the most bytes of one value that this call makes from numbers, such as a filter or a matrix.
    #[inline]
    pub(crate) fn value_bytes_max(&self) -> usize {
        if self.applies() { isize::MAX as usize } else { self.call_bytes.min(self.settings.bulk_len_max) }
    }

    /// Returns the length to which this call may grow a string.
    #[inline]
    pub(crate) fn string_bytes_max(&self) -> usize {
        if self.applies() {
            REPLAYED_STRING_BYTES_MAX.max(self.settings.bulk_len_max)
        } else {
            self.settings.bulk_len_max
        }
    }

    /// Returns the budget of a call that overwrites a key, less the time to free its old value.
    pub(crate) fn budget_to_replace(&self, key: &Key<'_>) -> CallBudget {
        let budget = self.budget();
        // An excess shows in the handler's own announcement.
        let _ = budget.spend(self.txn.elements(key), READ_NS);
        budget
    }

    /// Marks the call as blocked; nothing may have been written to the reply. The handler runs again when one of its
    /// keys is signalled, and the client gets the row's timeout reply at `deadline`.
    pub fn block(&mut self, deadline: Deadline) {
        self.parked = Some(Park { deadline, words: None, needs_keys: false, again_ms: None });
    }

    /// As `block`, with `words` to run later instead of the call as it came. With `needs_keys` the handler runs again
    /// also when a stream it names goes away, and at `again_ms`.
    pub fn block_as(
        &mut self,
        deadline: Deadline,
        words: Option<Vec<Box<[u8]>>>,
        needs_keys: bool,
        again_ms: Option<i64>,
    ) {
        self.parked = Some(Park { deadline, words, needs_keys, again_ms });
    }

    /// The string at `key`, or wrong type. Counts as a read access.
    #[inline]
    pub fn string(&mut self, key: &Key<'_>) -> Result<Option<Str<'_>>, CommandError> {
        match self.txn.get(key) {
            None => Ok(None),
            Some(ValueRef::Str(string)) => Ok(Some(string)),
            Some(_) => Err(CommandError::WrongType),
        }
    }

    /// The string at `key` for change, or wrong type.
    pub fn string_mut(&mut self, key: &Key<'_>) -> Result<Option<StrMut<'_>>, CommandError> {
        match self.txn.get_mut(key) {
            None => Ok(None),
            Some(value) => value.into_str().map(Some).ok_or(CommandError::WrongType),
        }
    }
}

/// Typed access for one collection type: read, change, create, and a view that can be held beside others.
macro_rules! typed {
    ($type:ident, $variant:ident, $read:ident, $change:ident, $create:ident, $view:ident) => {
        impl Context<'_> {
            /// The value at the key for reading, or wrong type. Counts as a read access.
            pub fn $read(&mut self, key: &Key<'_>) -> Result<Option<&$type>, CommandError> {
                match self.txn.get(key) {
                    None => Ok(None),
                    Some(ValueRef::$variant(value)) => Ok(Some(value)),
                    Some(_) => Err(CommandError::WrongType),
                }
            }
            /// The value at the key for change, or wrong type. Call `changed` afterwards if it did.
            pub fn $change(&mut self, key: &Key<'_>) -> Result<Option<&mut $type>, CommandError> {
                match self.txn.get_mut(key) {
                    None => Ok(None),
                    Some(redoubt_store::ValueMut::$variant(value)) => Ok(Some(value)),
                    Some(_) => Err(CommandError::WrongType),
                }
            }
            /// The value at the key, created empty if missing, or wrong type. The caller must fill it.
            pub fn $create(&mut self, key: &Key<'_>) -> Result<&mut $type, CommandError> {
                match self.txn.get_or_insert(key, || redoubt_store::Value::$variant($type::new())) {
                    redoubt_store::ValueMut::$variant(value) => Ok(value),
                    _ => Err(CommandError::WrongType),
                }
            }
            /// The value at a key already looked up in this call (expiry done, access counted): borrows the context
            /// shared, so that several can be held at once.
            pub fn $view(&self, key: &Key<'_>) -> Result<Option<&$type>, CommandError> {
                match self.txn.view(key) {
                    None => Ok(None),
                    Some(ValueRef::$variant(value)) => Ok(Some(value)),
                    Some(_) => Err(CommandError::WrongType),
                }
            }
        }
    };
}

typed!(List, List, list, list_mut, list_or_create, list_view);
typed!(Hash, Hash, hash, hash_mut, hash_or_create, hash_view);
typed!(Set, Set, set, set_mut, set_or_create, set_view);
typed!(SortedSet, SortedSet, sorted_set, sorted_set_mut, sorted_set_or_create, sorted_set_view);
typed!(Stream, Stream, stream, stream_mut, stream_or_create, stream_view);
