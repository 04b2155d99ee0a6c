//! The keys in which a member may differ from its primary, and the commands that add to them.

use crate::{LoggedCommand, Replicated};
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::{ConnectionOp, EngineOp, ReplicationOp, ScriptOp, ServerOp};
use redoubt_commands::spec::{DatabaseUse, KeyFlags, Run, internal};
use redoubt_durability::SOURCE_MARK;
use redoubt_engine::log::frame;
use redoubt_replication::{BranchPoint, NodeCommand};
use redoubt_store::Keyspace;
use std::collections::BTreeSet;

/// Memory of a name in the set, besides its bytes.
const NAME_BYTES: usize = 48;
/// Memory of all names.
const NAMES_BYTES_MAX: usize = 64 << 20;

/// The state that a logged command depends on, or changes.
enum CommandReach<'a> {
    /// No state that the copies must have in common.
    Nothing,
    /// These keys, each with true if it is written. `reads_others` is for SORT and its patterns.
    Keys { keys: Vec<(&'a [u8], bool)>, reads_others: bool },
    /// Whole databases, indexes, functions or scripts, regardless of the values of keys.
    Everything,
    /// Keys that cannot be told from the command.
    Unknown,
}

fn reach<'a>(space: &Keyspace, logged: &LoggedCommand<'a>) -> CommandReach<'a> {
    let (spec, args, mut found) = (logged.command.spec, logged.args, KeyList::new());
    match spec.run {
        Run::Data(_) if spec.flags.has(internal::LINKED_KEYS) && space.has_followed_links() => {
            CommandReach::Unknown
        }
        Run::Data(_) => match keys_of(spec, args, &mut found) {
            Err(_) => CommandReach::Unknown,
            Ok(_) if found.is_empty() => CommandReach::Everything,
            Ok(_) => CommandReach::Keys {
                keys: found.iter().map(|at| (args.get(at.index), !at.flags.has(KeyFlags::RO))).collect(),
                reads_others: spec.flags.has(internal::ALL_PARTITIONS),
            },
        },
        Run::Server(ServerOp::Connection(ConnectionOp::Ping))
            if args.len() > 1 && args.get(1).starts_with(SOURCE_MARK.as_bytes()) =>
        {
            CommandReach::Everything
        }
        Run::Engine(EngineOp::Function(_) | EngineOp::Script(ScriptOp::Flush)) => CommandReach::Everything,
        Run::Engine(
            EngineOp::Select
            | EngineOp::Multi
            | EngineOp::Exec
            | EngineOp::Publish
            | EngineOp::Spublish
            | EngineOp::Script(ScriptOp::Load),
        )
        | Run::Server(
            ServerOp::Connection(ConnectionOp::Ping) | ServerOp::Replication(ReplicationOp::Replconf),
        ) => CommandReach::Nothing,
        _ => CommandReach::Unknown,
    }
}

/// The names of the keys that a member cannot be trusted with. A name counts in every database, so MOVE and SWAPDB need no rules.
pub(crate) struct StaleKeys {
    names: BTreeSet<Box<[u8]>>,
    bytes: usize,
    /// The member has no keys in the databases from this number on.
    databases: usize,
}

impl StaleKeys {
    fn new(databases: usize) -> StaleKeys {
        StaleKeys { names: BTreeSet::new(), bytes: 0, databases }
    }

    /// Reads the arguments that `request` writes.
    pub(crate) fn parse(shared: &Replicated, arguments: &[&[u8]]) -> Option<(BranchPoint, StaleKeys)> {
        let [point, databases, names @ ..] = arguments else { return None };
        let mut stale = StaleKeys::new(
            str::from_utf8(databases)
                .ok()?
                .parse()
                .ok()
                .filter(|count| *count <= shared.keyspace.databases())?,
        );
        stale.add_written(names.iter().map(|name| (*name, true))).ok()?;
        Some((BranchPoint::parse(point)?, stale))
    }

    fn add_written<'a>(&mut self, keys: impl IntoIterator<Item = (&'a [u8], bool)>) -> Result<(), String> {
        for (name, _) in keys.into_iter().filter(|(_, is_written)| *is_written) {
            if self.names.insert(name.into()) {
                self.bytes += NAME_BYTES + name.len();
            }
            if self.bytes > NAMES_BYTES_MAX {
                return Err("too many keys differ".into());
            }
        }
        Ok(())
    }

    /// Returns the bytes of memory that the names take.
    pub(crate) fn memory(&self) -> usize {
        self.bytes
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.names.iter().map(|name| &**name)
    }

    /// Returns the databases in which the member may have keys.
    pub(crate) fn databases(&self) -> std::ops::Range<usize> {
        0..self.databases
    }

    /// Returns true if a command of the primary has the same result on the member. If not, the keys that it writes become stale.
    pub(crate) fn can_replay(
        &mut self,
        space: &Keyspace,
        logged: &LoggedCommand<'_>,
    ) -> Result<bool, String> {
        self.databases = self.databases.max(logged.db.map_or(0, |db| db + 1));
        if !matches!(logged.command.spec.databases, DatabaseUse::Selected) {
            // A key that looks like the number of a database only makes the patch longer.
            let named = logged
                .args
                .words()
                .iter()
                .filter_map(|word| str::from_utf8(word).ok()?.parse::<usize>().ok());
            self.databases = named
                .filter(|db| *db < space.databases())
                .fold(self.databases, |count, db| count.max(db + 1));
        }
        match reach(space, logged) {
            CommandReach::Nothing => Ok(true),
            CommandReach::Keys { keys, reads_others } => {
                let is_stale = |(name, _): &(&[u8], bool)| self.names.contains(*name);
                let differs = logged.db.is_none()
                    || (!self.names.is_empty() && (reads_others || keys.iter().any(is_stale)));
                if differs {
                    self.add_written(keys)?;
                }
                Ok(!differs)
            }
            CommandReach::Everything if logged.db.is_some() || !logged.changes_data() => Ok(true),
            CommandReach::Unknown if logged.db.is_some() && self.names.is_empty() => Ok(true),
            _ => Err(format!("the keys of {} are not known", logged.command.full_name)),
        }
    }
}

/// Returns a member's request to be rewound to `point`, or the reason why its writes since then cannot be undone.
pub(crate) fn request(shared: &Replicated, point: BranchPoint) -> Result<Vec<u8>, String> {
    let (replication, space) = (&shared.replication, &shared.keyspace);
    let cursor = replication
        .rewind_point(&[point])
        .filter(|own| *own == point)
        .and_then(|_| replication.log_cursor_at(point.offset));
    let mut cursor = cursor.ok_or("its writes since the branch point are no longer known")?;
    let last_used = shared.while_all_held(|txn| (0..space.databases()).rfind(|db| txn.len(*db) > 0));
    let mut stale = StaleKeys::new(last_used.map_or(0, |db| db + 1));
    cursor.read(u64::MAX, |logged| match reach(space, &logged) {
        CommandReach::Nothing => Ok(()),
        CommandReach::Keys { keys, .. } => stale.add_written(keys),
        _ => Err(format!("{} cannot be undone", logged.command.full_name)),
    })?;
    if cursor.place().0 != shared.log.end() {
        return Err("its backlog is incomplete".into());
    }
    let (head, mut out) = ([point.to_string(), stale.databases.to_string()], Vec::new());
    let arguments = Vec::from_iter(head.iter().map(String::as_bytes).chain(stale.names()));
    frame(&mut out, &NodeCommand::Rewind.request(&arguments));
    if out.len() > shared.values().client_query_buffer_limit {
        return Err("the names of the keys that differ exceed client-query-buffer-limit".into());
    }
    Ok(out)
}
