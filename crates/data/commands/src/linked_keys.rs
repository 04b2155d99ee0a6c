//! Keys that a call reaches through the links of a value (`DataType::links`), although it does not name them. Rows of such
//! commands have the flag `LINKED_KEYS` (docs/decisions/0041-linked-keys.md).

use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use redoubt_resp::Reply;
use redoubt_store::{Key, ValueMut, ValueRef};

/// The name of a linked key.
pub(crate) type KeyName = Box<[u8]>;

/// Ends a handler that has set `Context::wanted`. The engine calls it again, so no client gets this.
const LOCKED: CommandError = CommandError::text("TRYAGAIN A linked key is in use");

impl Context<'_> {
    /// Returns the keys that the value at `key` is linked with. The call has looked the key up already.
    pub(crate) fn links_of(&self, key: &Key<'_>) -> Vec<KeyName> {
        let mut names = Vec::new();
        if let Some(ValueRef::Extension(value)) = self.txn.view(key) {
            value.links(&mut |name| names.push(name.into()));
        }
        names.retain(|name: &KeyName| self.may_link(key, name));
        if !names.is_empty() {
            self.txn.keyspace().note_followed_link();
        }
        names
    }

    /// False for a key in another slot of a cluster, which may move to another shard at any time.
    pub(crate) fn may_link(&self, key: &Key<'_>, other: &[u8]) -> bool {
        !self.settings.in_cluster || self.key(other).slot == key.slot
    }

    /// Locks further keys. A handler does so before it changes anything, and before it leaves for the pool.
    ///
    /// # Errors
    /// If one of them is locked by another call. The engine then locks all partitions in their order, and calls the handler again.
    pub(crate) fn lock_linked(&mut self, names: &[KeyName]) -> HandlerResult {
        let (space, mut wanted) = (self.txn.keyspace(), self.txn.held());
        names.iter().for_each(|name| wanted.insert(space.partition_of(self.key(name).slot)));
        if wanted == self.txn.held() || self.txn.try_extend(&wanted) {
            return Ok(());
        }
        self.wanted = Some(wanted);
        Err(LOCKED)
    }

    /// Logs all keys that the next command depends on: those that it names, and those whose links it has followed. A move of their
    /// slot then copies them together.
    pub(crate) fn log_linked<'n>(
        &mut self,
        named: &[Key<'_>],
        followed: impl IntoIterator<Item = &'n KeyName>,
    ) {
        let mut followed = followed.into_iter().peekable();
        if self.settings.in_cluster && followed.peek().is_some() {
            let keys = named.iter().map(|key| key.bytes).chain(followed.map(|name| &**name));
            self.txn.effect(&Vec::from_iter([&b"LINKEDKEYS"[..]].into_iter().chain(keys)));
        }
    }

    /// Makes the links to and from a key follow it to a new name, before it is renamed. Links that are not mutual end, and so
    /// do those to the value that the new name has now.
    pub(crate) fn rename_links(&mut self, from: &Key<'_>, to: &Key<'_>) -> HandlerResult {
        let mut names = self.links_of(from);
        if !names.is_empty() {
            self.lock_linked(&names)?;
            self.budget().spend(names.len(), 2 * LOOK_UP_NS)?;
            self.log_linked(&[*from, *to], &names);
        }
        names.retain(|name| {
            let other = self.key(name);
            let is_other = **name != *from.bytes && **name != *to.bytes;
            if !is_other || !self.txn.contains(&other) || !self.links_of(&other).contains(&from.bytes.into())
            {
                return false;
            }
            self.relink(&other, |name| match name {
                name if name == from.bytes => Some(to.bytes.into()),
                name => (name != to.bytes).then(|| name.into()),
            });
            self.txn.modified(&other);
            true
        });
        self.keep_links(from, names);
        Ok(())
    }

    /// Removes the links of a value, except those to these keys.
    pub(crate) fn keep_links(&mut self, key: &Key<'_>, mut kept: Vec<KeyName>) {
        let mut count = 0;
        if let Some(ValueRef::Extension(value)) = self.txn.view(key) {
            value.links(&mut |_| count += 1);
        }
        if count > kept.len() {
            kept.sort_unstable();
            self.relink(key, |name| {
                kept.binary_search_by(|kept| (**kept).cmp(name)).ok().map(|_| name.into())
            });
        }
    }

    fn relink(&mut self, key: &Key<'_>, mut rename: impl FnMut(&[u8]) -> Option<KeyName>) {
        if let Some(ValueMut::Extension(value)) = self.txn.get_mut(key) {
            value.relink(&mut rename);
        }
    }
}

/// LINKEDKEYS key [key ...]: the record of `Context::log_linked`. It changes nothing.
pub(crate) fn linked_keys(_: &mut Context<'_>, _: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    reply.ok();
    Ok(())
}
