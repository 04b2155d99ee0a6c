//! redis.conf: lines of words, quotes, includes; and the same from the command line.
//!
//! Format: <https://redis.io/docs/latest/operate/oss_and_stack/management/config-file/>

use super::Config;
use super::table::{self, SETTINGS};
use super::text::{self, split_words};
use super::user;
use super::value::{ValueKind, os_reason};
use redoubt_acl::DEFAULT;
use redoubt_commands::table::lookup;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// One `rename-command` line: a command's name and its new name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rename {
    /// The command's name.
    pub from: String,
    /// Its new name; empty: the command is gone.
    pub to: String,
}

/// Error for an invalid line of configuration: its location, its text and the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}\n>>> '{line}'\n{reason}")]
pub struct FileError {
    /// Location of the line.
    pub place: Place,
    /// The line, without blanks around it.
    pub line: String,
    /// Description of the error.
    pub reason: String,
}

/// Location of a line of configuration, for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A file, and the line in it from 1.
    File(PathBuf, usize),
    /// Standard input, and the line in it from 1.
    Stdin(usize),
    /// An option of the command line.
    CommandLine,
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Place::File(path, line) => {
                write!(f, "Reading the configuration file, at line {line} of {}", path.display())
            }
            Place::Stdin(line) => {
                write!(f, "Reading the configuration file, at line {line} of the standard input")
            }
            Place::CommandLine => f.write_str("Reading the options of the command line"),
        }
    }
}

/// Includes within includes before a loop is assumed.
const INCLUDE_DEPTH_MAX: usize = 16;

/// Reads configuration line by line into a `Config`.
pub struct Reader<'c> {
    config: &'c mut Config,
    /// Settings given since the reader began: the first line of one that accumulates replaces its default.
    seen: Vec<bool>,
    depth: usize,
    /// Others follow before `finish`.
    is_part: bool,
    /// Errors for unsupported values, dropped if a later line gives the setting another value.
    faults: Vec<(usize, FileError)>,
    /// The password in the default user's line, and the error if `requirepass` turns out to say something else.
    default_user: Option<(Option<String>, FileError)>,
    /// Location of the `aclfile` line, for error reports.
    acl_file: Option<FileError>,
}

impl Config {
    /// Returns a reader that applies configuration lines to this configuration. All lines that it reads belong together.
    #[doc(hidden)]
    pub fn reader(&mut self) -> Reader<'_> {
        let seen = vec![false; SETTINGS.len()];
        Reader {
            config: self,
            seen,
            depth: 0,
            is_part: false,
            faults: Vec::new(),
            default_user: None,
            acl_file: None,
        }
    }

    /// Returns the default configuration with the file at `path` applied. CONFIG REWRITE will write to that file.
    pub fn from_file(path: &Path) -> Result<Config, LoadError> {
        let mut config = Config::new();
        config.reader().file(path)?;
        config.file = Some(std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf()));
        Ok(config)
    }

    /// Names the file CONFIG REWRITE writes.
    #[doc(hidden)]
    pub fn set_file(&mut self, path: PathBuf) {
        self.file = Some(path);
    }
}

/// Error while loading a configuration file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The file itself cannot be read.
    #[error("Fatal error, can't open config file '{}': {reason}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        reason: String,
    },
    /// A line is wrong.
    #[error(transparent)]
    Line(#[from] FileError),
}

impl Reader<'_> {
    /// Prepares for several sources in a row: a value that a later source overrides is no error. `finish` reports the
    /// remaining errors.
    #[must_use]
    pub fn in_parts(mut self) -> Self {
        self.is_part = true;
        self
    }

    /// Reads a whole file.
    pub fn file(&mut self, path: &Path) -> Result<(), LoadError> {
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
        let bytes = std::fs::read(&path)
            .map_err(|error| LoadError::Open { path: path.clone(), reason: os_reason(&error) })?;
        self.lines(&text::decode_text(&bytes), |line| Place::File(path.clone(), line))?;
        Ok(())
    }

    /// Reads lines that came over standard input.
    pub fn stdin(&mut self, text: &str) -> Result<(), FileError> {
        self.lines(text, Place::Stdin)
    }

    /// Reads one option of the command line: a setting's name and its values.
    pub fn option(&mut self, words: &[String]) -> Result<(), FileError> {
        self.words(words, &|reason| {
            let values = words[1..].iter().map(|word| format!(" \"{word}\""));
            let line = words[..1].iter().cloned().chain(values).collect();
            FileError { place: Place::CommandLine, line, reason }
        })?;
        if let Some((index, _)) = table::find(&words[0]) {
            self.config.overridden[index] = true;
        }
        if let [directive, name, ..] = words
            && directive.eq_ignore_ascii_case("user")
        {
            self.config.outside_users.push(format!("user {name}"));
        }
        self.end_of_source()
    }

    /// Ends the reading that `in_parts` began, and runs the checks that need all sources.
    ///
    /// # Errors
    /// The first line that cannot be held to, all sources taken together.
    pub fn finish(mut self) -> Result<(), FileError> {
        self.is_part = false;
        self.end_of_source()
    }

    /// Parses and applies each line of a text. `place` maps a line number, counted from 1, to its location for errors.
    fn lines(&mut self, text: &str, place: impl Fn(usize) -> Place) -> Result<(), FileError> {
        for (at, line) in text::lines(text).enumerate() {
            // Files that were put together have byte-order marks within.
            let line = line.trim_matches([' ', '\t', '\u{feff}']);
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let fail = |reason| FileError { place: place(at + 1), line: line.into(), reason };
            if line.contains('\0') {
                return Err(fail("the line holds zero bytes, as UTF-16 does: save the file as UTF-8".into()));
            }
            let words =
                split_words(line).ok_or_else(|| fail("Unbalanced quotes in configuration line".into()))?;
            if !words.is_empty() {
                self.words(&words, &fail)?;
            }
        }
        self.end_of_source()
    }

    /// Runs the checks that need all lines, once the last source has been read.
    fn end_of_source(&mut self) -> Result<(), FileError> {
        if self.depth > 0 || self.is_part {
            return Ok(());
        }
        if let Some((_, fault)) = self.faults.first() {
            return Err(fault.clone());
        }
        if let Some((password, error)) = &self.default_user {
            let requirepass = self.config.text("requirepass");
            if let Some(password) = password.as_ref().filter(|_| requirepass.is_empty()) {
                self.config.note("requirepass", password);
                // The file itself has this password, in the line of the default user.
                table::find("requirepass").inspect(|(index, _)| self.config.note_share(*index, password));
            }
            let line = self.config.user_lines().find(|user| user.name() == DEFAULT);
            if let Some(reason) = line.and_then(|user| user::contradiction(user, &requirepass)) {
                return Err(FileError { reason: reason.into(), ..error.clone() });
            }
        }
        match &self.acl_file {
            Some(error) if !self.config.text("aclfile").is_empty() => {
                self.config.users().map(drop).map_err(|reason| FileError { reason, ..error.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Applies one line. `fail` builds the line's error from a reason.
    fn words(&mut self, words: &[String], fail: &dyn Fn(String) -> FileError) -> Result<(), FileError> {
        const BAD: &str = "Bad directive or wrong number of arguments";
        let name = words[0].to_ascii_lowercase();
        let values: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        let has_comment = values.iter().skip(1).any(|value| value.starts_with('#'));
        let explained = |reason: String| match has_comment {
            true => fail(format!("{reason}; a comment needs a line of its own")),
            false => fail(reason),
        };
        match (name.as_str(), values.as_slice()) {
            ("include", [pattern]) => return self.include(pattern, fail),
            ("rename-command", [from, to]) => {
                // It may have got the name by an earlier line.
                let has_name = |rename: &Rename| rename.to.eq_ignore_ascii_case(from);
                if lookup(from.as_bytes()).is_none() && !self.config.renames.iter().any(has_name) {
                    return Err(fail(format!("No such command in rename-command: '{from}'")));
                }
                self.config.renames.push(Rename { from: (*from).into(), to: (*to).into() });
            }
            ("user", rules) => {
                let (user, password) = user::parse(rules, false).map_err(explained)?;
                if self.config.user_lines().any(|other| other.name() == user.name()) {
                    return Err(fail("a user can only be defined once".into()));
                }
                if user.name() == DEFAULT {
                    self.default_user = Some((password, fail(String::new())));
                }
                let (with_channels, _) = user::parse(rules, true).unwrap_or_else(|_| (user.clone(), None));
                self.config.users.push([user, with_channels].map(Arc::new));
            }
            ("loadmodule", _) => return Err(fail("modules are not supported".into())),
            ("sentinel", _) => {
                return Err(fail("this is no Sentinel: sentinel directives are not supported".into()));
            }
            (name, _) if table::IGNORED.contains(&name) => {}
            (name, values) => {
                let (index, name) = table::find(name).ok_or_else(|| explained(BAD.into()))?;
                self.setting(index, values, fail).map_err(explained)?;
                if name == "aclfile" {
                    self.acl_file = Some(fail(String::new()));
                }
            }
        }
        Ok(())
    }

    fn setting(
        &mut self,
        index: usize,
        values: &[&str],
        fail: &dyn Fn(String) -> FileError,
    ) -> Result<(), String> {
        let setting = SETTINGS[index];
        let fresh = setting.kind == ValueKind::Save && !self.seen[index];
        let before = (setting.kind.accumulates() && !fresh).then(|| self.config.values[index].clone());
        self.seen[index] = true;
        self.faults.retain(|(other, _)| *other != index);
        match setting.kind.parse(values, before.as_ref()) {
            Ok(value) => {
                if let Err(reason) = setting.check(&value) {
                    self.faults.push((index, fail(reason)));
                }
                self.config.values[index] = value;
                self.config.named[index] = true;
                self.config.note_share(index, values.first().unwrap_or(&""));
            }
            // A folder of another machine's file does not matter if the command line names one of this.
            Err(reason) if setting.kind == ValueKind::Folder => self.faults.push((index, fail(reason))),
            Err(reason) => return Err(reason),
        }
        Ok(())
    }

    fn include(&mut self, pattern: &str, fail: &dyn Fn(String) -> FileError) -> Result<(), FileError> {
        if self.depth == INCLUDE_DEPTH_MAX {
            return Err(fail("includes are nested too deeply".into()));
        }
        self.depth += 1;
        for path in expand(Path::new(pattern)) {
            self.file(&path).map_err(|error| match error {
                LoadError::Line(error) => error,
                open @ LoadError::Open { .. } => fail(open.to_string()),
            })?;
        }
        self.depth -= 1;
        Ok(())
    }
}

/// The files a path with glob characters stands for, sorted; a path without them stands for itself, there or not.
fn expand(pattern: &Path) -> Vec<PathBuf> {
    let is_glob = |part: &std::ffi::OsStr| part.to_string_lossy().contains(['*', '?', '[']);
    let mut found = vec![PathBuf::new()];
    for part in pattern.components() {
        let part = part.as_os_str();
        if !is_glob(part) {
            found.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        found = found.iter().flat_map(|folder| matching(folder, part.to_string_lossy().as_bytes())).collect();
    }
    if is_glob(pattern.as_os_str()) {
        found.retain(|path| path.exists());
    }
    found
}

/// Entries of `folder` whose name fits `pattern`, sorted; hidden ones only if the pattern begins with a dot.
fn matching(folder: &Path, pattern: &[u8]) -> Vec<PathBuf> {
    let listed = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    let entries = std::fs::read_dir(listed).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name()).filter(|name| {
        let name = name.as_encoded_bytes();
        (pattern[0] == b'.' || name.first() != Some(&b'.')) && redoubt_store::glob::matches(pattern, name)
    });
    let mut found: Vec<PathBuf> = names.map(|name| folder.join(name)).collect();
    found.sort();
    found
}
