//! The one measure of how well a set of nodes protects a shard's slots.

/// The properties of a node that matter for protection. Nodes of one kind are interchangeable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct NodeKind {
    /// The index of its zone.
    pub(super) zone: usize,
    pub(super) may_lead: bool,
    /// True if it has persistence.
    pub(super) stores: bool,
    /// False if it is drained.
    pub(super) stays: bool,
}

/// The protection of a shard, counted up to what the settings ask for. The order of the fields is that of their importance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Protection {
    pub(super) takes_writes: bool,
    pub(super) copies: usize,
    /// The nodes that may lead, up to two.
    pub(super) leaders: usize,
    /// The copies with persistence.
    pub(super) stored: usize,
    /// True if writes go on after the loss of any one zone.
    pub(super) survives_zone: bool,
    pub(super) zones: usize,
}

/// The number of respects in which a `Protection` can fall short.
pub(super) const MEASURES: usize = 7;
/// The number of those that are not about zones.
pub(super) const COPY_MEASURES: usize = 4;

impl Protection {
    fn measures(self) -> [usize; MEASURES] {
        let Protection { takes_writes, copies, leaders, stored, survives_zone, zones } = self;
        // A second zone saves the data, which matters more than that writes go on.
        [takes_writes.into(), copies, leaders, stored, zones.min(2), survives_zone.into(), zones]
    }

    /// True if it is at least as good as `other` in every respect.
    pub(super) fn covers(self, other: Protection) -> bool {
        self.common(other) == other
    }

    /// Returns the protection that both have.
    pub(super) fn common(self, other: Protection) -> Protection {
        Protection {
            takes_writes: self.takes_writes && other.takes_writes,
            copies: self.copies.min(other.copies),
            leaders: self.leaders.min(other.leaders),
            stored: self.stored.min(other.stored),
            survives_zone: self.survives_zone && other.survives_zone,
            zones: self.zones.min(other.zones),
        }
    }

    /// Returns the square of each difference from `full`, so that the poorest shard is served first.
    pub(super) fn deficits(self, full: Protection) -> [i64; MEASURES] {
        let (own, full) = (self.measures(), full.measures());
        std::array::from_fn(|at| (full[at].saturating_sub(own[at]) as i64).pow(2))
    }
}

/// The settings by which protection is measured.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProtectionScale {
    /// The protection beyond which nothing counts.
    pub(super) full: Protection,
    /// `min-replicas-to-write`; `None` for `auto`.
    pub(super) min_replicas: Option<usize>,
}

impl ProtectionScale {
    /// Returns the scale for shards that are to have so many copies, in a cluster with so many zones.
    pub(super) fn new(copies: usize, min_replicas: Option<usize>, zones: usize) -> ProtectionScale {
        // With two zones the loss of one can end the majority, however the copies lie.
        let survives_zone = zones >= 3 && copies > min_replicas.unwrap_or(0) + 1;
        let (leaders, zones) = (copies.min(2), zones.clamp(1, copies));
        let full = Protection { takes_writes: true, copies, leaders, stored: copies, survives_zone, zones };
        ProtectionScale { full, min_replicas }
    }

    /// True if the loss of a zone would stop writes only because of a spare. With `min-replicas-to-write auto`, a third node raises the
    /// minimum to two copies. For example, `ab` survives the loss of either zone, and `aab` does not survive that of `a`.
    pub(super) fn has_harmful_spare(&self, nodes: impl Iterator<Item = NodeKind> + Clone) -> bool {
        let is_raised = self.min_replicas.is_none() && nodes.clone().count() >= 3;
        is_raised && nodes.clone().any(|lost| nodes.clone().filter(|node| node.zone != lost.zone).count() < 2)
    }

    /// Returns the protection that these nodes give when all are in sync. A further node never lowers it.
    pub(super) fn measure(&self, nodes: impl Iterator<Item = NodeKind> + Clone) -> Protection {
        let (mut copies, mut leaders, mut stored) = (0, 0, 0);
        for node in nodes.clone() {
            copies += 1;
            leaders += usize::from(node.may_lead);
            stored += usize::from(node.stores);
        }
        // With `auto`, a complete shard of three or more needs a replica for its writes.
        let min_replicas = self.min_replicas.unwrap_or(usize::from(self.full.copies >= 3));
        let (mut zones, mut survives_zone) = (0, copies > 0);
        for (at, NodeKind { zone, .. }) in nodes.clone().enumerate() {
            if nodes.clone().take(at).all(|earlier| earlier.zone != zone) {
                let mut others = nodes.clone().filter(|node| node.zone != zone);
                zones += 1;
                survives_zone = survives_zone
                    && others.clone().count() > min_replicas
                    && others.any(|node| node.may_lead);
            }
        }
        let takes_writes = leaders > 0 && copies > self.min_replicas.unwrap_or(0);
        Protection { takes_writes, copies, leaders, stored, survives_zone, zones }.common(self.full)
    }
}
