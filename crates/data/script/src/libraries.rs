//! Registry of function libraries, with an index from function to library.

use crate::library::Library;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

/// Registry of the loaded function libraries.
#[derive(Clone, Debug, Default)]
pub struct Libraries {
    by_name: BTreeMap<String, Library>,
    /// The library of each function.
    owners: HashMap<String, String>,
}

/// The name of a function as a key: case makes no difference.
pub(crate) fn key(name: &str) -> Cow<'_, str> {
    match name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        true => name.to_ascii_lowercase().into(),
        false => name.into(),
    }
}

impl Libraries {
    /// The library of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Library> {
        self.by_name.get(name)
    }

    /// Returns all libraries, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.by_name.values()
    }

    /// Returns the number of functions of all libraries.
    #[must_use]
    pub fn functions(&self) -> usize {
        self.owners.len()
    }

    /// Adds a library, in place of the one of that name.
    ///
    /// # Errors
    /// When another library has a function of the same name. Nothing has changed then.
    pub fn add(&mut self, library: Library) -> Result<(), String> {
        self.check(&library)?;
        self.remove(&library.name);
        let names = library.functions.iter().map(|function| key(&function.name).into_owned());
        self.owners.extend(names.map(|function| (function, library.name.clone())));
        self.by_name.insert(library.name.clone(), library);
        Ok(())
    }

    /// Checks whether a library could be added.
    ///
    /// # Errors
    /// When another library has a function of the same name.
    pub fn check(&self, library: &Library) -> Result<(), String> {
        let is_taken = |name: &str| self.owners.get(&*key(name)).is_some_and(|owner| *owner != library.name);
        match library.functions.iter().find(|function| is_taken(&function.name)) {
            Some(taken) => Err(format!("ERR Function {} already exists", taken.name)),
            None => Ok(()),
        }
    }

    /// Removes the library of this name, if there is one.
    pub fn remove(&mut self, name: &str) -> Option<Library> {
        let library = self.by_name.remove(name)?;
        for function in &library.functions {
            self.owners.remove(&*key(&function.name));
        }
        Some(library)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FunctionInfo, ScriptFlags};

    fn library(name: &str, functions: &[&str]) -> Library {
        let info = |name: &&str| FunctionInfo {
            name: (*name).to_owned(),
            description: None,
            flags: ScriptFlags::default(),
        };
        Library { name: name.into(), functions: functions.iter().map(info).collect() }
    }

    #[test]
    fn a_function_has_one_library_whatever_its_case() {
        let mut libraries = Libraries::default();
        libraries.add(library("one", &["a", "B"])).unwrap();
        assert_eq!(libraries.add(library("two", &["b"])), Err("ERR Function b already exists".into()));
        libraries.add(library("one", &["c"])).unwrap();
        libraries.add(library("two", &["b", "A"])).unwrap();
        assert_eq!((libraries.iter().len(), libraries.functions()), (2, 3));
        assert!(libraries.remove("two").is_some() && libraries.remove("two").is_none());
        assert_eq!(libraries.functions(), 1);
    }
}
