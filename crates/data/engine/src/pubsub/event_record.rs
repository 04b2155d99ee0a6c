//! The keyspace events of a commit as a record in the replication stream.
//!
//! The stream has results, from which a replica would make other events than the primary: `del` for a key that has expired. So
//! the primary of a deployment ends each commit with `PING <record>`. Its replicas publish that, and all other servers ignore it.

use redoubt_store::{Class, Event};

const PREFIX: &[u8] = b"redoubt-events:";

/// The database, name and key of an event.
pub(crate) type RecordedEvent<'r> = (usize, &'r [u8], &'r [u8]);

/// Returns the events that subscribers hear.
pub(crate) fn published(events: &[Event]) -> impl Iterator<Item = RecordedEvent<'_>> {
    let published = events.iter().filter(|event| event.class != Class::Changed);
    published.map(|event| (event.db, event.name.as_bytes(), &*event.key))
}

/// Returns the record of these events: for each, its database and the lengths of its name and key, and then these two.
pub fn encode(events: &[Event]) -> Vec<u8> {
    let mut record = PREFIX.to_vec();
    for (db, name, key) in published(events) {
        record.extend_from_slice(format!("{db} {} {} ", name.len(), key.len()).as_bytes());
        record.extend_from_slice(name);
        record.extend_from_slice(key);
    }
    record
}

/// Returns the events of a record; `None` if the message is none.
pub(crate) fn decode(message: &[u8]) -> Option<impl Iterator<Item = RecordedEvent<'_>>> {
    let mut rest = message.strip_prefix(PREFIX)?;
    Some(std::iter::from_fn(move || {
        let mut parts = rest.splitn(4, |byte| *byte == b' ');
        let mut number = || std::str::from_utf8(parts.next()?).ok()?.parse::<usize>().ok();
        let (db, name_len, key_len) = (number()?, number()?, number()?);
        let (name, behind) = parts.next()?.split_at_checked(name_len)?;
        let key;
        (key, rest) = behind.split_at_checked(key_len)?;
        Some((db, name, key))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_as_they_are_written() {
        let event = |class, name, key: &[u8]| Event { db: 12, class, name, key: key.into() };
        let events = [
            event(Class::Expired, "expired", b"1 2 \xff"),
            event(Class::Changed, "", b"k"),
            event(Class::Set, "spop", b""),
        ];
        let record = encode(&events);
        assert!(decode(&record).unwrap().eq([(12, &b"expired"[..], &b"1 2 \xff"[..]), (12, b"spop", b"")]));
        assert_eq!(decode(&encode(&[])).unwrap().count(), 0);
        assert_eq!(decode(&record[..record.len() - 1]).unwrap().count(), 1);
        assert!(decode(b"hello").is_none());
    }
}
