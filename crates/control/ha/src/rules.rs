//! The rules of the control plane by name. They hold, always; a test may build a state machine with one of them broken,
//! to show that the simulator notices.
//!
//! In full (why they say more than one would think: docs/decisions/0010-control-plane-rules.md):
//!
//! 1. A process starts as nobody. It leads only by the newest applied entry it knows and a live lease (`agent`).
//! 2. A lease ends before another Raft leader can exist: it is anchored at the granter's last heartbeat that a quorum
//!    answered, counted by the holder from the heartbeat it sent, and no voter votes for as long after it heard a leader
//!    (`lease`, `controller::grant`). A restarted voter keeps out for one lease; a leader made by transfer waits one before
//!    it acts on silence; a controller decides nothing before its own mandate is applied, and what earlier ones decided
//!    is void from there on.
//! 3. A write is acknowledged when every member of the in-sync set has it (`commit`). `ha-acks local` waits for nobody
//!    and moves no commit offset: once it is off, replies wait from where the set is.
//! 4. The set changes only by applied entries. A follower counts as a member from before the primary offers it, until
//!    the set's version moves. A primary by itself acknowledges nothing past its commit offset either: offers are judged by it.
//! 5. Only a member of the set is promoted, the one that holds most (`ranking`); the entry is void if that is no longer so
//!    when it is applied (`entry`). Streams and acknowledgements of other epochs are refused. The epoch of a position is that
//!    of the last record held.
//! 6. The set holds processes, not nodes. A restart, and replacing the data in a full resync, makes another process,
//!    known to all before it matters; it acknowledges nothing until it has the new data. A restarted node leads only if
//!    no missing member can have an acknowledged write that it lacks (`controller/recovery`). A copy of an epoch that a later primary
//!    has passed over counts only up to the start of that epoch, so a primary gets no lease before its own start is stored (`ancestry`).
//! 7. The set does not shrink below `min-replicas-to-write` replicas, not by a promotion either, and with fewer nothing is
//!    acknowledged.
//! 8. Raft is initialised once, by whoever holds the kept promises of `ha-bootstrap-expect` nodes (`bootstrap`).
//! 9. A primary that hands over holds writes, waits for its successor and the last acknowledgement, stops acknowledging, and
//!    only then asks for the promotion (`handover`).
//! 10. The control thread is the evidence of life; data threads that hang are a field of its heartbeat.
//!
//! Slots that move are served by nobody from before the last of their data is sent until the outcome is certain, the outcome counts only
//! between the two primaries that did the copying, and of several that fill the same slots only the last is heard (`slot_move`). What it
//! has sent is kept until its entry can no longer count.
//!
//! No automatic step costs a stored copy or stops writes (`automatic`, decision 0049).

/// A safety rule of the control plane: the ten of the design, the additions that the simulator showed to be needed
/// (decision 0010), and those for slot migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SafetyRule {
    /// Rule 1: a node starts as nobody and leads only by the newest applied entry it knows and a live lease.
    StartAsNobody,
    /// Rule 2: leadership of data ends with its lease.
    Lease,
    /// Rule 3: a write is acknowledged when every member of the in-sync set has it.
    InSyncAcks,
    /// Rule 4: the in-sync set changes only by applied entries.
    SetByEntry,
    /// Rule 5: only a member of the in-sync set is promoted, the one that holds most.
    PromoteInSync,
    /// Rule 6: a restarted process is another one.
    Incarnations,
    /// Rule 7: `min-replicas-to-write` bounds the in-sync set from below.
    MinReplicas,
    /// Rule 8: Raft is initialised once.
    BootstrapOnce,
    /// Rule 9: a primary that hands over holds its writes first.
    HoldOnHandover,
    /// Rule 10: a hung data plane is failed over.
    Stall,
    /// Rule 2: a voter that heard a leader does not vote until the leases granted by it are over.
    VoterPromise,
    /// Rule 2: a restarted voter keeps out for one lease.
    LateVoter,
    /// Rule 2: a leader made by transfer waits one lease before it acts on silence.
    TransferWait,
    /// Rule 2: a controller acts only under its own mandate, so that no decision of an earlier one comes after its grants.
    Mandate,
    /// Rule 4: a follower that was offered to the set counts as a member until the offer is settled.
    OfferCounts,
    /// Rule 4: a primary by itself acknowledges nothing past its commit offset: who is offered next was judged by that offset.
    HoldAlone,
    /// Rule 3: a reply leaves because it was released, not because nobody waits for the copies any more.
    OnlyReleased,
    /// Rule 5: a node that has applied an epoch refuses streams of older ones, and counts only acknowledgements of its
    /// own epoch.
    OldStreams,
    /// Rule 6: before a process throws its data away for a full resync it becomes another one, by an applied entry.
    DiscardByEntry,
    /// Rule 6: a recovery waits for every member that may have more, however long it is away.
    AwaitCopies,
    /// Rule 6: a recovery waits for nobody if a restarted member has stored every acknowledged write.
    CompleteCopy,
    /// Rule 6: a copy of an abandoned epoch counts only as far as it has the present history.
    Ancestry,
    /// Rule 6: a full resync replaces the old data only when the new data are complete and stored.
    StoreFirst,
    /// Slots move only if both shards still have the primaries that copied them.
    MoveInEpochs,
    /// Slots that are about to change hands are served by nobody.
    MoveHolds,
    /// Only the most recently started import may fill a slot.
    LastFills,
    /// Imported data is kept until it is certain that its slots have not moved.
    OpenMoves,
    /// An address is no identity: only a new, empty node replaces a member, and only where that costs no stored data.
    NewNodesReplace,
    /// A replica counts for `min-replicas-to-write auto` only once it has been in sync.
    CountInSync,
    /// An automatic step takes no replica and moves no slot if too few copies would be in sync.
    KeepCopies,
    /// The target of a move has stored the keys before it owns their slots.
    StoreMoved,
    /// A node sets aside stored data that it cannot show to exist elsewhere.
    SetAside,
    /// Leadership and failover follow the verdict on each pair of nodes, which covers both directions and both ports.
    Contact,
}

impl SafetyRule {
    /// The ten rules of the design, in order.
    pub const DESIGN: [SafetyRule; 10] = [
        SafetyRule::StartAsNobody,
        SafetyRule::Lease,
        SafetyRule::InSyncAcks,
        SafetyRule::SetByEntry,
        SafetyRule::PromoteInSync,
        SafetyRule::Incarnations,
        SafetyRule::MinReplicas,
        SafetyRule::BootstrapOnce,
        SafetyRule::HoldOnHandover,
        SafetyRule::Stall,
    ];

    /// Additional rules that the ten design rules depend on.
    pub const MENDED: [SafetyRule; 13] = [
        SafetyRule::VoterPromise,
        SafetyRule::LateVoter,
        SafetyRule::TransferWait,
        SafetyRule::Mandate,
        SafetyRule::OfferCounts,
        SafetyRule::HoldAlone,
        SafetyRule::OnlyReleased,
        SafetyRule::OldStreams,
        SafetyRule::DiscardByEntry,
        SafetyRule::AwaitCopies,
        SafetyRule::CompleteCopy,
        SafetyRule::Ancestry,
        SafetyRule::StoreFirst,
    ];

    /// The rules that keep slots consistent during a migration.
    pub const SLOTS: [SafetyRule; 4] =
        [SafetyRule::MoveInEpochs, SafetyRule::MoveHolds, SafetyRule::LastFills, SafetyRule::OpenMoves];

    /// The rules that keep copies and writes while a cluster changes by itself.
    pub const PLACEMENT: [SafetyRule; 5] = [
        SafetyRule::NewNodesReplace,
        SafetyRule::CountInSync,
        SafetyRule::KeepCopies,
        SafetyRule::StoreMoved,
        SafetyRule::SetAside,
    ];
}

/// The set of enforced safety rules: all of them, outside of tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SafetyRules {
    #[cfg(feature = "broken-rules")]
    broken: Option<SafetyRule>,
}

impl SafetyRules {
    /// All rules but one.
    #[cfg(feature = "broken-rules")]
    #[must_use]
    pub fn without(rule: SafetyRule) -> SafetyRules {
        SafetyRules { broken: Some(rule) }
    }

    /// True if the rule is enforced.
    #[must_use]
    pub fn hold(self, rule: SafetyRule) -> bool {
        #[cfg(feature = "broken-rules")]
        return self.broken != Some(rule);
        #[cfg(not(feature = "broken-rules"))]
        {
            let _ = rule;
            true
        }
    }
}
