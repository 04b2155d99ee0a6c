//! Chooses the files to load: the newest in the folder, even if the settings have changed since.
//!
//! Redis goes by `appendonly` alone. Switched on in the configuration it starts empty beside a full `dump.rdb`, and soon
//! overwrites that; switched off it goes back to the last snapshot. Here a snapshot says how far the append-only file had
//! got when it was made. Where it does not, because another server made it, the times of the files decide.

use super::LoadError;
use redoubt_durability::{AppendPosition, BASE_FIELD, BESIDE_FIELD};
use redoubt_persistence::aof::{Directory, Mark, find_others};
use redoubt_persistence::disk::{Folder, set_aside};
use redoubt_persistence::rdb::{Part, Reader, Record};
use redoubt_replicator::{Origin, Replicated};
use redoubt_store::EncodingLimits;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// A snapshot that was last written so many seconds after it was made has been copied, and the times of the files beside
/// it say as little.
const COPIED_AFTER_SECONDS: i64 = 3600;

/// The source from which the data is loaded: the RDB snapshot, an append-only file, or nothing.
pub(super) enum LoadSource {
    /// There are none.
    Nothing,
    /// In the file `dbfilename`.
    Snapshot,
    /// In an append-only file, which may have another name than the settings say.
    Log(Directory),
}

/// Metadata that decides whether a snapshot is newer than the append-only file, read without loading it: its creation
/// and modification time (Unix seconds), and the AOF position that it records.
#[derive(Clone, Copy, Debug, Default)]
struct RdbCandidate {
    made: Option<i64>,
    modified: Option<i64>,
    beside: Option<AppendPosition>,
    /// True if that position is known to be in this folder's append-only file, and not in another server's.
    has_same_base: bool,
}

/// End position and modification time of an append-only file, which decide whether it is newer than the snapshot.
#[derive(Clone, Copy, Debug)]
struct AofCandidate {
    mark: Mark,
    modified: Option<i64>,
}

/// True if the append-only file is newer than the snapshot. `appends` (`appendonly`) decides if both have the same data
/// or their order is unknown.
fn is_newer(log: &AofCandidate, snapshot: &RdbCandidate, appends: bool) -> bool {
    match snapshot.beside {
        Some(AppendPosition::Idle(mark)) if log.mark == mark => return false,
        Some(AppendPosition::Written(mark)) if log.mark == mark => return appends,
        Some(AppendPosition::Idle(mark) | AppendPosition::Written(mark)) if log.mark.continues(mark) => {
            return true;
        }
        Some(AppendPosition::Idle(mark) | AppendPosition::Written(mark))
            if snapshot.has_same_base && log.mark.is_short_of(mark) =>
        {
            return false;
        }
        _ => {}
    }
    let Some((written, made)) = log.modified.zip(snapshot.made) else { return appends };
    let is_copy = snapshot.modified.is_none_or(|modified| modified - made > COPIED_AFTER_SECONDS);
    // A log that only looks new must not replace the snapshot that was asked for.
    written >= made && (appends || !is_copy)
}

/// Finds the newest data, and logs it if the settings name another file.
///
/// # Errors
/// When the append-only file that the settings name cannot be read.
pub(super) fn find(shared: &Replicated) -> Result<LoadSource, LoadError> {
    let values = shared.values();
    let (folder, appends) = (shared.folder(), values.appendonly);
    let (file_name, folder_name) = (&values.appendfilename, &values.appenddirname);
    let name = &values.load.dbfilename;
    let has_snapshot = folder.exists(name).map_err(|error| LoadError::Io { file: name.clone(), error })?;
    let opened =
        Directory::open(Arc::clone(&folder), file_name, folder_name).map_err(|error| error.to_string());
    let base = opened.as_ref().ok().and_then(Directory::base_fingerprint);
    let snapshot = has_snapshot.then(|| describe(&*folder, name, base));
    let mark = snapshot
        .and_then(|snapshot| snapshot.beside)
        .map(|(AppendPosition::Idle(mark) | AppendPosition::Written(mark))| mark);
    let own_mark = mark.filter(|_| snapshot.is_some_and(|snapshot| snapshot.has_same_base));
    // Files with a gap may have the newest data whatever `appendonly` is, unless the snapshot was saved after they were given up.
    let is_given_up = matches!(snapshot.and_then(|snapshot| snapshot.beside), Some(AppendPosition::Idle(_)));
    let is_needed = appends || (opened.is_ok() && !is_given_up);
    let log = match opened.and_then(|directory| check_whole(directory, own_mark)) {
        Ok(directory) => match look(&directory) {
            // Loading it says what is wrong.
            Err(_) if appends => return Ok(LoadSource::Log(directory)),
            state => state.ok().flatten().map(|log| (directory, log)),
        },
        Err(error) if is_needed => return Err(LoadError::Append(error)),
        Err(error) => {
            tracing::warn!("The append-only file is not looked at, since appendonly is no: {error}");
            None
        }
    };
    let is_configured = log.is_some();
    let log = match log {
        None if appends => newest_other(&folder, file_name, folder_name),
        log => log,
    };
    let snapshot_is_older =
        |log: &AofCandidate| snapshot.is_none_or(|snapshot| is_newer(log, &snapshot, appends));
    Ok(match log {
        Some((directory, log)) if snapshot_is_older(&log) => {
            let path = directory.place();
            if is_configured && mark.is_some_and(|mark| !log.mark.continues(mark)) {
                // Only the times of the files speak against it, and the next save would replace it.
                let kept = set_aside::files(&*folder, std::slice::from_ref(name))
                    .map_err(|error| LoadError::Io { file: name.clone(), error })?;
                tracing::warn!("{name} may have data that {path} lacks. It is kept as {}", kept.concat());
            }
            if !appends {
                tracing::warn!("Loading {path} although appendonly is no: {name} is older or missing");
            } else if !is_configured {
                tracing::warn!(
                    "Loading {path}: {folder_name}/{file_name} does not exist yet and begins with that"
                );
            }
            LoadSource::Log(directory)
        }
        log if snapshot.is_some() => {
            if appends {
                let why = log.map_or("missing", |_| "older");
                tracing::warn!(
                    "Loading {name} although appendonly is yes: the append-only file is {why}, and begins anew"
                );
            }
            LoadSource::Snapshot
        }
        _ => LoadSource::Nothing,
    })
}

/// Returns the fields of the snapshot if the append-only file was not written after it, as after a clean stop. Redis states its position
/// in the replication stream only there.
pub(super) fn snapshot_with_same_data(shared: &Replicated, directory: &Directory) -> Origin {
    let (folder, name, mut origin) = (shared.folder(), &shared.values().load.dbfilename, Origin::default());
    let written = look(directory).ok().flatten().and_then(|log| log.modified);
    let is_current =
        written.zip(describe(&*folder, name, None).made).is_some_and(|(written, made)| written <= made);
    let source = folder.read(name).ok().filter(|_| is_current);
    if let Some(mut reader) = source.and_then(|source| Reader::new(source, EncodingLimits::default()).ok()) {
        while let Some(Ok(Part::Record(Record::Aux(field, value)))) = reader.next_part() {
            origin.note(&field, &value);
        }
    }
    origin
}

/// Refuses an append-only file with a gap. `mark` is the position that it had when the snapshot was saved.
fn check_whole(directory: Directory, mark: Option<Mark>) -> Result<Directory, String> {
    let folder = directory.folder_name();
    let unlisted = directory.unlisted_data().map_err(|error| format!("{folder}: {error}"))?;
    if !unlisted.is_empty() {
        return Err(format!(
            "{folder}/{} is missing or does not list {}. Add a line 'file NAME seq NUMBER type b' for a base file, or with \
             'type i' for an incremental file. To start without their data, move them out of the folder",
            directory.manifest_name(),
            unlisted.join(", ")
        ));
    }
    match mark.and_then(|mark| directory.shortened_before_end(mark)) {
        Some(entry) => Err(format!(
            "{folder}/{} is shorter than it was when the snapshot was saved. To start from the snapshot, move {folder} out of 'dir'",
            entry.name
        )),
        None => Ok(directory),
    }
}

fn look(directory: &Directory) -> std::io::Result<Option<AofCandidate>> {
    let state = directory.state()?;
    Ok(state.map(|(mark, modified)| AofCandidate { mark, modified: modified.and_then(unix_seconds) }))
}

fn unix_seconds(time: SystemTime) -> Option<i64> {
    time.duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs() as i64)
}

/// The append-only file that was written last under another name.
fn newest_other(
    folder: &Arc<dyn Folder>,
    file_name: &str,
    folder_name: &str,
) -> Option<(Directory, AofCandidate)> {
    let others = find_others(folder, file_name, folder_name).unwrap_or_default();
    let newest = others.into_iter().max_by_key(|other| other.state().ok()??.1)?;
    let log = look(&newest).ok()??;
    Some((newest, log))
}

/// Reads the fields at the beginning of a snapshot. One that cannot be read says nothing; loading it says why.
fn describe(folder: &dyn Folder, name: &str, base: Option<String>) -> RdbCandidate {
    let modified = folder.modified(name).ok().flatten().and_then(unix_seconds);
    let mut snapshot = RdbCandidate { modified, ..RdbCandidate::default() };
    let Some(mut reader) =
        folder.read(name).ok().and_then(|source| Reader::new(source, EncodingLimits::default()).ok())
    else {
        return snapshot;
    };
    while let Some(Ok(Part::Record(Record::Aux(field, value)))) = reader.next_part() {
        if field == b"ctime" {
            snapshot.made = std::str::from_utf8(&value).ok().and_then(|value| value.parse().ok());
        } else if field == BESIDE_FIELD.as_bytes() {
            snapshot.beside = AppendPosition::parse(&value);
        } else if field == BASE_FIELD.as_bytes() {
            snapshot.has_same_base = base.as_ref().is_some_and(|base| base.as_bytes() == value);
        }
    }
    snapshot
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(mark: &str, modified: i64) -> AofCandidate {
        AofCandidate { mark: Mark::parse(mark).unwrap(), modified: (modified != 0).then_some(modified) }
    }

    fn snapshot(made: i64, modified: i64, beside: &str) -> RdbCandidate {
        let some = |time| (time != 0).then_some(time);
        RdbCandidate {
            made: some(made),
            modified: some(modified),
            beside: AppendPosition::parse(beside.as_bytes()),
            has_same_base: false,
        }
    }

    /// Each line: the log, the snapshot, and whether the log is loaded with `appendonly` no and yes.
    #[test]
    fn the_newer_file_is_loaded_whatever_the_setting() {
        for (log, snapshot, expected, why) in [
            (log("1.1.9", 0), snapshot(0, 0, "idle 1.1.9"), [false, false], "it was switched off before"),
            (log("1.1.9", 500), snapshot(100, 100, "idle 1.1.9"), [false, false], "a copied folder"),
            (log("2.2.0", 0), snapshot(0, 0, "idle 1.1.9"), [true, true], "it was switched on again"),
            (log("1.1.9", 0), snapshot(0, 0, "written 1.1.9"), [false, true], "both have the same"),
            (log("1.1.12", 0), snapshot(0, 0, "written 1.1.9"), [true, true], "it went on"),
            (
                log("1.1.2", 50),
                snapshot(100, 101, "written 5.5.9"),
                [false, false],
                "another server's snapshot",
            ),
            (log("1.1.2", 50), snapshot(100, 101, ""), [false, false], "redis: a later snapshot"),
            (
                log("1.1.2", 200),
                snapshot(100, 101, ""),
                [true, true],
                "redis: writes after the last snapshot",
            ),
            (log("1.1.2", 9000), snapshot(100, 9001, ""), [false, true], "redis: a copied folder"),
            (log("1.1.2", 0), snapshot(100, 101, ""), [false, true], "no times"),
        ] {
            let found = [false, true].map(|appends| is_newer(&log, &snapshot, appends));
            assert_eq!(found, expected, "{why}");
        }
    }

    #[test]
    fn a_snapshot_says_what_was_beside_it() {
        let mark = Mark::parse("1.2.3").unwrap();
        for beside in [AppendPosition::Written(mark), AppendPosition::Idle(mark)] {
            assert_eq!(AppendPosition::parse(beside.to_string().as_bytes()), Some(beside));
        }
        assert!(
            ["", "idle", "idle 1.2", "gone 1.2.3"]
                .iter()
                .all(|text| AppendPosition::parse(text.as_bytes()).is_none())
        );
    }
}
