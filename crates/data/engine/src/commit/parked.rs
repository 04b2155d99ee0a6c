//! Calls that wait for a key, as they stand in the queues of their keys.

use crate::client::{Blocked, Client, Mail};
use crate::commit::recorded::RecordedCall;
use crate::core::Core;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::{Flags, KeyFlags};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, Deadline};
use redoubt_store::{PartitionSet, Txn, Waiter};
use std::any::Any;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, Ordering::AcqRel, Ordering::Acquire, Ordering::Release,
};
use std::sync::{Arc, OnceLock};

const WAITING: u8 = 0;
const SERVING: u8 = 1;
const ENDED: u8 = 2;

/// A blocking call, such as BLPOP, that waits for its keys: the client, command, arguments and deadline needed to run
/// it again.
pub(crate) struct ParkedCall {
    pub(crate) client: Arc<Client>,
    pub(crate) command: &'static Command,
    pub(crate) words: Vec<Box<[u8]>>,
    /// The partitions of its keys.
    pub(crate) partitions: PartitionSet,
    /// True if `words` differ from the request, in which some meant "as of now".
    pub(crate) is_resolved: bool,
    /// The state of its session, for the thread that serves it.
    pub(crate) db: usize,
    pub(crate) resp3: bool,
    pub(crate) is_muted: bool,
    /// User whose rights apply; none: no limits.
    pub(crate) user: Option<Box<[u8]>>,
    /// Place in the queues of its keys.
    pub(crate) order: u64,
    /// Deadline of the call, by `steady_ms`; `None`: no timeout.
    pub(crate) deadline_ms: Option<i64>,
    /// Runs again also when a stream it names goes away.
    pub(crate) needs_keys: bool,
    /// Time at which the client reruns the call by itself, Unix milliseconds; `i64::MAX`: never.
    pub(crate) again_ms: AtomicI64,
    pub(crate) state: CallState,
    /// Set if the call is forwarded, and its outcome goes into the log.
    pub(crate) recorded: Option<RecordedCall>,
    /// The error it was served with.
    pub(crate) failed: OnceLock<String>,
}

/// Atomic state of a parked call, which lets only one thread answer it.
#[derive(Default)]
pub(crate) struct CallState {
    phase: AtomicU8,
    /// True after CLIENT KILL or UNBLOCK.
    is_withdrawn: AtomicBool,
}

impl CallState {
    /// True if the call has not ended, and no thread runs it just now.
    pub(crate) fn is_waiting(&self) -> bool {
        self.phase.load(Acquire) == WAITING
    }

    /// Claims the call in order to run it; false if it has ended. The partitions of its keys are held, so nobody else runs it.
    pub(crate) fn begin(&self) -> bool {
        self.phase.compare_exchange(WAITING, SERVING, AcqRel, Acquire).is_ok()
    }

    /// Claims the call in order to end it unserved, and returns false if it has been served. Waits for a thread that is
    /// running it just now, which takes microseconds and may find nothing for it. No partition may be held.
    pub(crate) fn give_up(&self) -> bool {
        loop {
            match self.phase.compare_exchange(WAITING, ENDED, AcqRel, Acquire) {
                Ok(_) => return true,
                Err(SERVING) => std::thread::yield_now(),
                Err(_) => return false,
            }
        }
    }

    /// Returns the call to waiting after it ran and found nothing.
    pub(crate) fn wait_on(&self) {
        self.phase.store(WAITING, Release);
    }

    /// Marks the call as answered.
    pub(crate) fn end(&self) {
        self.phase.store(ENDED, Release);
    }
}

impl Waiter for ParkedCall {
    fn partitions(&self) -> (PartitionSet, bool) {
        (self.partitions, self.command.spec.flags.has(Flags::DENYOOM))
    }
}

impl Blocked for ParkedCall {
    fn needs_keys(&self) -> bool {
        self.needs_keys
    }

    fn has_deadline(&self) -> bool {
        self.deadline_ms.is_some()
    }

    fn withdraw(&self) {
        self.state.is_withdrawn.store(true, Release);
    }

    fn named_keys(&self) -> Vec<(usize, Box<[u8]>)> {
        self.keys().into_iter().map(|key| (self.db, Box::from(key))).collect()
    }
}

impl ParkedCall {
    /// True if the call must take nothing any more, because it is about to end or its client has left.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.state.is_withdrawn.load(Acquire) || self.client.has_left()
    }

    pub(crate) fn with_args<T>(&self, run: impl FnOnce(&Args<'_>) -> T) -> T {
        let words: Vec<&[u8]> = self.words.iter().map(|word| &**word).collect();
        run(&Args::new(&words))
    }

    /// Returns the NOPERM error if the user has lost the right to make the call.
    pub(crate) fn denial(&self, core: &Core) -> Option<String> {
        let users = core.acl.users();
        let user = users.get(self.user.as_deref()?).filter(|user| !user.may_do_all())?;
        let denial = self.with_args(|args| user.check(self.command, args, self.db).err())?;
        Some(format!("NOPERM {}", denial.text(user.name(), self.command.full_name)))
    }

    /// The keys it waits for, which are those that it reads. In the queue of its destination, a BLMOVE would overtake other clients.
    pub(crate) fn keys(&self) -> Vec<&[u8]> {
        let mut keys = KeyList::new();
        // The handler has accepted the arguments, so the key specs fit them.
        let _ = self.with_args(|args| keys_of(self.command.spec, args, &mut keys));
        keys.iter().filter(|key| key.flags.has(KeyFlags::ACCESS)).map(|key| &*self.words[key.index]).collect()
    }

    /// Takes the call out of the queues of its keys; their partitions are held.
    pub(crate) fn unpark(&self, txn: &mut Txn<'_>) {
        let before = txn.set_db(self.db);
        for bytes in self.keys() {
            let key = txn.key(bytes);
            txn.unpark(&key, self.order);
        }
        txn.set_db(before);
    }
}

/// Converts a handler's deadline from Unix time to `steady_ms`.
pub(crate) fn steady_deadline(deadline: Deadline, unix_ms: i64, steady_ms: i64) -> Option<i64> {
    match deadline {
        Deadline::Forever => None,
        Deadline::At(ms) => Some(steady_ms.saturating_add(ms.saturating_sub(unix_ms))),
    }
}

/// Wakes the clients that are blocked on a stream which has just been removed, so that each runs its call again. For
/// callers without a session. The partitions of the keys are held.
pub fn post_rechecks(txn: &mut Txn<'_>) {
    let before = txn.db();
    for signal in std::mem::take(&mut txn.signalled) {
        txn.set_db(signal.db);
        let key = txn.key(&signal.key);
        let mut after = 0;
        while let Some((order, waiter)) = txn.next_waiter(&key, after) {
            after = order;
            if let Some(call) = (&*waiter as &dyn Any).downcast_ref::<ParkedCall>()
                && call.needs_keys
            {
                call.client.mailbox.post(Mail::Recheck);
            }
        }
    }
    txn.set_db(before);
}
