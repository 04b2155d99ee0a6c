//! Names of fields that a connection has prepared for HIMPORT.

use std::collections::BTreeMap;

/// Bytes of names that a connection may keep.
const BYTES_MAX: usize = 16 << 20;
/// Memory overhead of a field name, bytes.
const NAME_BYTES: usize = 32;

/// The named lists of hash field names that one connection has prepared with HIMPORT PREPARE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fieldsets {
    sets: BTreeMap<Box<[u8]>, Vec<Box<[u8]>>>,
    bytes: usize,
}

fn size(name: &[u8], fields: &[Box<[u8]>]) -> usize {
    NAME_BYTES + name.len() + fields.iter().map(|field| NAME_BYTES + field.len()).sum::<usize>()
}

impl Fieldsets {
    /// True for the subcommands of HIMPORT that change a connection's fieldsets, and no key. It takes their full names.
    pub fn are_changed_by(command: &str) -> bool {
        matches!(command, "himport|prepare" | "himport|discard" | "himport|discardall")
    }

    /// Stores the field names of a fieldset, replacing any of that name. Returns false, and changes nothing, if the
    /// connection's memory limit for fieldsets would be exceeded.
    pub fn add(&mut self, name: &[u8], fields: Vec<Box<[u8]>>) -> bool {
        let before = self.sets.get(name).map_or(0, |fields| size(name, fields));
        let bytes = self.bytes - before + size(name, &fields);
        if bytes > BYTES_MAX {
            return false;
        }
        self.bytes = bytes;
        self.sets.insert(name.into(), fields);
        true
    }

    /// The names of a set, in their order.
    pub fn get(&self, name: &[u8]) -> Option<&[Box<[u8]>]> {
        self.sets.get(name).map(Vec::as_slice)
    }

    /// All sets with their names.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[Box<[u8]>])> {
        self.sets.iter().map(|(name, fields)| (&**name, fields.as_slice()))
    }

    /// Returns true if there are no sets.
    pub fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    /// Number of sets.
    pub(crate) fn len(&self) -> usize {
        self.sets.len()
    }

    /// Forgets a set. Returns whether there was one.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        let fields = self.sets.remove(name);
        self.bytes -= fields.as_ref().map_or(0, |fields| size(name, fields));
        fields.is_some()
    }
}
