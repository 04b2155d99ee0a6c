//! The drawn description of a migration, and the outcome that the manual promises for it. No server is asked.

use fastrand::Rng;
use redoubt_effort::EventDeck;
use redoubt_tests::ServerKind;

/// The rights that the user of the tool may lack.
const FORBIDDEN: [&str; 14] = [
    "-config",
    "-config|set",
    "-config|rewrite",
    "-psync",
    "-psync -config",
    "-psync -psubscribe",
    "-replconf",
    "-replicaof",
    "-client",
    "-multi -command -acl",
    "-dump",
    "-restore",
    "-bgrewriteaof",
    "-set",
];
const RENAMED: [&str; 4] = ["CONFIG", "REPLICAOF", "PSYNC", "FLUSHALL"];
const ODD_SETTINGS: [&str; 4] =
    ["replica-read-only no", "min-replicas-max-lag 0", "repl-diskless-sync no", "notify-keyspace-events Elg"];
/// The rights of a user that only the Sentinels have.
const SENTINEL_RIGHTS: [&str; 4] = ["", "", "+@all", "+@all -sentinel|remove"];

redoubt_effort::event_kinds! {
    /// The surroundings that each sample has. `WatchedTarget` needs only a check, and the others a move that succeeds.
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub(super) enum Setup {
        ToRedis7,
        ToRedis8,
        ToValkey9,
        WatchedTarget,
        Balancer,
        UnwritableSentinels,
        CopiedWithReplica,
    }
}

/// The processes that hold the data of a side.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum SideShape {
    Single,
    ThreeNodes,
    Cluster,
}

/// The description of one side.
#[derive(Clone, Copy, Debug)]
pub(super) struct SideDraw {
    pub(super) kind: ServerKind,
    pub(super) shape: SideShape,
    pub(super) sentinels: usize,
    pub(super) sentinel_rights: &'static str,
    pub(super) has_replica: bool,
    pub(super) has_balancer: bool,
    /// The server and its Sentinels cannot write their configuration files.
    pub(super) is_unwritable: bool,
    pub(super) forbidden: &'static str,
    pub(super) renamed: &'static str,
    pub(super) odd_setting: &'static str,
}

impl SideDraw {
    fn new(rng: &mut Rng, kind: ServerKind) -> SideDraw {
        let shape = match (kind, rng.u8(..8)) {
            (ServerKind::Ours, 0 | 1) => SideShape::ThreeNodes,
            (ServerKind::Ours | ServerKind::Redis7, 2) => SideShape::Cluster,
            _ => SideShape::Single,
        };
        let is_single = shape == SideShape::Single;
        let mut one_in = |count: u8, names: &[&'static str]| match rng.u8(..count) {
            0 => names[rng.usize(..names.len())],
            _ => "",
        };
        let renamed = if is_single { one_in(8, &RENAMED) } else { "" };
        SideDraw {
            kind,
            shape,
            renamed,
            forbidden: one_in(4, &FORBIDDEN),
            odd_setting: one_in(1, &ODD_SETTINGS),
            sentinel_rights: one_in(1, &SENTINEL_RIGHTS),
            sentinels: if is_single && kind != ServerKind::Ours {
                [0, 0, 0, 1, 1, 2][rng.usize(..6)]
            } else {
                0
            },
            has_replica: is_single && !["PSYNC", "REPLICAOF"].contains(&renamed) && rng.u8(..4) == 0,
            has_balancer: shape == SideShape::ThreeNodes && rng.bool(),
            is_unwritable: is_single && rng.u8(..4) == 0,
        }
    }

    /// True if the tool lacks a command or a right, so that its check may refuse the side.
    pub(super) fn is_hardened(&self) -> bool {
        !self.forbidden.is_empty()
            || !self.renamed.is_empty()
            || (self.sentinels > 0 && self.sentinel_rights.contains('-'))
    }

    /// True if the tool can change the settings by which this side refuses writes.
    pub(super) fn allows_fence(&self) -> bool {
        self.renamed != "CONFIG"
            && !self.forbidden.split(' ').any(|one| ["-config", "-config|set"].contains(&one))
    }

    /// True if the settings that the tool changes outlast a restart.
    pub(super) fn keeps_settings(&self) -> bool {
        let has_file = !self.is_unwritable && self.shape == SideShape::Single;
        self.allows_fence()
            && ((self.kind == ServerKind::Ours && self.shape != SideShape::Single)
                || (has_file && self.forbidden != "-config|rewrite"))
    }
}

/// The description of one move.
#[derive(Clone, Copy, Debug)]
pub(super) struct MoveDraw {
    pub(super) old: SideDraw,
    pub(super) new: SideDraw,
    pub(super) copies: bool,
    /// `--to` names the Sentinels of the new side, if it has any.
    pub(super) names_sentinels: bool,
}

impl MoveDraw {
    /// Draws moves of which one side is Redoubt, and returns the first with the most setups that the sample lacks.
    pub(super) fn new(rng: &mut Rng, deck: &EventDeck) -> MoveDraw {
        use ServerKind::{Ours, Redis7, Redis8, Valkey9};
        let draws = [(); 60].map(|()| {
            let mut kinds = [Ours, [Ours, Redis7, Redis8, Valkey9][rng.usize(..4)]];
            rng.shuffle(&mut kinds);
            let [old, new] = kinds.map(|kind| SideDraw::new(rng, kind));
            MoveDraw::between(rng, old, new)
        });
        let gain = |draw: &MoveDraw| {
            let back = MoveDraw { old: draw.new, new: draw.old, ..*draw };
            let succeeds = draw.must_pass();
            let all =
                draw.setups(succeeds).into_iter().chain(back.setups(true).into_iter().filter(|_| succeeds));
            all.filter(|setup| deck.lacks(setup)).count()
        };
        draws.into_iter().rev().max_by_key(gain).expect("there are draws")
    }

    pub(super) fn between(rng: &mut Rng, old: SideDraw, new: SideDraw) -> MoveDraw {
        let mut draw = MoveDraw { old, new, copies: rng.bool(), names_sentinels: rng.u8(..4) > 0 };
        draw.copies |= draw.has_cluster() && rng.u8(..8) > 0;
        draw
    }

    pub(super) fn has_cluster(&self) -> bool {
        [self.old, self.new].iter().any(|side| side.shape == SideShape::Cluster)
    }

    /// True if the check has to refuse the move. Sentinels replace a primary that becomes a replica.
    pub(super) fn must_fail(&self) -> bool {
        match self.copies {
            true => self.new.sentinels > 0 && !self.names_sentinels,
            false => self.new.sentinels > 0 || self.has_cluster(),
        }
    }

    pub(super) fn must_pass(&self) -> bool {
        !self.must_fail() && !self.old.is_hardened() && !self.new.is_hardened()
    }

    /// True if the old side goes on taking writes after the move.
    pub(super) fn stays_open(&self) -> bool {
        self.copies && !self.old.allows_fence()
    }

    /// Returns the setups that this move has shown.
    pub(super) fn setups(&self, has_succeeded: bool) -> Vec<Setup> {
        let (old, new) = (self.old, self.new);
        let is_shown = |setup: &Setup| match setup {
            Setup::WatchedTarget => new.sentinels > 0 && !self.copies,
            _ if !has_succeeded => false,
            Setup::ToRedis7 => new.kind == ServerKind::Redis7,
            Setup::ToRedis8 => new.kind == ServerKind::Redis8,
            Setup::ToValkey9 => new.kind == ServerKind::Valkey9,
            Setup::UnwritableSentinels => old.sentinels > 0 && old.is_unwritable && !self.copies,
            Setup::Balancer => old.has_balancer && !self.copies,
            Setup::CopiedWithReplica => old.has_replica && self.copies && old.allows_fence(),
        };
        Setup::ALL.into_iter().filter(is_shown).collect()
    }
}
