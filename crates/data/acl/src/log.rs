//! ACL LOG: recent denials. Similar denials are counted in one entry.

use crate::denial::DenialContext;
use std::collections::VecDeque;

/// Longest time between two denials that share an entry, milliseconds.
const ALIKE_WITHIN_MS: i64 = 60_000;
/// Number of recent entries that are searched for a similar denial.
const ALIKE_AMONG: usize = 10;

/// An entry of ACL LOG: a group of similar denials, with their count, reason, denied object, user, client and times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclLogEntry {
    /// Unique, rising.
    pub id: u64,
    /// Number of denials counted in this entry.
    pub count: u64,
    /// Reason for the denial: "command", "key", "channel" or "auth".
    pub reason: &'static str,
    /// Context of the denied call.
    pub context: DenialContext,
    /// The command, key or channel.
    pub object: Vec<u8>,
    /// Name of the user.
    pub user: Vec<u8>,
    /// The client's line of CLIENT LIST.
    pub client: String,
    /// Unix milliseconds of the first time.
    pub created_ms: i64,
    /// Unix milliseconds of the last time.
    pub updated_ms: i64,
}

impl AclLogEntry {
    fn is_alike(&self, other: &AclLogEntry) -> bool {
        self.reason == other.reason
            && self.context == other.context
            && self.object == other.object
            && self.user == other.user
            && other.updated_ms - self.updated_ms <= ALIKE_WITHIN_MS
    }
}

/// The most recent ACL denials (ACL LOG).
#[derive(Debug, Default)]
pub struct DenialLog {
    entries: VecDeque<AclLogEntry>,
    next: u64,
}

impl DenialLog {
    /// Records a denial and assigns its id and count. At most `limit` entries are kept.
    pub fn add(&mut self, mut entry: AclLogEntry, limit: usize) {
        let alike = self.entries.iter().take(ALIKE_AMONG).position(|other| other.is_alike(&entry));
        if let Some(mut known) = alike.and_then(|at| self.entries.remove(at)) {
            (known.count, known.updated_ms, known.client) = (known.count + 1, entry.updated_ms, entry.client);
            self.entries.push_front(known);
            return;
        }
        (entry.id, entry.count) = (self.next, 1);
        self.next += 1;
        self.entries.push_front(entry);
        self.entries.truncate(limit);
    }

    /// Returns the entries, newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &AclLogEntry> {
        self.entries.iter()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str, at: i64) -> AclLogEntry {
        AclLogEntry {
            id: 0,
            count: 0,
            reason: "key",
            context: DenialContext::Toplevel,
            object: object.into(),
            user: b"u".to_vec(),
            client: String::new(),
            created_ms: at,
            updated_ms: at,
        }
    }

    #[test]
    fn what_is_alike_is_counted() {
        let mut log = DenialLog::default();
        for (object, at) in [("a", 0), ("b", 1), ("a", 2), ("a", 100_000), ("c", 100_001)] {
            log.add(entry(object, at), 3);
        }
        let told: Vec<_> = log.entries().map(|entry| (entry.id, entry.count, entry.updated_ms)).collect();
        assert_eq!(told, [(3, 1, 100_001), (2, 1, 100_000), (0, 2, 2)]);
    }
}
