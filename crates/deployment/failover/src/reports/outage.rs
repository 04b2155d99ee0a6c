//! Names the cause of a time without a primary, from what this node has measured, and the setting that helps: a pure function.

use redoubt_ha::{NodeId, Time, TimeSpan};
use std::collections::BTreeMap;
use std::fmt;
use std::mem::Discriminant;
use std::time::Duration;

/// A lookup that takes longer is a cause by itself.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// The words with which the handshake refuses a node of another history.
const OTHER_HISTORY: &str = "Raft logs have different histories";

/// This node's measurements and observations while it has no primary.
#[derive(Debug, Clone, Default)]
pub(crate) struct OutageFacts {
    pub(crate) node_timeout: Duration,
    /// The nodes that run from older copies of their folders, while no majority is left without them.
    pub(crate) outdated: Vec<String>,
    pub(crate) lacks_space: bool,
    /// The primary, if it is heard but connections to it do not work.
    pub(crate) blocked_primary: Option<String>,
    /// True if this node hears a majority of the voters, or as many nodes as begin a deployment.
    pub(crate) hears_enough: bool,
    /// True until the deployment has had a primary.
    pub(crate) is_new: bool,
    /// The farthest node, and the round trip to it.
    pub(crate) round_trip: Option<(String, Duration)>,
    /// The time of a sync on the slowest disk that a majority needs.
    pub(crate) sync: Duration,
    /// The name that takes longest to look up, and that time.
    pub(crate) lookup: Option<(String, Duration)>,
    /// The addresses and names that lead to no node, each with the reason.
    pub(crate) failures: BTreeMap<String, String>,
    /// The reason why this node has no proven address.
    pub(crate) missing_address: Option<String>,
    /// The silent nodes that may have acknowledged writes which no other has.
    pub(crate) awaited: Vec<String>,
}

/// The cause of a time without a primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OutageCause {
    OutdatedFolders(Vec<String>),
    /// The address of a node that this one cannot join.
    OtherHistory(String),
    FullDisk,
    BlockedPrimary(String),
    SlowLookup(String, Duration),
    /// The addresses with their errors, and true if the deployment has not begun.
    Unreachable(BTreeMap<String, String>, bool),
    NoAddress(String),
    Far(String, Duration),
    Awaited(Vec<String>),
    SlowDisk(Duration),
    Founders,
    NoMajority,
    NoCandidate,
}

/// The start of the present time without a primary, and the kinds of causes that were logged for it.
pub(crate) type LoggedOutage = Option<(Time, Vec<Discriminant<OutageCause>>)>;

/// The members that shards wait for, and the time for which this node has seen that without a break. The advice to give their data up
/// needs proof, and a node that has hung for a moment misses everybody.
#[derive(Debug, Default)]
pub(crate) struct MissingMembers {
    looked: Time,
    watched: BTreeMap<NodeId, TimeSpan>,
}

impl MissingMembers {
    /// The most that the time between two looks counts for. This node may have hung in between.
    const STEP_MAX: TimeSpan = TimeSpan::millis(1000);

    pub(crate) fn follow(&mut self, missing: impl Iterator<Item = NodeId>, now: Time) {
        let step = now.since(std::mem::replace(&mut self.looked, now)).min(Self::STEP_MAX);
        let watched =
            |node| (node, self.watched.get(&node).map_or(TimeSpan(0), |time| TimeSpan(time.0 + step.0)));
        self.watched = missing.map(watched).collect();
    }

    /// True if a member has been missing for longer than an election takes.
    pub(crate) fn is_proven(&self, node: NodeId, node_timeout: TimeSpan) -> bool {
        self.watched.get(&node).is_some_and(|time| *time > node_timeout.times(2).max(Self::STEP_MAX))
    }
}

impl OutageFacts {
    pub(crate) fn cause(self) -> OutageCause {
        let has_peer = self.round_trip.is_some();
        // A lease has to outlast three round trips and two heartbeats.
        let far = self.round_trip.filter(|(_, trip)| *trip * 4 > self.node_timeout);
        let lookup = self.lookup.filter(|(_, took)| !self.hears_enough && *took > SLOW_LOOKUP);
        let split =
            self.failures.iter().find(|(_, why)| why.contains(OTHER_HISTORY)).map(|(at, _)| at.clone());
        match (far, lookup) {
            _ if !self.outdated.is_empty() => OutageCause::OutdatedFolders(self.outdated),
            // Such a node is missed too, but it runs, and may have the only copy.
            _ if let Some(node) = split => OutageCause::OtherHistory(node),
            _ if self.hears_enough && !self.awaited.is_empty() => OutageCause::Awaited(self.awaited),
            _ if self.lacks_space => OutageCause::FullDisk,
            (Some((node, trip)), _) => OutageCause::Far(node, trip),
            (_, Some((name, took))) => OutageCause::SlowLookup(name, took),
            _ if !self.hears_enough && !self.failures.is_empty() => {
                OutageCause::Unreachable(self.failures, self.is_new)
            }
            _ if has_peer && let Some(why) = self.missing_address => OutageCause::NoAddress(why),
            _ if self.sync > self.node_timeout / 2 && self.hears_enough => OutageCause::SlowDisk(self.sync),
            _ if self.is_new => OutageCause::Founders,
            _ if !self.hears_enough => OutageCause::NoMajority,
            _ => self.blocked_primary.map_or(OutageCause::NoCandidate, OutageCause::BlockedPrimary),
        }
    }
}

impl fmt::Display for OutageCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OutageCause::OutdatedFolders(nodes) => write!(
                f,
                "there is no majority without the nodes that run from an older copy of their folder ({}). Start any node that is \
                 missing, or send CLUSTER FAILOVER TAKEOVER to the one with the newest data",
                nodes.join(", ")
            ),
            OutageCause::OtherHistory(node) => write!(
                f,
                "no connection to {node}: the {OTHER_HISTORY}, because a majority has started from older folders. Choose the side \
                 that stays, and empty the folders of the other"
            ),
            OutageCause::FullDisk => f.write_str("the disk of this node is full. Make room in 'dir'"),
            OutageCause::BlockedPrimary(node) => {
                write!(f, "{node} leads, but this node cannot connect to it. Open its port and its ha-port, or correct the address that it announces")
            }
            OutageCause::SlowLookup(name, took) => write!(
                f,
                "the DNS lookup of {name} takes {} ms. Mend the resolver, or put IP addresses into ha-peers and ha-announce-peers",
                took.as_millis()
            ),
            OutageCause::Unreachable(failures, is_new) => {
                let all: Vec<String> =
                    failures.iter().take(3).map(|(at, why)| format!("{at} ({why})")).collect();
                write!(
                    f,
                    "no connection to {}. Start these nodes, or check {}ha-peers and ha-port",
                    all.join(", "),
                    if *is_new { "ha-bootstrap-expect, " } else { "" }
                )
            }
            OutageCause::NoAddress(why) => write!(f, "this node waits for its address: {why}"),
            OutageCause::Far(node, trip) => write!(
                f,
                "the round trip to {node} takes {} ms. Set ha-node-timeout {} on all nodes",
                trip.as_millis(),
                (trip.as_millis() * 5).next_multiple_of(100)
            ),
            OutageCause::Awaited(nodes) => write!(
                f,
                "waiting for {}, which may have acknowledged writes that no running node has. Start it, or give its data up with \
                 CLUSTER FORGET. If it runs, its log says how to repair its files",
                nodes.join(" and for ")
            ),
            OutageCause::SlowDisk(sync) => write!(
                f,
                "a sync to the disk takes {} ms, and choosing a primary takes several. Put 'dir' on faster disks",
                sync.as_millis()
            ),
            OutageCause::Founders => f.write_str(
                "too few nodes are ready to begin the deployment. Check ha-peers and ha-bootstrap-expect, and that one has neither \
                 ha-witness nor replica-priority 0",
            ),
            OutageCause::NoMajority => f.write_str("too few of the nodes that vote answer. See INFO ha"),
            OutageCause::NoCandidate => f.write_str(
                "the nodes with the newest data load them, hang, or have replica-priority 0. See INFO ha",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_named_only_after_this_node_has_missed_it_for_a_while() {
        let (mut missing, node, timeout) = (MissingMembers::default(), NodeId(1), TimeSpan::millis(500));
        let mut look = |ms, is_missing: bool| {
            missing
                .follow(is_missing.then_some(node).into_iter(), Time::default().plus(TimeSpan::millis(ms)));
            missing.is_proven(node, timeout)
        };
        assert!(!look(0, true) && !look(60_000, true), "this node has hung");
        assert!(!look(60_100, false));
        assert_eq!((602..).find(|tenth| look(tenth * 100, true)), Some(613));
    }

    #[test]
    fn a_node_of_another_history_is_not_taken_for_a_lost_one() {
        let failures = [("b:2".into(), format!("their {OTHER_HISTORY}"))].into();
        let facts = OutageFacts {
            hears_enough: true,
            awaited: vec!["b:1".into()],
            failures,
            ..OutageFacts::default()
        };
        assert_eq!(facts.cause(), OutageCause::OtherHistory("b:2".into()));
    }

    #[test]
    fn the_cause_that_keeps_the_nodes_apart_comes_before_slow_disks() {
        let ms = Duration::from_millis;
        let mut facts = OutageFacts {
            node_timeout: ms(500),
            round_trip: Some(("a:1".into(), ms(310))),
            sync: ms(2000),
            lookup: Some(("b".into(), ms(9000))),
            failures: [("b:1".into(), "refused".into())].into(),
            ..OutageFacts::default()
        };
        let text = |facts: &OutageFacts| facts.clone().cause().to_string();
        assert_eq!(text(&facts), "the round trip to a:1 takes 310 ms. Set ha-node-timeout 1600 on all nodes");
        facts.round_trip = Some(("a:1".into(), ms(100)));
        assert!(text(&facts).starts_with("the DNS lookup of b takes 9000 ms"));
        facts.lookup = None;
        assert!(text(&facts).starts_with("no connection to b:1 (refused)"));
        facts.hears_enough = true;
        assert!(text(&facts).starts_with("a sync to the disk takes 2000 ms"));
    }
}
