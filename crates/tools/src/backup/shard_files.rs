//! The files of a cluster's backup: their names, and the label that says which of them belong together.

use redoubt_client::remote::slot_of;
use redoubt_persistence::rdb::{Options, Reader, Record, Writer};
use redoubt_store::EncodingLimits;
use std::fs::{self, File};
use std::path::Path;

/// Name of the auxiliary field with the label. Servers pass over it.
const LABEL_FIELD: &[u8] = b"redoubt-backup";

/// Returns an auxiliary field as a record of an RDB file.
pub(super) fn aux_record(name: &[u8], value: &str) -> Result<Vec<u8>, String> {
    let (mut writer, mut bytes) =
        (Writer::records(Options::default()).map_err(|error| error.to_string())?, Vec::new());
    writer.aux(name, value.as_bytes()).map_err(|error| error.to_string())?;
    writer.take_into(&mut bytes);
    Ok(bytes)
}

/// The backup that a file belongs to, the file's number from 1 on, and the number of files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ShardLabel {
    pub(super) backup: String,
    pub(super) number: usize,
    pub(super) count: usize,
}

impl ShardLabel {
    /// Returns the label of another file of the same backup.
    pub(super) fn of_file(&self, number: usize) -> ShardLabel {
        ShardLabel { number, ..self.clone() }
    }

    /// Returns the label and the slots of the shard as a record of an RDB file.
    pub(super) fn record(&self, slots: &[(u16, u16)]) -> Result<Vec<u8>, String> {
        let slots: Vec<String> = slots.iter().map(|(first, last)| format!("{first}-{last}")).collect();
        aux_record(
            LABEL_FIELD,
            &format!("{} {}/{} {}", self.backup, self.number, self.count, slots.join(",")),
        )
    }

    fn parse(text: &str) -> Option<(ShardLabel, Vec<(u16, u16)>)> {
        let [backup, number, count, slots] = text.split([' ', '/']).collect::<Vec<_>>()[..] else {
            return None;
        };
        let label = ShardLabel {
            backup: backup.to_owned(),
            number: number.parse().ok()?,
            count: count.parse().ok()?,
        };
        let range = |text: &str| {
            text.split_once('-').and_then(|(first, last)| first.parse().ok().zip(last.parse().ok()))
        };
        Some((label, slots.split(',').map(range).collect::<Option<_>>()?))
    }
}

/// The auxiliary fields that say where a file comes from.
#[derive(Default)]
pub(super) struct FileOrigin {
    /// `None` in the backup of a single server, and in those of earlier versions.
    pub(super) label: Option<ShardLabel>,
    /// The ranges of slots that the shard owned, if there is a label.
    slots: Option<Vec<(u16, u16)>>,
    /// The ids that a node of Redoubt's cluster writes into each snapshot.
    pub(super) cluster: Option<String>,
    pub(super) shard: Option<String>,
    /// Unix seconds.
    created: u64,
}

impl FileOrigin {
    pub(super) fn note(&mut self, name: &[u8], value: &[u8]) {
        let Ok(value) = str::from_utf8(value) else { return };
        match name {
            LABEL_FIELD => (self.label, self.slots) = ShardLabel::parse(value).unzip(),
            b"redoubt-shard" => {
                (self.cluster, self.shard) =
                    value.split_once('/').map(|(cluster, shard)| (cluster.into(), shard.into())).unzip()
            }
            b"ctime" => self.created = value.parse().unwrap_or(0),
            _ => {}
        }
    }

    /// True if another shard owned the key. Before and after a move of slots, a shard holds partial or outdated copies of such keys.
    pub(super) fn is_stray(&self, key: &[u8]) -> bool {
        let slot = slot_of(key);
        self.slots
            .as_ref()
            .is_some_and(|slots| !slots.iter().any(|(first, last)| (*first..=*last).contains(&slot)))
    }

    /// Reads the beginning of a file. One that cannot be read has no fields.
    fn of(path: &str) -> FileOrigin {
        let mut origin = FileOrigin::default();
        let reader = File::open(path).ok().and_then(|file| Reader::new(file, EncodingLimits::default()).ok());
        for record in reader.into_iter().flatten() {
            let Ok(Record::Aux(name, value)) = record else { break };
            origin.note(&name, &value);
        }
        origin
    }
}

/// Returns the file name for a shard of a cluster: `path` with `-<number>` before its extension.
pub(super) fn of_shard(path: &str, number: usize) -> String {
    let folder = path.rfind('/').map_or(0, |at| at + 1);
    match path[folder..].rfind('.').filter(|at| *at > 0) {
        Some(at) => format!("{}-{number}{}", &path[..folder + at], &path[folder + at..]),
        None => format!("{path}-{number}"),
    }
}

/// Returns the name of a file while it is written.
pub(super) fn part_of(path: &str) -> String {
    format!("{path}.part")
}

/// Most shards that a cluster can have: one for each slot.
pub(super) const SLOTS: usize = 16384;

/// Returns the names that the files of the cluster's backup at `path` should have. Some of them may be missing.
pub(super) fn expected(path: &str) -> Vec<String> {
    /// Missing files in a row after which the search for further ones ends.
    const GAP_MAX: usize = 16;
    let first = FileOrigin::of(&of_shard(path, 1));
    let Some(label) = first.label else {
        let exists = |number: &usize| Path::new(&of_shard(path, *number)).exists();
        let last = std::iter::successors(Some(0), |last| (last + 1..=last + GAP_MAX).find(exists)).last();
        return (1..=last.unwrap_or(0)).map(|number| of_shard(path, number)).collect();
    };
    // The first file gets its name only when all are complete. So if `backup` was killed between its renames, the others count.
    let place = |number| {
        let (name, part) = (of_shard(path, number), part_of(&of_shard(path, number)));
        let is_in = |file: &str| FileOrigin::of(file).label == Some(label.of_file(number));
        if !is_in(&name) && is_in(&part) { part } else { name }
    };
    (1..=label.count.min(SLOTS)).map(place).collect()
}

/// Finishes the renames of a `backup` that was killed. Returns the files that are known to be of the backup at `path`.
pub(super) fn settle(path: &str) -> Result<Vec<String>, String> {
    let (first, mut files) = (FileOrigin::of(&of_shard(path, 1)), Vec::new());
    for (number, found) in (1..).zip(expected(path)) {
        let name = of_shard(path, number);
        if found != name {
            fs::rename(&found, &name).map_err(|error| format!("{found}: {error}"))?;
        }
        let origin = FileOrigin::of(&name);
        let belongs = match &first.label {
            Some(label) => origin.label == Some(label.of_file(number)),
            None => origin.label.is_none() && origin.cluster.is_some() && origin.cluster == first.cluster,
        };
        files.extend(belongs.then_some(name));
    }
    Ok(files)
}

/// Fails if the file at `path` would be restored in place of a later backup of a cluster under the same name.
pub(super) fn refuse_ambiguity(path: &str) -> Result<(), String> {
    let name = of_shard(path, 1);
    let first = FileOrigin::of(&name);
    if (first.label.is_some() || first.cluster.is_some())
        && Path::new(path).is_file()
        && first.created >= FileOrigin::of(path).created
    {
        return Err(format!(
            "{path} names two backups: that file, and one of a cluster that begins with {name}. Move one away"
        ));
    }
    Ok(())
}
