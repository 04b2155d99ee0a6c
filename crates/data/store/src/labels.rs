//! Finds keys by the labels of their values (`DataType::labels`). Each partition has an index for each database.
#![allow(unsafe_code)]

use crate::entry::{Collection, KeyEntry};
use crate::extension::{Extension, ExtensionRef};
use crate::key::Key;
use crate::keyspace::Keyspace;
use crate::txn::Txn;
use crate::value::ValueMut;
use std::sync::Arc;

/// A label of a value: its name and its text.
pub type LabelPair<'a> = (&'a [u8], &'a [u8]);

fn hash_label(space: &Keyspace, (name, text): LabelPair<'_>) -> u64 {
    space.hasher.hash(name).rotate_left(21) ^ space.hasher.hash(text)
}

impl Txn<'_> {
    /// Tells a value the key that it has been stored at, and indexes its labels.
    #[inline]
    pub(crate) fn adopt_extension(&self, key: &Key<'_>, entry: KeyEntry) {
        // SAFETY: the entry is new, so nothing else refers to it.
        if let Some(Collection::Extension(value)) = unsafe { entry.collection_mut() } {
            value.set_key(key.bytes);
            self.index_labels(key, value.view(), true);
        }
    }

    /// Takes the labels of an entry that leaves its table out of the index.
    #[inline]
    pub(crate) fn forget_labels(&self, key: &Key<'_>, entry: KeyEntry) {
        // SAFETY: the partition is held, and no change of the value is under way.
        if let Some(Collection::Extension(value)) = unsafe { entry.collection() } {
            self.index_labels(key, value.view(), false);
        }
    }

    /// Changes a value of a registered type in a way that may change its labels. Does nothing for other keys.
    pub fn relabel(&mut self, key: &Key<'_>, change: impl FnOnce(&mut Extension)) {
        let Some(entry) = self.find_entry(key) else { return };
        self.forget_labels(key, entry);
        if let Some(ValueMut::Extension(value)) = self.get_mut(key) {
            change(value);
        }
        if let Some(entry) = self.find_entry(key) {
            self.adopt_extension(key, entry);
        }
    }

    #[inline(never)]
    fn index_labels(&self, key: &Key<'_>, value: ExtensionRef<'_>, adds: bool) {
        let mut name: Option<Arc<[u8]>> = None;
        value.labels(&mut |label, text| {
            let Some(part) = self.space.database(self.db).and_then(|database| database.part_of(key.slot))
            else {
                return;
            };
            let name = Arc::clone(name.get_or_insert_with(|| key.bytes.into()));
            let (mut index, posting) =
                (part.labels.borrow_mut(), (hash_label(self.space, (label, text)), name));
            if adds {
                index.insert(posting)
            } else {
                index.remove(&posting)
            };
        });
    }

    /// Calls `visit` with keys of the current database in the held partitions, among them all that have one label of each of the
    /// `conditions`. The caller checks each key, which may also have expired or come twice. The work is in proportion to the keys of
    /// the rarest condition.
    ///
    /// # Errors
    /// The first error of `visit`.
    pub fn visit_labelled<E>(
        &self,
        conditions: &[Vec<LabelPair<'_>>],
        mut visit: impl FnMut(&Arc<[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        let hash_all = |labels: &Vec<_>| labels.iter().map(|label| hash_label(self.space, *label)).collect();
        let conditions: Vec<Vec<u64>> = conditions.iter().map(hash_all).collect();
        for part in self.held().iter().filter_map(|partition| self.part_of(self.db, partition)) {
            let index = &*part.labels.borrow();
            if index.is_empty() || conditions.is_empty() {
                continue;
            }
            let keys_of = |condition: usize| {
                conditions[condition].iter().flat_map(move |hash| {
                    let postings = index.range((*hash, Arc::default())..);
                    postings.take_while(move |posting| posting.0 == *hash).map(|posting| &posting.1)
                })
            };
            // All conditions advance together until one has no more keys.
            let mut race: Vec<_> = (0..conditions.len()).map(keys_of).collect();
            let count = race.len();
            let rarest = (0..count).cycle().find(|at| count == 1 || race[*at].next().is_none());
            keys_of(rarest.unwrap_or_default()).try_for_each(&mut visit)?;
        }
        Ok(())
    }
}
