//! The cells of the matrix, the combinations that cannot exist, and which cells share one event.

use super::event::Event;
use super::site::Topology;
use std::fmt;

redoubt_effort::event_kinds! {
    /// A kind of call.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Kind {
        /// LMOVE.
        Short,
        /// A script that computes between its two writes. It may have to wait for any long call, so it begins before those that share
        /// its round, and stands before them here.
        Eval,
        /// A ZUNIONSTORE that announces its work.
        Long,
        /// A script that computes after its two writes, and touches no data after that.
        EvalWritesFirst,
        /// The same as a function.
        Fcall,
        Exec,
        /// A transaction whose second write is in a slow script.
        ExecWithScript,
        Search,
        /// A BLMOVE that a push serves.
        Woken,
        Expiry,
        Eviction,
    }
}

redoubt_effort::event_kinds! {
    /// A stage at which the server can hold a call. The names are those of the engine's `CallStage`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) enum Stage {
        Admitted,
        Locked,
        Written,
        Committed,
    }
}

/// The node to which the client is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Direct,
    Replica,
}

/// A kind of call, where it is held, and how it gets to the primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cell {
    pub(super) kind: Kind,
    pub(super) stage: Stage,
    pub(super) route: Route,
}

impl Kind {
    /// False for what the server does by itself.
    pub(super) fn has_client(self) -> bool {
        !matches!(self, Kind::Expiry | Kind::Eviction)
    }
}

impl Cell {
    /// False for the combinations that cannot exist. No other is left out.
    fn exists(self, event: Event, topology: Topology) -> bool {
        let is_relayed = self.route == Route::Replica;
        let search_writes = self.kind == Kind::Search && self.stage == Stage::Written;
        let lacks_client = !self.kind.has_client() && (is_relayed || event == Event::HalfClose);
        let lacks_forwarding = is_relayed && topology == Topology::Pair;
        !(search_writes || lacks_client || lacks_forwarding)
    }

    /// True if no other call can be held beside this one: it locks all partitions, or setting it off does.
    fn is_alone(self) -> bool {
        let locks_all =
            matches!(self.kind, Kind::EvalWritesFirst | Kind::Fcall | Kind::ExecWithScript | Kind::Search)
                && self.stage != Stage::Admitted;
        locks_all || !self.kind.has_client()
    }

    /// Returns the name under which the call reaches its stage. Inside a script or a transaction, it is that of a part.
    pub(super) fn name_at_stage(self) -> &'static str {
        use Kind::*;
        match (self.kind, self.stage) {
            (Short, _) => "lmove",
            (Long, _) => "zunionstore",
            (Search, _) => "ft.search",
            (Woken, Stage::Admitted) => "rpush",
            (Woken, _) => "blmove",
            (Expiry, _) => "expiry",
            (Eviction, _) => "eviction",
            (_, Stage::Locked) => "exists",
            (Exec, Stage::Written) => "incr",
            (Eval | ExecWithScript, Stage::Written) => "strlen",
            (_, Stage::Written) => "time",
            (Eval | EvalWritesFirst, _) => "eval",
            (Fcall, _) => "fcall",
            (Exec | ExecWithScript, _) => "exec",
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}/{:?}/{:?}", self.kind, self.stage, self.route)
    }
}

/// Returns a sample of the cells of an event, or all that `REDOUBT_CELLS` names, in groups that are held at the same time. A sample
/// has each kind of call, each stage and each route.
///
/// An event that waits for one call would hide that it does not wait for another. So cells share an event only where it
/// takes seconds, because a node has to join its deployment again.
pub(super) fn rounds(event: Event, topology: Topology) -> Vec<Vec<Cell>> {
    let wanted = std::env::var("REDOUBT_CELLS").unwrap_or_default();
    let shares = topology == Topology::Deployment && (event.ends_lease() || event == Event::Sigterm);
    let mut rounds = Vec::new();
    for route in [Route::Direct, Route::Replica] {
        for stage in Stage::ALL {
            let cells = Kind::ALL.into_iter().map(|kind| Cell { kind, stage, route });
            let cells =
                cells.filter(|cell| cell.exists(event, topology) && cell.to_string().contains(&wanted));
            let (alone, together): (Vec<Cell>, Vec<Cell>) =
                cells.partition(|cell| !shares || cell.is_alone());
            rounds.extend(alone.into_iter().map(|cell| vec![cell]));
            rounds.extend(Some(together).filter(|cells| !cells.is_empty()));
        }
    }
    if !wanted.is_empty() {
        return rounds;
    }
    redoubt_effort::covering_sample_of(rounds, if shares { 2 } else { 4 }, |cells| {
        let names = Vec::from_iter(cells.iter().map(Cell::to_string));
        names.iter().flat_map(|name| name.split('/')).map(String::from).collect()
    })
}
