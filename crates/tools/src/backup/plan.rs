//! The checks before a restore. The step that writes takes a `CheckedRestore`, which only these checks make.

use super::completeness::{self, FileSummary};
use super::sender::{self, ExistingKeyPolicy, TargetFormat};
use super::series::{StoredBackup, is_series};
use super::setup::{DeploymentSetup, SETUP_FIELD};
use super::{ProgressLine, RestoreOptions, connect, shard_files};
use crate::connection::RemoteServer;
use crate::files::nameless_file;
use crate::holdings::{ServerHoldings, rules_of};
use crate::migrate::nodes::primaries;
use crate::migrate::requirements::{CheckExemptions, TargetRequirements};
use redoubt_config::Source;
use redoubt_persistence::rdb::{Reader, Record};
use redoubt_store::EncodingLimits;
use redoubt_store::search::codec::{DEFINITIONS_FIELD, UNREADABLE_FIELD, decode};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::Path;

/// Length of the mark that ends a transfer, which `redis-cli --rdb -` leaves behind the data.
const MARK_BYTES: usize = 40;

/// The files of a backup. Local ones stay open, so that a later `backup` cannot replace them between the check and the restore.
enum BackupFiles {
    /// The files that the operator has named one by one, or the contents of a pipe.
    Named(Vec<(String, File)>),
    Shards(Vec<(String, File)>),
    Stored(StoredBackup),
}

/// A reader of one file of a backup.
pub(super) type BackupReader<'f> = Reader<BufReader<Box<dyn Read + 'f>>>;

impl BackupFiles {
    fn find(place: Option<&str>, more: &[String], is_partial: bool) -> Result<BackupFiles, String> {
        let open = |path: &str| File::open(path).map_err(|error| format!("{path}: {error}"));
        if !more.is_empty() {
            let names = [place.unwrap_or("-")].into_iter().chain(more.iter().map(String::as_str));
            return names
                .map(|name| Ok((name.to_owned(), open(name)?)))
                .collect::<Result<_, _>>()
                .map(BackupFiles::Named);
        }
        let Some(path) = place else {
            return Ok(BackupFiles::Named(vec![("standard input".into(), spool(io::stdin().lock())?)]));
        };
        if is_series(path) {
            return StoredBackup::find(path).map(BackupFiles::Stored);
        }
        let shards = if Path::new(path).exists() { Vec::new() } else { shard_files::expected(path) };
        if !shards.is_empty() {
            let (present, missing): (Vec<_>, Vec<_>) =
                shards.into_iter().partition(|name| Path::new(name).exists());
            if let Some(name) = missing.first().filter(|_| !is_partial) {
                return Err(format!("{name} is missing. {}", completeness::PARTIAL_HINT));
            }
            let files = present.into_iter().map(|name| open(&name).map(|file| (name, file)));
            return files.collect::<Result<_, _>>().map(if is_partial {
                BackupFiles::Named
            } else {
                BackupFiles::Shards
            });
        }
        shard_files::refuse_ambiguity(path)?;
        let file = if Path::new(path).is_file() { open(path)? } else { spool(open(path)?)? };
        Ok(BackupFiles::Named(vec![(path.into(), file)]))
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
            BackupFiles::Named(files) | BackupFiles::Shards(files) => {
                files.iter().try_for_each(|(name, file)| local(name, file))
            }
            BackupFiles::Stored(backup) => {
                backup.files.iter().try_for_each(|name| read(name, backup.read(name)?))
            }
        }
    }

    /// Fails if the files do not belong together. Returns a text about the shards of the target that snapshots of its nodes lack.
    fn check_completeness(
        &self,
        summaries: &[FileSummary],
        target: &mut RemoteServer,
        is_partial: bool,
    ) -> Result<Option<String>, String> {
        match self {
            BackupFiles::Named(_) if summaries.iter().all(|file| file.origin.label.is_none()) => {
                completeness::check(summaries)?;
                return lacking_shards(summaries, target);
            }
            BackupFiles::Named(_) if summaries.len() == 1 || is_partial => {
                completeness::check_kinship(summaries)?;
                for (name, label) in
                    summaries.iter().filter_map(|file| Some((&file.name, file.origin.label.as_ref()?)))
                {
                    eprintln!(
                        "{name} is file {} of {} of a cluster's backup. Only its keys are restored.",
                        label.number, label.count
                    );
                }
            }
            BackupFiles::Shards(_) => {
                completeness::check(summaries).and_then(|()| completeness::check_coverage(summaries))?
            }
            BackupFiles::Named(_) | BackupFiles::Stored(_) => completeness::check(summaries)?,
        }
        Ok(None)
    }
}

/// Names the shards for which there is no snapshot, if the files are from the target's own cluster. The shards of another
/// cluster are not known, so the operator is only told.
fn lacking_shards(files: &[FileSummary], target: &mut RemoteServer) -> Result<Option<String>, String> {
    let Some(cluster) = files.iter().find_map(|file| file.origin.cluster.as_ref()) else { return Ok(None) };
    let present = Vec::from_iter(files.iter().filter_map(|file| file.origin.shard.as_deref()));
    if target.info("ha")?.get("ha_cluster_id") != cluster {
        eprintln!(
            "These files have only the keys of shard {} of a cluster. It may have had other shards.",
            present.join(", ")
        );
        return Ok(None);
    }
    let mut lacking = Vec::new();
    for mut primary in primaries(target)? {
        let ha = primary.info("ha")?;
        let me = ha
            .members()
            .into_iter()
            .filter(|node| node.id == ha.get("ha_node_id") && !present.contains(&&*node.shard));
        lacking.extend(me.map(|node| format!("shard {} ({})", node.shard, node.address)));
    }
    Ok((!lacking.is_empty())
        .then(|| format!("no snapshot was given for {} of this cluster", lacking.join(" and "))))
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
    /// The things besides keys that the target is to get.
    pub(super) holdings: ServerHoldings,
    pub(super) setup: DeploymentSetup,
    /// A text about the shards whose keys the files lack.
    pub(super) lacking: Option<String>,
}

impl CheckedRestore {
    /// Reads the whole backup, and checks it against the server.
    pub(super) fn check(server: &Source, options: &RestoreOptions) -> Result<CheckedRestore, String> {
        let (skips_unknown, existing) = (options.skip_unknown, options.existing());
        // A server that is not there is not waited for.
        connect(server)?;
        let mut target = RemoteServer::new(server);
        refuse_keys(&mut target, existing)?;
        let mut contents = BackupContents {
            format: TargetFormat::of(&mut target)?,
            skips_unknown,
            requirements: TargetRequirements::new(&mut target)?,
            holdings: ServerHoldings::default(),
            summaries: Vec::new(),
            setup: None,
        };
        let files = BackupFiles::find(options.common.file(), &options.more, options.partial)?;
        files.read(skips_unknown, |name, reader| contents.add_file(name, reader))?;
        let lacking = files.check_completeness(&contents.summaries, &mut target, options.partial)?;
        let mut setup = DeploymentSetup::decode(contents.setup.as_deref(), options.common.setup)?;
        setup.check(&mut target, existing, skips_unknown)?;
        // Reading may have taken long.
        refuse_keys(&mut target, existing)?;
        for mut shard in primaries(&mut target)? {
            contents.holdings.check_target(&mut shard, skips_unknown)?;
            if existing == ExistingKeyPolicy::Refused {
                contents.holdings.refuse_overwriting(&mut shard)?;
            }
        }
        contents.requirements.check(CheckExemptions::default())?;
        Ok(CheckedRestore { files, skips_unknown, holdings: contents.holdings, setup, lacking })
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
    format: TargetFormat,
    skips_unknown: bool,
    requirements: TargetRequirements,
    holdings: ServerHoldings,
    summaries: Vec<FileSummary>,
    /// The field with users and settings.
    setup: Option<Vec<u8>>,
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
                    sender::require(&record, self.format, &mut self.requirements)?;
                    self.holdings.add_calls(rules_of(&record.key, record.value.as_ref()));
                    keys += 1;
                }
                Record::Function(code) => self.holdings.add_library(code),
                Record::Aux(name, value) if name == DEFINITIONS_FIELD => {
                    self.holdings.add_calls(decode::<Vec<_>>(&value).map_err(|error| error.to_string())?)
                }
                Record::Aux(name, why) if name == UNREADABLE_FIELD && !self.skips_unknown => {
                    return Err(format!(
                        "search indexes cannot be read ({}). --skip-unknown leaves them out",
                        why.escape_ascii()
                    ));
                }
                Record::Aux(name, value) if name == SETUP_FIELD => self.setup = Some(value),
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
