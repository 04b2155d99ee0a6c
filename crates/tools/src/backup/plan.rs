//! The checks before a restore. The step that writes takes a `CheckedRestore`, which only these checks make.

use super::completeness::{self, FileSummary};
use super::sender::{self, ExistingKeyPolicy};
use super::series::{StoredBackup, is_series};
use super::{ProgressLine, connect, shard_files};
use crate::files::nameless_file;
use crate::migrate::indexes;
use crate::migrate::libraries::{self, NamedLibraries};
use crate::migrate::nodes::primaries;
use crate::migrate::requirements::{CheckExemptions, TargetRequirements};
use crate::migrate::server::RemoteServer;
use redoubt_server::config::Source;
use redoubt_server::persistence::rdb::{Reader, Record};
use redoubt_server::store::EncodingLimits;
use redoubt_server::store::search::OwnedCall;
use redoubt_server::store::search::codec::{DEFINITIONS_FIELD, UNREADABLE_FIELD, decode};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::Path;

/// Length of the mark that ends a transfer, which `redis-cli --rdb -` leaves behind the data.
const MARK_BYTES: usize = 40;

/// The files of a backup. Local ones stay open, so that a later `backup` cannot replace them between the check and the restore.
enum BackupFiles {
    /// One file that the operator has named, or the contents of a pipe.
    Single(String, File),
    Shards(Vec<(String, File)>),
    Stored(StoredBackup),
}

/// A reader of one file of a backup.
pub(super) type BackupReader<'f> = Reader<BufReader<Box<dyn Read + 'f>>>;

impl BackupFiles {
    fn find(place: Option<&str>) -> Result<BackupFiles, String> {
        let Some(path) = place else {
            return Ok(BackupFiles::Single("standard input".into(), spool(io::stdin().lock())?));
        };
        if is_series(path) {
            return StoredBackup::find(path).map(BackupFiles::Stored);
        }
        let open = |path: &str| File::open(path).map_err(|error| format!("{path}: {error}"));
        let shards = if Path::new(path).exists() { Vec::new() } else { shard_files::expected(path) };
        if !shards.is_empty() {
            let files = shards.into_iter().map(|name| open(&name).map(|file| (name, file)));
            return files.collect::<Result<_, _>>().map(BackupFiles::Shards);
        }
        shard_files::refuse_ambiguity(path)?;
        let file = if Path::new(path).is_file() { open(path)? } else { spool(open(path)?)? };
        Ok(BackupFiles::Single(path.into(), file))
    }

    fn read(
        &self,
        skips_unknown: bool,
        mut each: impl FnMut(&str, BackupReader<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut read = |name: &str, source: Box<dyn Read + '_>| {
            let reader = Reader::new(BufReader::new(source), EncodingLimits::default());
            let mut reader = reader.map_err(|error| format!("{name} is no RDB file: {error}"))?;
            reader.skip_unknown(skips_unknown);
            each(name, reader).map_err(|why| format!("{name}: {why}"))
        };
        let mut local = |name: &str, mut file: &File| {
            file.rewind().map_err(|error| format!("{name}: {error}"))?;
            read(name, Box::new(file))
        };
        match self {
            BackupFiles::Single(name, file) => local(name, file),
            BackupFiles::Shards(files) => files.iter().try_for_each(|(name, file)| local(name, file)),
            BackupFiles::Stored(backup) => {
                backup.files.iter().try_for_each(|name| read(name, backup.read(name)?))
            }
        }
    }

    fn check_completeness(&self, summaries: &[FileSummary]) -> Result<(), String> {
        match self {
            BackupFiles::Single(name, _) => {
                for label in summaries.iter().filter_map(|file| file.origin.label.as_ref()) {
                    eprintln!(
                        "{name} is file {} of {} of a cluster's backup. Only its keys are restored.",
                        label.number, label.count
                    );
                }
                Ok(())
            }
            BackupFiles::Shards(_) => {
                completeness::check(summaries).and_then(|()| completeness::check_coverage(summaries))
            }
            BackupFiles::Stored(_) => completeness::check(summaries),
        }
    }
}

/// Copies a pipe to a temporary file, which can be read twice.
fn spool(mut pipe: impl Read) -> Result<File, String> {
    let copied = nameless_file().and_then(|mut file| io::copy(&mut pipe, &mut file).map(|_| file));
    copied.map_err(|error| {
        format!("the input cannot be kept in {} (TMPDIR): {error}", std::env::temp_dir().display())
    })
}

/// A backup that is complete and undamaged, and that its target can take.
pub(super) struct CheckedRestore {
    files: BackupFiles,
    skips_unknown: bool,
    libraries: NamedLibraries,
}

impl CheckedRestore {
    /// Reads the whole backup at `place`, or from standard input, and checks it against the server.
    pub(super) fn check(
        server: &Source,
        place: Option<&str>,
        skips_unknown: bool,
        existing: ExistingKeyPolicy,
    ) -> Result<CheckedRestore, String> {
        // A server that is not there is not waited for.
        connect(server)?;
        let mut target = RemoteServer::new(server);
        refuse_keys(&mut target, existing)?;
        let mut contents = BackupContents {
            is_for_redoubt: target.is_redoubt()?,
            skips_unknown,
            requirements: TargetRequirements::new(&mut target)?,
            libraries: NamedLibraries::new(),
            has_indexes: false,
            summaries: Vec::new(),
        };
        let files = BackupFiles::find(place)?;
        files.read(skips_unknown, |name, reader| contents.add_file(name, reader))?;
        files.check_completeness(&contents.summaries)?;
        // Reading may have taken long.
        refuse_keys(&mut target, existing)?;
        for mut shard in primaries(&mut target)? {
            libraries::check_support(&mut shard, &contents.libraries)?;
            if existing == ExistingKeyPolicy::Refused {
                libraries::refuse_overwriting(&mut shard, &contents.libraries)?;
            }
            if contents.has_indexes && !skips_unknown {
                indexes::check_support(&mut shard)?;
            }
        }
        contents.requirements.check(CheckExemptions::default())?;
        Ok(CheckedRestore { files, skips_unknown, libraries: contents.libraries })
    }

    pub(super) fn libraries(&self) -> &NamedLibraries {
        &self.libraries
    }

    /// Passes each file to `each`, with its name.
    pub(super) fn read(
        &self,
        each: impl FnMut(&str, BackupReader<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.files.read(self.skips_unknown, each)
    }
}

/// Fails if a shard has keys, unless the policy is to keep or replace existing keys.
fn refuse_keys(target: &mut RemoteServer, existing: ExistingKeyPolicy) -> Result<(), String> {
    for shard in primaries(target)?.iter().filter(|_| existing == ExistingKeyPolicy::Refused) {
        if let keys @ 1.. = shard.stored_keys()? {
            return Err(format!(
                "{} has data already ({keys} keys). --merge adds the keys that it lacks, --replace also gives the others the \
                 values of the file",
                shard.address.shown()
            ));
        }
    }
    Ok(())
}

/// The findings of the first pass over the files of a backup.
struct BackupContents {
    is_for_redoubt: bool,
    skips_unknown: bool,
    requirements: TargetRequirements,
    libraries: NamedLibraries,
    has_indexes: bool,
    summaries: Vec<FileSummary>,
}

impl BackupContents {
    fn add_file(&mut self, name: &str, mut reader: BackupReader<'_>) -> Result<(), String> {
        let mut summary = FileSummary { name: name.to_owned(), ..FileSummary::default() };
        let (mut keys, mut progress) = (0u64, ProgressLine::new());
        for record in &mut reader {
            match record.map_err(|error| error.to_string())? {
                Record::Key(record) if summary.origin.is_stray(&record.key) => {}
                Record::Key(record) => {
                    summary.add_key(record.db, &record.key);
                    sender::require(&record, self.is_for_redoubt, &mut self.requirements)?;
                    keys += 1;
                }
                Record::Function(code) => drop(self.libraries.insert(libraries::name_of(&code), code)),
                Record::Aux(name, value) if name == DEFINITIONS_FIELD => {
                    let calls: Vec<OwnedCall> = decode(&value).map_err(|error| error.to_string())?;
                    self.has_indexes |= !calls.is_empty();
                }
                Record::Aux(name, why) if name == UNREADABLE_FIELD && !self.skips_unknown => {
                    return Err(format!(
                        "search indexes cannot be read ({}). --skip-unknown leaves them out",
                        why.escape_ascii()
                    ));
                }
                Record::Aux(name, value) => summary.origin.note(&name, &value),
                Record::Unknown { .. } | Record::Select(_) | Record::Resize { .. } | Record::End => {}
            }
            progress.tell(|| format!("{keys} keys checked"));
        }
        self.summaries.push(summary);
        let (mut rest, source) = reader.into_rest();
        source.take(MARK_BYTES as u64 + 1).read_to_end(&mut rest).map_err(|error| error.to_string())?;
        let is_mark = rest.len() == MARK_BYTES && rest.iter().all(u8::is_ascii_hexdigit);
        if rest.is_empty() || is_mark {
            Ok(())
        } else {
            Err("more data follow the end of the snapshot, and would be left out".into())
        }
    }
}
