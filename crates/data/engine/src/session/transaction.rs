//! The part of a session that MULTI and WATCH are about: queued commands and watched keys.

use crate::client::{Client, flag};
use crate::core::Core;
use foldhash::fast::FixedState;
use redoubt_commands::Args;
use redoubt_commands::fieldsets::Fieldsets;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;
use redoubt_store::{Keyspace, PartitionSet, Txn, WatchMark, slot_of};
use smallvec::SmallVec;
use std::collections::HashSet;
use std::sync::atomic::{Ordering::Acquire, Ordering::Relaxed};

/// A command waiting for EXEC.
pub struct QueuedCommand {
    pub(super) command: &'static Command,
    /// The words, one after the other, and where each ends.
    bytes: Vec<u8>,
    ends: SmallVec<usize, 8>,
}

impl QueuedCommand {
    /// Returns the queued command.
    pub fn command(&self) -> &'static Command {
        self.command
    }

    /// The words of the call.
    pub fn words(&self) -> Vec<&[u8]> {
        self.few_words().into_vec()
    }

    /// As `words`, without an allocation for a usual call.
    pub(super) fn few_words(&self) -> SmallVec<&[u8], 12> {
        let mut from = 0;
        self.ends.iter().map(|end| &self.bytes[std::mem::replace(&mut from, *end)..*end]).collect()
    }
}

/// An open MULTI: the commands queued for EXEC, their memory and preconditions, and whether one was refused.
#[derive(Default)]
pub struct Multi {
    queue: Vec<QueuedCommand>,
    /// Memory of what is queued, bytes.
    memory: usize,
    /// A command was refused: EXEC will fail.
    doomed: bool,
    /// Preconditions of all queued commands.
    pub(super) needs: Needs,
    /// True once EXEC has compared watched keys, and forgotten them.
    pub(super) has_compared: bool,
}

impl Multi {
    /// True if EXEC will fail.
    pub fn is_doomed(&self) -> bool {
        self.doomed
    }

    /// The queued commands, in order.
    pub fn queue(&self) -> &[QueuedCommand] {
        &self.queue
    }

    /// Returns the database of its last SELECT that can succeed on a server with so many.
    pub fn selects(&self, databases: usize) -> Option<usize> {
        let selects = self
            .queue
            .iter()
            .filter(|queued| matches!(queued.command.spec.run, Run::Engine(EngineOp::Select)));
        let numbers =
            selects.filter_map(|queued| usize::try_from(Args::new(&queued.words()).int(1).ok()?).ok());
        numbers.rev().find(|db| *db < databases)
    }

    /// Returns the queued commands that change the connection's fieldsets.
    pub(super) fn fieldset_changes(&self) -> impl Iterator<Item = &QueuedCommand> {
        self.queue.iter().filter(|queued| Fieldsets::are_changed_by(queued.command.full_name))
    }

    fn add(&mut self, command: &'static Command, args: &Args<'_>, needs: Needs) {
        self.needs |= needs;
        let (bytes, mut end) = (args.words().concat(), 0);
        let ends = args
            .words()
            .iter()
            .map(|word| {
                end += word.len();
                end
            })
            .collect();
        self.memory += size_of::<QueuedCommand>() + args.len() * size_of::<usize>() + bytes.len();
        self.queue.push(QueuedCommand { command, bytes, ends });
    }
}

/// WATCHed keys of a connection.
#[derive(Default)]
pub(super) struct WatchedKeys {
    mark: WatchMark,
    keys: HashSet<(usize, Box<[u8]>), FixedState>,
    /// Memory of the names, here and where they are watched, bytes.
    memory: usize,
}

impl WatchedKeys {
    /// Unregisters the WATCH on each of the keys. Their partitions are held.
    pub(super) fn forget(self, txn: &mut Txn<'_>) {
        let before = txn.db();
        for (db, bytes) in self.keys {
            txn.set_db(db);
            let key = txn.key(&bytes);
            txn.unwatch(&key, &self.mark);
        }
        txn.set_db(before);
    }
}

/// One client's MULTI and WATCH state: its queued commands and watched keys.
#[derive(Default)]
pub struct Transaction {
    // Both are boxed, because most connections have neither.
    multi: Option<Box<Multi>>,
    watched: Option<Box<WatchedKeys>>,
    /// Keys are watched on another node.
    is_remote: bool,
    /// Keys were watched where nobody looks after them any more: EXEC must not run.
    lost: bool,
}

impl Transaction {
    /// The open MULTI.
    #[inline]
    pub(super) fn multi(&self) -> Option<&Multi> {
        self.multi.as_deref()
    }

    /// Makes `multi` the client's open transaction: a new one for MULTI, or one that was taken out before.
    pub(super) fn open(&mut self, multi: Multi, client: &Client) {
        client.set(flag::MULTI, true);
        client.multi.store(multi.queue.len() as i64, Relaxed);
        self.multi = Some(Box::new(multi));
    }

    /// Ends the open MULTI and returns it, if there is one.
    pub(super) fn end(&mut self, client: &Client) -> Option<Multi> {
        client.set(flag::MULTI, false);
        client.multi.store(-1, Relaxed);
        self.multi.take().map(|multi| *multi)
    }

    /// Marks the open MULTI as failed because a command was refused, so that EXEC aborts.
    pub(super) fn doom(&mut self) {
        if let Some(multi) = &mut self.multi {
            multi.doomed = true;
        }
    }

    /// Puts a command into the open MULTI.
    pub(super) fn queue(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        needs: Needs,
        client: &Client,
    ) {
        // Nothing of a doomed transaction will ever run.
        if let Some(multi) = self.multi.as_mut().filter(|multi| !multi.doomed) {
            multi.add(command, args, needs);
            client.multi.store(multi.queue.len() as i64, Relaxed);
        }
    }

    /// Returns the bytes used by the queued commands, and those used by the names of watched keys.
    pub(super) fn memory(&self) -> (usize, usize) {
        (
            self.multi.as_ref().map_or(0, |multi| multi.memory),
            self.watched.as_ref().map_or(0, |watched| watched.memory),
        )
    }

    /// Watches a key from now on, unless it is watched already. Its partition is held.
    pub(super) fn watch(&mut self, txn: &mut Txn<'_>, name: &[u8], client: &Client) {
        let watched = self.watched.get_or_insert_default();
        if !watched.keys.insert((txn.db(), Box::from(name))) {
            return;
        }
        let key = txn.key(name);
        txn.watch(&key, &watched.mark);
        watched.memory += 2 * (size_of::<(usize, Box<[u8]>)>() + name.len());
        client.watch.store(watched.keys.len(), Relaxed);
    }

    /// True if any key is watched on this node.
    pub fn has_watches(&self) -> bool {
        self.watched.is_some()
    }

    /// Returns the hash slots of the keys that are watched on this node.
    pub fn watched_slots(&self) -> impl Iterator<Item = u16> {
        self.watched.iter().flat_map(|watched| &watched.keys).map(|(_, key)| slot_of(key))
    }

    /// Partitions of the keys that are watched here.
    pub(super) fn watched_partitions(&self, space: &Keyspace) -> PartitionSet {
        let mut partitions = PartitionSet::EMPTY;
        self.watched_slots().for_each(|slot| partitions.insert(space.partition_of(slot)));
        partitions
    }

    /// True if a watched key has changed, or another shard may have changed it. The check expires keys that are due, which counts as a
    /// change.
    pub(super) fn has_changed(&self, core: &Core, txn: &mut Txn<'_>) -> bool {
        let Some(watched) = &self.watched else { return false };
        for (db, bytes) in &watched.keys {
            let key = txn.key(bytes);
            if core.may_have_left(key.slot) {
                return true;
            }
            let before = txn.set_db(*db);
            txn.contains(&key);
            txn.set_db(before);
        }
        watched.mark.load(Acquire)
    }

    /// Forgets the keys watched here, whose partitions are held.
    pub(super) fn unwatch(&mut self, txn: &mut Txn<'_>, client: &Client) {
        self.take_watched(client).into_iter().for_each(|watched| watched.forget(txn));
    }

    /// Removes and returns the keys watched on this node. The caller must still call `WatchedKeys::forget` on them.
    pub(super) fn take_watched(&mut self, client: &Client) -> Option<Box<WatchedKeys>> {
        client.watch.store(0, Relaxed);
        // The next WATCH gets a fresh mark: a late writer may still hold this one.
        self.watched.take()
    }

    /// True if another node watches keys for the client.
    pub fn has_remote_watches(&self) -> bool {
        self.is_remote
    }

    /// Records that another node watches keys for the client.
    pub(super) fn watch_remotely(&mut self) {
        self.is_remote = true;
    }

    /// Clears the flags that say that another node watches keys for the client and that watches were lost.
    pub(super) fn forget_remote_watches(&mut self) {
        self.is_remote = false;
        self.lost = false;
    }

    /// Marks the watches as lost: changes of the keys can no longer be detected.
    pub(super) fn lose_watches(&mut self) {
        self.lost = true;
    }

    /// True if the watches were lost, so that EXEC must abort.
    pub fn has_lost_watches(&self) -> bool {
        self.lost
    }
}
