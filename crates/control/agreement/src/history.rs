//! The lines that the deployment has had for one item. Only this module reads and writes the numbers and texts of a `KnownLine`.

use crate::files::{FileLine, LineId};
use crate::state::{AgreedItem, Agreement, KnownLine, LineSource};

/// Most lines that are known of one item from one source. A file that is further behind counts as edited.
const LINES_MAX: usize = 32;

/// The place of a line in the history, from the earliest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LineVersion {
    Unknown,
    /// A node has had the line when it first read its source.
    Baseline,
    /// An edit or a save has brought the line. The number counts those of all items.
    Change(u64),
}

/// The writer of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineAuthor {
    /// An operator has written it into this source.
    Operator(LineSource),
    /// CONFIG REWRITE or ACL SAVE has written it. A single server and the records of earlier releases name no node.
    Server { node: Option<u64> },
}

/// A `KnownLine` with types.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PastLine<'a> {
    pub(crate) version: LineVersion,
    pub(crate) author: LineAuthor,
    pub(crate) id: LineId<'a>,
}

/// Known lines of one item, from the earliest.
#[derive(Clone)]
pub(crate) struct LineHistory<'a>(pub(crate) Vec<PastLine<'a>>);

impl<'a> LineHistory<'a> {
    fn filter(mut self, is_kept: impl Fn(LineAuthor) -> bool) -> Self {
        self.0.retain(|line| is_kept(line.author));
        self
    }

    pub(crate) fn saved(self) -> Self {
        self.filter(|author| matches!(author, LineAuthor::Server { .. }))
    }

    pub(crate) fn unsaved(self) -> Self {
        self.filter(|author| matches!(author, LineAuthor::Operator(_)))
    }

    pub(crate) fn written_in(self, source: LineSource) -> Self {
        self.filter(|author| author == LineAuthor::Operator(source))
    }

    pub(crate) fn without_saves_of_others(self, own: u64) -> Self {
        self.filter(|author| !matches!(author, LineAuthor::Server { node: Some(node) } if node != own))
    }

    /// Keeps the lines of which one in this source can be a copy. Servers save only into the configuration.
    pub(crate) fn copyable_to(self, source: LineSource) -> Self {
        if source == LineSource::Configuration { self } else { self.unsaved() }
    }

    pub(crate) fn latest(&self) -> Option<PastLine<'a>> {
        self.0.last().copied()
    }

    /// Returns the version of the latest line whose id `is_wanted`.
    pub(crate) fn version(&self, is_wanted: impl Fn(LineId<'a>) -> bool) -> LineVersion {
        self.0.iter().rfind(|line| is_wanted(line.id)).map_or(LineVersion::Unknown, |line| line.version)
    }

    pub(crate) fn version_of(&self, line: Option<&FileLine>) -> LineVersion {
        self.version(|id| id.names(line))
    }

    pub(crate) fn has(&self, id: LineId<'_>) -> bool {
        self.0.iter().any(|line| line.id == id)
    }
}

impl Agreement {
    pub(crate) fn history(&self, item: &AgreedItem) -> LineHistory<'_> {
        let lines = self.lines.get(item).into_iter().flatten().map(|line| PastLine {
            version: if line.version == 0 {
                LineVersion::Baseline
            } else {
                LineVersion::Change(line.version)
            },
            author: match line.source {
                LineSource::Saved => LineAuthor::Server { node: Some(line.saver).filter(|node| *node != 0) },
                source => LineAuthor::Operator(source),
            },
            id: LineId::parse(&line.id),
        });
        LineHistory(lines.collect())
    }

    /// Makes a line known as the latest of all.
    pub(crate) fn add_change(&mut self, item: &AgreedItem, author: LineAuthor, id: LineId<'_>) {
        let (source, saver) = match author {
            LineAuthor::Operator(source) => (source, 0),
            LineAuthor::Server { node } => (LineSource::Saved, node.unwrap_or(0)),
        };
        let latest = self.lines.values().filter_map(|lines| Some(lines.last()?.version)).max();
        let new = KnownLine { version: latest.unwrap_or(0) + 1, source, saver, id: id.stored() };
        let lines = self.lines.entry(item.clone()).or_default();
        lines.retain(|line| (line.source, line.saver, &line.id) != (source, saver, &new.id));
        lines.insert(new);
        // A baseline stays, or each node that still has it would make it known again.
        let changes = lines.iter().filter(|line| line.source == source && line.version > 0);
        let oldest = Vec::from_iter(changes.rev().skip(LINES_MAX).cloned());
        lines.retain(|line| !oldest.contains(line));
    }

    pub(crate) fn add_baseline(&mut self, item: &AgreedItem, source: LineSource, id: LineId<'_>) {
        let line = KnownLine { version: 0, source, saver: 0, id: id.stored() };
        self.lines.entry(item.clone()).or_default().insert(line);
    }
}
