//! Checking append-only files: one, or all that a manifest names; and cutting off what a crash has left half written.

use super::{Console, rdb, tells_version};
use crate::files::{folder_of, sync_name, unused_name};
use redoubt_config::os_reason;
use redoubt_durability::aof::lock_for_repair;
use redoubt_durability::disk::DiskFolder;
use redoubt_persistence::aof::{CommandReader, Directory, Manifest};
use redoubt_persistence::{Error, ErrorKind, rdb as format};
use std::cell::Cell;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The time of a file's last change may be this much too early, because the kernel takes it from a clock that moves in ticks.
const FILE_CLOCK_LAG: Duration = Duration::from_millis(10);

/// Bytes of a manifest that are read.
const MANIFEST_MAX: u64 = 64 << 20;

/// Mode of the check: only inspect, repair, or truncate to a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AofCheckMode {
    Look,
    /// Cut off what is damaged; without asking if so.
    Fix {
        unasked: bool,
    },
    /// Cut off what was written after this time, Unix seconds.
    TruncateTo(i64),
}

/// Runs the AOF check with these command-line arguments. Returns true if the files are valid, or have been repaired.
pub(super) fn run(name: &str, args: &[String], console: &mut Console<'_>) -> bool {
    if tells_version(name, args, console) {
        return true;
    }
    let asked = match args {
        [file] => Some((AofCheckMode::Look, file)),
        [fix, file] if fix == "--fix" => Some((AofCheckMode::Fix { unasked: false }, file)),
        [fix, yes, file] if fix == "--fix" && yes == "--yes" => {
            Some((AofCheckMode::Fix { unasked: true }, file))
        }
        [truncate, at, file] if truncate == "--truncate-to-timestamp" => {
            at.parse().ok().map(|at| (AofCheckMode::TruncateTo(at), file))
        }
        _ => None,
    };
    let Some((action, file)) = asked.filter(|(_, file)| !file.starts_with("--")) else {
        eprintln!(
            "Usage: {name} [--fix [--yes]|--truncate-to-timestamp $timestamp] <file.manifest|file.aof>"
        );
        return false;
    };
    let path = PathBuf::from(file);
    let checked = match manifest_of(&path) {
        Ok(Some(manifest)) => check_all(&path, &manifest, action, console),
        Ok(None) => check_alone(&path, action, console),
        Err(error) => Err(error),
    };
    checked.inspect_err(|error| eprintln!("{error}")).is_ok()
}

/// Result of checking append-only files. The error tells the operator why the files are invalid.
type AofCheckResult = Result<(), String>;

fn cannot_open(path: &Path) -> impl Fn(io::Error) -> String {
    let path = path.display().to_string();
    move |error| format!("Cannot open file {path}: {}", os_reason(&error))
}

/// The manifest in a file; `None` if the file is something else.
fn manifest_of(path: &Path) -> Result<Option<Manifest>, String> {
    let mut text = Vec::new();
    let file = File::open(path).map_err(cannot_open(path))?;
    file.take(MANIFEST_MAX).read_to_end(&mut text).map_err(cannot_open(path))?;
    let named = path.extension().is_some_and(|extension| extension == "manifest");
    let looks = text.starts_with(b"file ") || text.starts_with(b"seq ") || text.starts_with(b"type ");
    if !named && !looks {
        return Ok(None);
    }
    match Manifest::parse(&text) {
        Ok(manifest) => Ok(Some(manifest)),
        Err(error) => Err(format!("Invalid AOF manifest file format: {}: {error}", path.display())),
    }
}

fn check_alone(path: &Path, action: AofCheckMode, console: &mut Console<'_>) -> AofCheckResult {
    console.say("Start checking Old-Style AOF");
    let empty =
        AofFileCheck { path, shown: path.display().to_string(), last: true, is_dated: &Cell::new(false) }
            .check(action, console)?;
    let state = if empty { "empty" } else { "valid" };
    console.say(format_args!("AOF {} is {state}", path.display()));
    Ok(())
}

fn check_all(
    path: &Path,
    manifest: &Manifest,
    action: AofCheckMode,
    console: &mut Console<'_>,
) -> AofCheckResult {
    console.say("Start checking Multi Part AOF");
    refuse_unlisted(path)?;
    let folder = path.parent().unwrap_or(Path::new(""));
    let last = manifest.files().last().map(|entry| entry.name.clone());
    let is_dated = &Cell::new(false);
    let check = |name: &str, what: &str, console: &mut Console<'_>| {
        let file = folder.join(name);
        let one = AofFileCheck {
            path: &file,
            shown: name.to_owned(),
            last: last.as_deref() == Some(name),
            is_dated,
        };
        let empty = one.check(action, console)?;
        console.say(format_args!("{what} AOF {name} is {}", if empty { "empty" } else { "valid" }));
        Ok::<(), String>(())
    };
    if let Some(base) = &manifest.base {
        let rdb = File::open(folder.join(&base.name)).is_ok_and(begins_as_rdb);
        let form = if rdb { "RDB" } else { "AOF" };
        console.say(format_args!("Start to check BASE AOF ({form} format)."));
        check(&base.name, "BASE", console)?;
    }
    if !manifest.incremental.is_empty() {
        console.say("Start to check INCR files.");
        for entry in &manifest.incremental {
            check(&entry.name, "INCR", console)?;
        }
    }
    console.say("All AOF files and manifest are valid");
    Ok(())
}

/// Fails if a server would refuse the manifest, because files with data are missing from it.
fn refuse_unlisted(path: &Path) -> AofCheckResult {
    let (folder, name) = (folder_of(path), path.file_stem().unwrap_or_default().to_string_lossy());
    let directory =
        Directory::open(Arc::new(DiskFolder::new(folder)), &name, ".").map_err(|error| error.to_string())?;
    let unlisted = directory.unlisted_data().map_err(cannot_open(folder))?;
    if unlisted.is_empty() {
        return Ok(());
    }
    Err(format!("The manifest does not name {}: it may have lost a line", unlisted.join(", ")))
}

fn begins_as_rdb(file: File) -> bool {
    let mut magic = Vec::new();
    file.take(6).read_to_end(&mut magic).is_ok() && format::begins(&magic)
}

/// One base or incremental append-only file to check: its path, its name in messages, and a flag for the last file.
struct AofFileCheck<'o> {
    path: &'o Path,
    /// Name of the file in messages.
    shown: String,
    /// No file follows: only this one may be cut.
    last: bool,
    /// True while the files so far end in a state that is known to be no later than the time asked for.
    is_dated: &'o Cell<bool>,
}

/// Result of scanning one append-only file: its size, the end of its intact part, any damage, and where to cut it by time.
struct AofScan {
    size: u64,
    /// Place after the last whole command outside of MULTI.
    intact: u64,
    /// The line there.
    line: u64,
    damage: Option<Error>,
    /// Place of the first annotation of a later time than asked for.
    later: Option<u64>,
    /// The time of the snapshot that the file begins with.
    created: Option<i64>,
    /// True if an annotation up to the time asked for was met.
    has_stamp: bool,
    /// True if there are commands before `later`.
    has_commands: bool,
}

impl AofFileCheck<'_> {
    /// Checks the file, and truncates it if asked to. Returns true if it is empty.
    fn check(&self, action: AofCheckMode, console: &mut Console<'_>) -> Result<bool, String> {
        let opened = cannot_open(self.path);
        let file = File::open(self.path).map_err(&opened)?;
        let size = file.metadata().map_err(&opened)?.len();
        if size == 0 && self.shown.ends_with(".base.rdb") {
            return Err(format!("{} is empty: it has lost its data", self.shown));
        }
        if size == 0 {
            if let AofCheckMode::TruncateTo(at) = action {
                self.check_time(None, at)?;
            }
            return Ok(true);
        }
        let scan = self.scan(file, size, action, console)?;
        match action {
            AofCheckMode::TruncateTo(at) if scan.damage.is_none() || scan.later.is_some() => {
                return self.truncate_to(&scan, at, console).map(|()| false);
            }
            _ => {}
        }
        if let Some(error) = &scan.damage {
            console.say(format_args!("0x{:>16x}: {}", error.offset, error.kind));
        }
        console.say(format_args!(
            "AOF analyzed: filename={}, size={size}, ok_up_to={}, ok_up_to_line={}, diff={}",
            self.shown,
            scan.intact,
            scan.line,
            size - scan.intact
        ));
        if scan.intact == size {
            return Ok(false);
        }
        match action {
            AofCheckMode::Fix { unasked } => self.fix(&scan, unasked, console).map(|()| false),
            _ => Err(format!("AOF {} is not valid. Use the --fix option to try fixing it.", self.shown)),
        }
    }

    /// Scans the whole file.
    fn scan(
        &self,
        mut file: File,
        size: u64,
        action: AofCheckMode,
        console: &mut Console<'_>,
    ) -> Result<AofScan, String> {
        let again = file.try_clone().map_err(cannot_open(self.path))?;
        let snapshot = begins_as_rdb(again);
        file.rewind().map_err(cannot_open(self.path))?;
        if !snapshot {
            return Ok(scan_commands(file, 0, size, action));
        }
        console.say(format_args!("[offset 0] Checking RDB file {}", self.shown));
        let Some(snapshot) = rdb::check(file, false, console) else {
            return Err(format!(
                "RDB preamble of AOF file is not sane, aborting. {} cannot be repaired here.",
                self.shown
            ));
        };
        console.say("RDB preamble is OK, proceeding with AOF tail...");
        Ok(AofScan {
            created: snapshot.created,
            ..scan_commands(snapshot.rest, snapshot.bytes, size, action)
        })
    }

    /// Notes whether the state at the end of this file, or at its cut, is known to be no later than `at`. Fails if it is known to
    /// be later, or if this is the last file and nothing is known. An empty file has no `scan`.
    fn check_time(&self, scan: Option<&AofScan>, at: i64) -> AofCheckResult {
        let created = scan.and_then(|scan| scan.created);
        if let Some(created) = created.filter(|created| *created > at) {
            return Err(format!(
                "AOF {} has the data of timestamp {created}, and nothing from before. Use that time or a later one, or a backup.",
                self.shown
            ));
        }
        // A file that has not changed since then needs no timestamps.
        let changed = fs::metadata(self.path).and_then(|file| file.modified()).ok();
        let is_older = changed
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok())
            .is_some_and(|time| (time + FILE_CLOCK_LAG).as_secs() as i64 <= at);
        let (has_stamp, has_commands) =
            scan.map_or((false, false), |scan| (scan.has_stamp, scan.has_commands));
        self.is_dated
            .set(is_older || has_stamp || (!has_commands && (created.is_some() || self.is_dated.get())));
        if self.last && !self.is_dated.get() {
            return Err(format!(
                "AOF {} has nothing that is known to be from before timestamp {at}: the last rewrite is later, or aof-timestamp-enabled was off.",
                self.shown
            ));
        }
        Ok(())
    }

    fn truncate_to(&self, scan: &AofScan, at: i64, console: &mut Console<'_>) -> AofCheckResult {
        if scan.later != Some(0) {
            self.check_time(Some(scan), at)?;
        }
        let Some(offset) = scan.later else {
            console.say(format_args!("Truncate nothing in AOF {} to timestamp {at}", self.shown));
            return Ok(());
        };
        if offset == 0 {
            let path = self.path.display();
            return Err(format!("AOF {path} has nothing before timestamp {at}, aborting..."));
        }
        if !self.last {
            return Err(format!(
                "Failed to truncate AOF {} to timestamp {at} to offset {offset} because it is not the last file.",
                self.shown
            ));
        }
        self.cut(scan, offset, console)?;
        console.say(format_args!("Successfully truncated AOF {} to timestamp {at}", self.shown));
        Ok(())
    }

    fn fix(&self, scan: &AofScan, unasked: bool, console: &mut Console<'_>) -> AofCheckResult {
        if !self.last {
            return Err(format!("Failed to truncate AOF {} because it is not the last file", self.shown));
        }
        if scan.intact == 0 && !self.begins_as_commands() {
            return Err(format!(
                "AOF {} does not begin as an append-only file or an RDB file does: it is left as it is",
                self.shown
            ));
        }
        let (size, intact) = (scan.size, scan.intact);
        console.say(format_args!(
            "This will shrink the AOF {} from {size} bytes, with {} bytes, to {intact} bytes",
            self.shown,
            size - intact
        ));
        if !unasked && !console.confirms() {
            return Err("Aborting...".into());
        }
        self.cut(scan, intact, console)?;
        console.say(format_args!("Successfully truncated AOF {}", self.shown));
        Ok(())
    }

    /// True if the file begins like a file of commands. Other files are left to the programs that wrote them.
    fn begins_as_commands(&self) -> bool {
        let mut first = [0];
        let read = File::open(self.path).and_then(|mut file| file.read_exact(&mut first));
        read.is_ok() && b"*#\r\n\0".contains(&first[0])
    }

    /// Truncates the file to `len` bytes, after saving the tail in a `.cut-from-<len>` file beside it.
    fn cut(&self, scan: &AofScan, len: u64, console: &mut Console<'_>) -> AofCheckResult {
        let failed =
            |error: io::Error| format!("Failed to truncate AOF {}: {}", self.shown, os_reason(&error));
        let file = OpenOptions::new().write(true).open(self.path).map_err(failed)?;
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let _lock = lock_for_repair(&DiskFolder::new(folder_of(self.path)), &name).map_err(|error| {
            match error.kind() {
                io::ErrorKind::WouldBlock => {
                    format!("Nothing is cut off: {name} is in use. Stop the server first")
                }
                _ => failed(error),
            }
        })?;
        let refuse_change = || match file.metadata().map_err(failed)?.len() == scan.size {
            true => Ok(()),
            false => Err(format!(
                "Nothing is cut off: {} has changed during the check. Stop the server first",
                self.shown
            )),
        };
        refuse_change()?;
        let kept = self.path.with_file_name(format!("{name}.cut-from-{len}"));
        self.keep_tail(len, &kept).map_err(|error| {
            let (kept, reason) = (kept.display(), os_reason(&error));
            format!("Nothing is cut off: what would go cannot be kept in {kept}: {reason}")
        })?;
        refuse_change()?;
        console.say(format_args!("What is cut off is kept in {}", kept.display()));
        file.set_len(len).and_then(|()| file.sync_all()).map_err(failed)
    }

    /// Copies the end of the file to `kept`. The tail of an earlier repair at the same offset gets a number.
    fn keep_tail(&self, from: u64, kept: &Path) -> io::Result<()> {
        let mut file = File::open(self.path)?;
        file.seek(io::SeekFrom::Start(from))?;
        if kept.is_file() {
            fs::rename(kept, unused_name(kept))?;
        }
        let mut copy = redoubt_fsync::private_file().write(true).create_new(true).open(kept)?;
        io::copy(&mut file, &mut copy)?;
        copy.sync_all()?;
        sync_name(kept)
    }
}

fn scan_commands(source: impl Read, offset: u64, size: u64, action: AofCheckMode) -> AofScan {
    let mut reader = CommandReader::new(source, offset, size);
    let mut scan = AofScan {
        size,
        intact: offset,
        line: 1,
        damage: None,
        later: None,
        created: None,
        has_stamp: false,
        has_commands: false,
    };
    // Lines up to `intact`; those of a MULTI that is open do not count yet.
    let (mut lines, mut counted) = (1, offset);
    loop {
        let (start, timestamp, found, commands) = match reader.next_chunk() {
            Ok(Some(chunk)) => {
                let found = memchr::memchr_iter(b'\n', chunk.bytes).count() as u64;
                (chunk.offset, chunk.timestamp, found, chunk.commands)
            }
            Ok(None) => break,
            Err(error) => {
                scan.damage = Some(error);
                break;
            }
        };
        if let AofCheckMode::TruncateTo(at) = action
            && timestamp.is_some_and(|found| found > at)
        {
            scan.later = Some(start);
            break;
        }
        scan.has_stamp |= timestamp.is_some();
        scan.has_commands |= commands > 0;
        lines += found + u64::from(timestamp.is_some());
        if reader.intact() > counted {
            (scan.line, counted) = (lines, reader.intact());
        }
    }
    scan.intact = reader.intact();
    if scan.damage.is_none() && scan.later.is_none() && scan.intact < size {
        scan.damage = Some(Error { offset: size, kind: ErrorKind::Truncated });
    }
    scan
}
