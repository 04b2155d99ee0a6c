//! The end position of an append-only file. A snapshot records it, to show later whether the file has grown since.

use std::fmt;

/// The end position of an append-only file, stored in a snapshot to tell at the next start which of the two is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Number of the base file.
    pub(super) base: u64,
    /// Number of the last incremental file.
    pub(super) incremental: u64,
    /// Bytes of the last file.
    pub(super) bytes: u64,
}

impl Mark {
    /// Reads what `Display` has written.
    pub fn parse(text: &str) -> Option<Mark> {
        let mut numbers = text.split('.').map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        let mark = Mark { base: next()?, incremental: next()?, bytes: next()? };
        numbers.next().is_none().then_some(mark)
    }

    /// True if this position is in the same file as `other`, and before it.
    pub fn is_short_of(self, other: Mark) -> bool {
        (self.base, self.incremental) == (other.base, other.incremental) && self.bytes < other.bytes
    }

    /// True if this position equals `earlier` or can follow from it. A new base may number its increments from 1 again.
    pub fn continues(self, earlier: Mark) -> bool {
        (self.base, self.incremental, self.bytes) >= (earlier.base, earlier.incremental, earlier.bytes)
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.base, self.incremental, self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::Mark;

    #[test]
    fn a_mark_tells_whether_the_file_went_on() {
        let mark = |text: &str| Mark::parse(text).unwrap();
        for (earlier, now, continues) in [
            ("1.1.50", "1.1.50", true),
            ("1.1.50", "1.1.51", true),
            ("1.1.50", "1.1.49", false),
            ("1.1.50", "2.2.0", true),
            ("1.1.50", "1.2.0", true),
            ("2.2.50", "1.1.500", false),
            ("2.1.0", "1.2.0", false),
            ("3.3.50", "4.1.0", true),
        ] {
            assert_eq!(mark(now).continues(mark(earlier)), continues, "{earlier} and then {now}");
        }
        assert_eq!(mark("3.4.5").to_string(), "3.4.5");
        assert!(["", "1.2", "1.2.x", "1.2.3.4"].iter().all(|text| Mark::parse(text).is_none()));
    }
}
