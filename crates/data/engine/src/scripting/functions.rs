//! The code of the libraries of functions. The interpreter of each thread follows what changes.

use redoubt_clock::steady_ms;
use redoubt_locks::Mutex;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Removals that are remembered: interpreters that have missed more begin anew.
const GONE_MAX: usize = 1000;
/// Time in which a client may still be deleting a library on the other shards, milliseconds.
const DELETION_MS: i64 = 600_000;

/// Source code of the libraries loaded with FUNCTION LOAD.
#[derive(Debug, Default)]
pub struct Functions {
    libraries: Mutex<LibrarySources>,
    /// Number of the last change.
    version: AtomicU64,
}

/// The state behind the lock of `Functions`: the code and name of each library, and the recent removals, all by version.
#[derive(Debug, Default)]
struct LibrarySources {
    /// By the version in which they came.
    codes: BTreeMap<u64, Arc<[u8]>>,
    /// The version in which each came.
    names: HashMap<Vec<u8>, u64>,
    /// Names of those that were removed, with the version.
    gone: VecDeque<(u64, Vec<u8>)>,
    /// Removals up to this version are forgotten.
    gone_after: u64,
    /// The hashes of the last libraries that commands have deleted, each with the time by `steady_ms`.
    deleted: VecDeque<(u64, i64)>,
}

/// The function libraries that were removed and added since an earlier version.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct LibraryChanges {
    /// The present version.
    pub(crate) version: u64,
    /// True if all earlier libraries are gone.
    pub(crate) replaces_all: bool,
    /// Names of libraries that are gone.
    pub(crate) gone: Vec<Vec<u8>>,
    /// Code of the libraries that came, in this order.
    pub(crate) came: Vec<Arc<[u8]>>,
}

/// Returns the name that the first line of a library gives it: `#!lua name=...`. The line need not be valid, since a file may
/// have libraries of other engines.
pub fn library_name(library: &[u8]) -> Vec<u8> {
    let first = library.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let words = redoubt_resp::split_line(first).unwrap_or_default();
    words.iter().find_map(|word| redoubt_script::declared_name(word)).unwrap_or_default().into()
}

fn hash_of(code: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(code)
}

impl LibrarySources {
    fn add(&mut self, version: u64, code: Vec<u8>) {
        let replaced = self.names.insert(library_name(&code), version);
        replaced.map(|version| self.codes.remove(&version));
        self.codes.insert(version, code.into());
    }
}

impl Functions {
    /// The version of the last change.
    pub fn version(&self) -> u64 {
        self.version.load(Relaxed)
    }

    /// Replaces all libraries with these.
    pub fn set(&self, codes: Vec<Vec<u8>>) {
        let mut libraries = self.libraries.lock();
        *libraries = LibrarySources { gone_after: self.next(), ..LibrarySources::default() };
        codes.into_iter().for_each(|code| libraries.add(self.next(), code));
    }

    /// Adds libraries, in place of those of the same name.
    pub fn add(&self, codes: Vec<Vec<u8>>) {
        let mut libraries = self.libraries.lock();
        codes.into_iter().for_each(|code| libraries.add(self.next(), code));
    }

    /// Removes the library of this name. False if there is none.
    pub fn remove(&self, name: &[u8]) -> bool {
        let mut libraries = self.libraries.lock();
        let Some(version) = libraries.names.remove(name) else { return false };
        let code = libraries.codes.remove(&version);
        libraries.deleted.truncate(GONE_MAX);
        code.inspect(|code| libraries.deleted.push_front((hash_of(code), steady_ms())));
        libraries.gone.push_back((self.next(), name.to_vec()));
        if libraries.gone.len() > GONE_MAX
            && let Some((version, _)) = libraries.gone.pop_front()
        {
            libraries.gone_after = version;
        }
        true
    }

    /// Removes all libraries, as FUNCTION FLUSH does.
    pub(crate) fn flush(&self) {
        let mut libraries = self.libraries.lock();
        let flushed = libraries.codes.values().map(|code| (hash_of(code), steady_ms()));
        let deleted = flushed.chain(libraries.deleted.iter().copied()).take(GONE_MAX).collect();
        *libraries = LibrarySources { gone_after: self.next(), deleted, ..LibrarySources::default() };
    }

    /// True if a command has deleted a library with this code so recently that other shards may still have it.
    pub(crate) fn was_just_deleted(&self, code: &[u8]) -> bool {
        let (hash, since) = (hash_of(code), steady_ms() - DELETION_MS);
        self.libraries.lock().deleted.iter().any(|(deleted, at)| *deleted == hash && *at > since)
    }

    /// Increments and returns the version. The caller holds the lock.
    fn next(&self) -> u64 {
        self.version.fetch_add(1, Relaxed) + 1
    }

    /// The code of the library of this name.
    pub fn get(&self, name: &[u8]) -> Option<Arc<[u8]>> {
        let libraries = self.libraries.lock();
        libraries.codes.get(libraries.names.get(name)?).cloned()
    }

    /// Returns the code of all libraries, in the order of loading.
    pub fn all(&self) -> Vec<Vec<u8>> {
        self.libraries.lock().codes.values().map(|code| code.to_vec()).collect()
    }

    /// Returns the number of libraries and the bytes of their code.
    pub fn figures(&self) -> (usize, usize) {
        let libraries = self.libraries.lock();
        (libraries.codes.len(), libraries.codes.values().map(|code| code.len()).sum())
    }

    /// Returns the changes since this version; without a version, all libraries.
    pub(crate) fn changes(&self, since: Option<u64>) -> LibraryChanges {
        let libraries = self.libraries.lock();
        let known = since.filter(|since| *since >= libraries.gone_after);
        let since = known.unwrap_or(0);
        let gone = libraries.gone.iter().rev().take_while(|(version, _)| *version > since);
        LibraryChanges {
            version: self.version(),
            replaces_all: known.is_none(),
            gone: gone.map(|(_, name)| name.clone()).collect(),
            came: libraries.codes.range(since + 1..).map(|(_, code)| Arc::clone(code)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(name: &str, rest: &str) -> Vec<u8> {
        format!("#!lua name={name}\n{rest}").into_bytes()
    }

    fn names(codes: &[Arc<[u8]>]) -> Vec<String> {
        codes.iter().map(|code| String::from_utf8_lossy(&library_name(code)).into_owned()).collect()
    }

    #[test]
    fn only_what_has_changed_is_told() {
        let functions = Functions::default();
        functions.add(vec![code("a", "1"), code("b", "1")]);
        let all = functions.changes(None);
        assert!(all.replaces_all && names(&all.came) == ["a", "b"]);
        functions.add(vec![code("a", "2")]);
        assert!(functions.remove(b"b") && !functions.remove(b"b"));
        functions.add(vec![code("c", "1")]);
        let some = functions.changes(Some(all.version));
        assert_eq!(
            (some.replaces_all, &some.gone, names(&some.came)),
            (false, &vec![b"b".to_vec()], vec!["a".into(), "c".into()])
        );
        assert_eq!(
            functions.changes(Some(some.version)),
            LibraryChanges { version: some.version, ..LibraryChanges::default() }
        );
        assert_eq!(functions.get(b"a").as_deref(), Some(&*code("a", "2")));
        assert_eq!(functions.figures(), (2, 2 * code("a", "2").len()));
        functions.set(vec![code("d", "1")]);
        let other = functions.changes(Some(some.version));
        assert!(other.replaces_all && names(&other.came) == ["d"]);
    }

    #[test]
    fn whoever_has_missed_too_many_removals_begins_anew() {
        let functions = Functions::default();
        functions.add((0..=GONE_MAX).map(|at| code(&format!("l{at}"), "")).collect());
        let before = functions.version();
        (0..GONE_MAX).for_each(|at| assert!(functions.remove(format!("l{at}").as_bytes())));
        assert!(!functions.changes(Some(before)).replaces_all);
        functions.remove(format!("l{GONE_MAX}").as_bytes());
        assert!(functions.changes(Some(before)).replaces_all);
    }
}
