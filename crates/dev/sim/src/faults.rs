//! The faults of a run and their timing, drawn from the seed.

use crate::files::Fsync;
use crate::network::NetworkQuality;
use fastrand::Rng;
use redoubt_effort::EventKinds;
use redoubt_ha::topology::{ACKS, MIN_REPLICAS};

/// A length that does not end within a run.
pub(crate) const FOR_GOOD: u64 = u64::MAX / 2;

/// The sickness of a history.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SimSickness {
    /// This machine falls sick.
    One(usize, PlannedFault),
    /// All fall sick within a moment.
    All(PlannedFault),
    /// Any may, at any time.
    Stormy,
}

/// In place of a machine: whichever leads the Raft group then.
pub(crate) const LEADER: usize = usize::MAX;

/// The same: whichever serves as primary then.
pub(crate) const PRIMARY: usize = usize::MAX - 1;

redoubt_effort::event_kinds! {
    /// A fault that the simulator injects. Times are durations in microseconds.
    #[derive(Debug, Clone, Copy)]
    pub(crate) enum SimFault {
        /// A machine reaches nobody.
        Isolate { machine: usize, length: u64 },
        /// A link is cut in one direction.
        OneWay { from: usize, to: usize, length: u64 },
        /// A link is cut.
        Cut { one: usize, other: usize, length: u64 },
        /// A machine's replication streams are cut one after the other; other messages still arrive.
        Starve { machine: usize, pace: u64, length: u64 },
        /// A stream of data is cut in one direction: of the data, or of what acknowledges it.
        Stream { from: usize, to: usize, length: u64 },
        /// A machine loses one link after the other: others notice at different times.
        Creep { machine: usize, pace: u64, length: u64 },
        /// Two machines do not reach each other for a while; then a third is made Raft leader, or one of them is and the third
        /// restarts at once.
        Estrange { one: usize, other: usize, third: usize, by_third: bool, after: u64, length: u64 },
        /// All cuts end.
        Heal,
        /// SIGKILL; the machine starts again later.
        Crash { machine: usize, length: u64 },
        /// All machines lose power, and come back one by one.
        PowerCut,
        /// SIGKILL, and the disk is gone.
        Wipe { machine: usize, length: u64 },
        /// SIGKILL, and the data files cannot be loaded any more.
        Damage { machine: usize, length: u64 },
        /// SIGSTOP, then SIGCONT.
        Pause { machine: usize, length: u64 },
        /// The data threads make no progress: a slow script, or hung for good.
        Hang { machine: usize, length: u64 },
        /// The network gets better or worse.
        Weather(NetworkQuality),
        /// Not a fault at all.
        Operator(OperatorAction),
    }
}

redoubt_effort::event_kinds! {
    /// An operator's action, including a graceful stop of a node.
    #[derive(Debug, Clone, Copy)]
    pub(crate) enum OperatorAction {
        /// The Raft leader hands over.
        Transfer { to: usize },
        /// An operator asks the primary to hand over.
        HandOver { leaving: bool },
        /// SIGTERM: the process leaves as it should, and is away for a while; or it stays after all.
        Leave { machine: usize, length: u64, stays: bool },
        /// All machines leave and come back, one after the other.
        Roll { pace: u64, length: u64 },
        /// CLUSTER FORGET. The machine is set up anew later.
        Forget { machine: usize },
        /// CONFIG SET of a setting of the deployment; no value: its default.
        Set { name: &'static str, value: Option<&'static str> },
        /// CLUSTER REPLICATE.
        Resettle { machine: usize, shard: u64 },
        /// CLUSTER FORGET for a node that is down, and alone has the latest writes.
        GiveUp { machine: usize },
        /// `cluster-drain`, and CLUSTER FORGET once the node is not needed. The machine is set up anew later.
        Drain { machine: usize },
    }
}

redoubt_effort::event_kinds! {
    /// A fault that the plan or the script of a history causes, and `SimPlan::fault` does not draw.
    #[derive(Debug, Clone, Copy)]
    pub(crate) enum PlannedFault {
        /// A crash during a full sync, a load or a recovery.
        DuringRepair,
        /// A power cut after which a minority stays off.
        Outage,
        /// The folders that are left after such a power cut have an earlier control format.
        EarlierFormat,
        /// A power cut just after a failover.
        AfterFailover,
        /// A firewall drops the connections that a machine accepts.
        Inbound,
        /// A firewall drops the connections that a machine dials.
        Outbound,
        /// A firewall drops both, on one port.
        ClosedPort,
        /// A firewall drops everything.
        SilentDeath,
        LostZone,
        ClockAhead,
        ClockBehind,
        CopiedFolders,
        SecondDeployment,
        NoDescriptors,
        NoThreads,
        HungDisk,
        HungJobs,
        ExpiredCertificate,
        SteppedClock,
    }
}

impl SimFault {
    /// Returns the name of this fault's kind, or of the operator's action.
    pub(crate) fn kind_name(self) -> &'static str {
        if let SimFault::Operator(action) = self { action.name() } else { self.name() }
    }
}

/// Parameters of one simulation run: the deployment's size and the mix of faults.
#[derive(Debug, Clone)]
pub(crate) struct SimPlan {
    pub(crate) machines: usize,
    pub(crate) shards: u64,
    /// Number of machines that may not lead.
    pub(crate) readers: usize,
    /// Number of machines that vote and hold no data.
    pub(crate) witnesses: usize,
    /// Longest time between two moves of keys to other shards; nothing: they stay where they are.
    pub(crate) moves: Option<u64>,
    pub(crate) expect: usize,
    pub(crate) clients: usize,
    /// The persistence of all nodes; `None`: each start draws its own.
    pub(crate) fsync: Option<Fsync>,
    /// Longest time that a start takes to load its files.
    pub(crate) load_time: u64,
    /// Number of crashes that are left to inject during repairs.
    pub(crate) second_faults: u32,
    /// True if crashed machines may stay away for longer than every timeout.
    pub(crate) long_crashes: bool,
    /// Time of a power cut after which a minority stays off. There is no other fault then.
    pub(crate) outage_at: Option<u64>,
    /// A firewall, which is the only fault then.
    pub(crate) firewall: Option<SimFirewall>,
    pub(crate) sickness: Option<SimSickness>,
    /// Time at which the faults end.
    pub(crate) calm_at: u64,
    /// Longest time between two faults.
    pub(crate) pace: u64,
    pub(crate) apply_lag: u64,
    pub(crate) thread_lag: u64,
    /// After how many entries a snapshot takes the place of the log; 0: never.
    pub(crate) compact: usize,
    /// `ha-forget-timeout`.
    pub(crate) forget: Option<u64>,
    /// Number of machines that start late.
    pub(crate) late: usize,
    /// True if `ha-acks local` is tried.
    pub(crate) local: bool,
    /// True if the machines may not find each other at once.
    pub(crate) rough_start: bool,
    /// Out of a hundred faults, so many destroy memory or disks.
    pub(crate) deadly: u32,
    /// Out of a hundred faults, so many cut streams of data and nothing else.
    pub(crate) starved: u32,
    /// Percentage of the faults that try the edges of leases and elections.
    pub(crate) sly: u32,
    /// Out of a hundred faults, so many are what operators do.
    pub(crate) operated: u32,
    /// True if every fault cuts the Raft leader off from its voters, one by one, within a lease.
    pub(crate) only_elections: bool,
    /// Set if the deployment changes by itself.
    pub(crate) changes: Option<ChangePlan>,
    /// True if each new primary is cut off from its replicas, or all lose power just after it has taken over.
    pub(crate) has_branches: bool,
}

/// The rules of a firewall.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimFirewall {
    pub(crate) machine: usize,
    pub(crate) since: u64,
    /// For the connections to the machine, and for those from it.
    pub(crate) directions: [bool; 2],
    /// For the port of the nodes, and for that of clients.
    pub(crate) ports: [bool; 2],
    /// The time that a probe takes to notice.
    pub(crate) probe_time: u64,
}

/// The moments at which a history with a firewall acts or is checked.
#[derive(Debug, Clone, Copy)]
pub(crate) enum FirewallStage {
    Begins,
    Settled,
    Lifted,
    Healed,
}

/// The parameters that only a changing deployment has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChangePlan {
    /// The copies that a shard should have.
    pub(crate) copies: usize,
    /// The time that a snapshot takes beyond the usual.
    pub(crate) sync_time: u64,
    /// A late machine with `replica-priority 0`.
    pub(crate) reader: Option<usize>,
}

impl SimPlan {
    pub(crate) fn new(rng: &mut Rng) -> SimPlan {
        let machines = [1, 2, 3, 3, 3, 3, 3, 3, 4, 5][rng.usize(0..10)];
        let expect = if rng.u8(0..4) == 0 { rng.usize(machines / 2 + 1..=machines) } else { machines };
        let late = rng.usize(0..=machines - expect);
        if rng.u8(0..5) == 0 {
            return SimPlan::patient(rng);
        }
        SimPlan {
            machines,
            shards: 1,
            readers: 0,
            witnesses: 0,
            moves: None,
            expect,
            clients: rng.usize(2..=4),
            fsync: Some([Fsync::Off, Fsync::Snapshots, Fsync::EverySecond, Fsync::Always][rng.usize(0..4)]),
            load_time: 0,
            second_faults: 0,
            long_crashes: false,
            outage_at: None,
            firewall: None,
            sickness: None,
            calm_at: rng.u64(4_000_000..9_000_000),
            pace: rng.u64(150_000..1_500_000),
            apply_lag: [0, 5_000, 60_000][rng.usize(0..3)],
            thread_lag: [0, 2_000, 40_000][rng.usize(0..3)],
            compact: [0, 2, 8, 30][rng.usize(0..4)],
            forget: (rng.u8(0..8) == 0).then(|| rng.u64(1_200_000..3_000_000)),
            late,
            local: rng.u8(0..6) == 0,
            rough_start: rng.u8(0..3) == 0,
            deadly: [0, 10, 30][rng.usize(0..3)],
            starved: [0, 0, 10, 60][rng.usize(0..4)],
            sly: [0, 20, 80][rng.usize(0..3)],
            operated: [0, 20, 60][rng.usize(0..3)],
            only_elections: false,
            changes: None,
            has_branches: false,
        }
    }

    /// Two or three shards, with one to three copies each.
    pub(crate) fn sharded(rng: &mut Rng) -> SimPlan {
        let (shards, machines) = [(2, 3), (2, 4), (2, 4), (2, 5), (2, 6), (3, 6), (3, 7)][rng.usize(0..7)];
        SimPlan { machines, shards, expect: machines, late: 0, ..SimPlan::new(rng) }
    }

    /// Like `sharded`, with migrating keys. No write is acknowledged by one node alone, since it could be lost with
    /// that node.
    pub(crate) fn moving(rng: &mut Rng) -> SimPlan {
        SimPlan { moves: Some(rng.u64(20_000..500_000)), local: false, ..SimPlan::sharded(rng) }
    }

    /// One shard on three to five machines, of which some may not lead.
    pub(crate) fn with_readers(rng: &mut Rng) -> SimPlan {
        let machines = rng.usize(3..=5);
        let readers = rng.usize(1..machines);
        SimPlan { machines, expect: machines, late: 0, readers, ..SimPlan::new(rng) }
    }

    /// Two servers and a witness.
    pub(crate) fn with_witness(rng: &mut Rng) -> SimPlan {
        SimPlan { machines: 3, expect: 3, late: 0, witnesses: 1, ..SimPlan::new(rng) }
    }

    /// Returns a plan for a healthy deployment whose Raft leader is cut off step by step every few seconds. Bugs that depend
    /// on one lease and one election show only when nothing else is wrong.
    pub(crate) fn patient(rng: &mut Rng) -> SimPlan {
        let machines = [3, 3, 5][rng.usize(0..3)];
        SimPlan {
            machines,
            shards: 1,
            readers: 0,
            witnesses: 0,
            moves: None,
            expect: machines,
            clients: 4,
            fsync: Some(Fsync::Off),
            load_time: 0,
            second_faults: 0,
            long_crashes: false,
            outage_at: None,
            firewall: None,
            sickness: None,
            calm_at: 10_000_000,
            pace: 3_500_000,
            apply_lag: 0,
            thread_lag: 0,
            compact: 0,
            forget: None,
            late: 0,
            local: false,
            rough_start: false,
            deadly: 0,
            starved: 0,
            sly: 100,
            operated: 0,
            only_elections: false,
            changes: None,
            has_branches: false,
        }
    }

    /// Three healthy nodes, of which one stands for election while a lease is live.
    pub(crate) fn elections(rng: &mut Rng) -> SimPlan {
        SimPlan { machines: 3, expect: 3, only_elections: true, ..SimPlan::patient(rng) }
    }

    /// Three or five nodes, two and a witness, or shards with one or two replicas, each with any persistence.
    fn any_shape(rng: &mut Rng) -> SimPlan {
        let (machines, shards, witnesses) =
            [(3, 1, 0), (3, 1, 0), (5, 1, 0), (3, 1, 1), (3, 1, 1), (6, 3, 0), (6, 2, 0)][rng.usize(0..7)];
        let (fsync, load_time) =
            (Fsync::ALL.get(rng.usize(0..=Fsync::ALL.len())).copied(), rng.u64(0..400_000));
        let thread_lag = [0, 2_000, 40_000][rng.usize(0..3)];
        SimPlan {
            machines,
            shards,
            witnesses,
            expect: machines,
            fsync,
            load_time,
            thread_lag,
            ..SimPlan::patient(rng)
        }
    }

    /// Mostly crashes, and further ones while those are repaired.
    pub(crate) fn repairs(rng: &mut Rng) -> SimPlan {
        let (apply_lag, local) = ([0, 5_000, 60_000][rng.usize(0..3)], rng.u8(0..6) == 0);
        SimPlan {
            second_faults: 4,
            long_crashes: true,
            deadly: 75,
            sly: 0,
            operated: 20,
            apply_lag,
            local,
            ..SimPlan::any_shape(rng)
        }
    }

    /// Failovers in quick succession, of primaries that have writes which no other node has, and power cuts in between.
    pub(crate) fn branches(rng: &mut Rng) -> SimPlan {
        let fsync = [Fsync::Snapshots, Fsync::EverySecond, Fsync::EverySecond][rng.usize(0..3)];
        let thread_lag = [0, 2_000, 40_000][rng.usize(0..3)];
        SimPlan { has_branches: true, fsync: Some(fsync), thread_lag, ..SimPlan::patient(rng) }
    }

    /// One power cut, which is followed by `length` without a minority.
    pub(crate) fn outage(length: u64, rng: &mut Rng) -> SimPlan {
        let (plan, at) = (SimPlan::any_shape(rng), rng.u64(3_500_000..4_000_000));
        let fsync = if rng.bool() { Some(Fsync::Always) } else { plan.fsync };
        SimPlan { outage_at: Some(at), calm_at: at + length, fsync, ..plan }
    }

    /// The next fault.
    pub(crate) fn fault(&self, rng: &mut Rng) -> SimFault {
        if let Some(changes) = &self.changes {
            return changes.fault(self, rng);
        }
        if self.has_branches {
            return SimFault::Starve { machine: PRIMARY, pace: rng.u64(0..100_000), length: 3_000_000 };
        }
        if self.only_elections {
            return SimFault::Creep { machine: LEADER, pace: rng.u64(100_000..450_000), length: 1_200_000 };
        }
        let machine = rng.usize(0..self.machines);
        let other = rng.usize(0..self.machines);
        let length = [rng.u64(20_000..400_000), rng.u64(300_000..2_500_000)][rng.usize(0..2)];
        let length = if self.long_crashes && length > 1_000_000 { length * 2 } else { length };
        if rng.u32(0..100) < self.sly {
            return self.sly(machine, other, rng);
        }
        if rng.u32(0..100) < self.starved {
            let all = SimFault::Starve { machine: PRIMARY, pace: rng.u64(0..200_000), length: length * 2 };
            let [from, to] = if rng.bool() { [PRIMARY, machine] } else { [machine, PRIMARY] };
            return if rng.bool() { all } else { SimFault::Stream { from, to, length: length * 2 } };
        }
        if rng.u32(0..100) < self.operated {
            return SimFault::Operator(self.operated(machine, length, rng));
        }
        if rng.u32(0..100) < self.deadly {
            return match rng.u8(0..10) {
                0 => SimFault::PowerCut,
                1 | 2 => SimFault::Wipe { machine, length },
                _ => SimFault::Crash { machine, length },
            };
        }
        match rng.u8(0..16) {
            0..=2 => SimFault::Isolate { machine, length },
            3 | 4 => SimFault::OneWay { from: machine, to: other, length },
            5 | 6 => SimFault::Cut { one: machine, other, length },
            7 => SimFault::Heal,
            8..=10 => SimFault::Pause { machine, length },
            11 | 12 => SimFault::Hang { machine, length: if rng.u8(0..3) == 0 { FOR_GOOD } else { length } },
            13 => SimFault::Operator(OperatorAction::Transfer { to: machine }),
            14 => SimFault::Operator(OperatorAction::HandOver { leaving: rng.bool() }),
            _ => SimFault::Weather(SimPlan::quality(rng)),
        }
    }

    /// Draws a random operator action.
    fn operated(&self, machine: usize, length: u64, rng: &mut Rng) -> OperatorAction {
        if self.shards > 1 && rng.u8(0..4) == 0 {
            return OperatorAction::Resettle { machine, shard: rng.u64(0..=self.shards) };
        }
        match rng.u8(0..10) {
            0..=2 => OperatorAction::Leave { machine, length, stays: rng.u8(0..4) == 0 },
            3 => OperatorAction::Roll { pace: rng.u64(400_000..1_500_000), length: rng.u64(20_000..600_000) },
            4 => OperatorAction::Forget { machine },
            5 => OperatorAction::HandOver { leaving: rng.bool() },
            6 if self.local => {
                let value = [None, Some("local"), Some("in-sync")][rng.usize(0..3)];
                OperatorAction::Set { name: ACKS, value }
            }
            6..=8 => {
                let value = [None, Some("0"), Some("1"), Some("2")][rng.usize(0..self.machines.clamp(2, 4))];
                OperatorAction::Set { name: MIN_REPLICAS, value }
            }
            _ => OperatorAction::Transfer { to: machine },
        }
    }

    /// Returns a random fault whose steps come within one lease of each other.
    fn sly(&self, machine: usize, other: usize, rng: &mut Rng) -> SimFault {
        let third = rng.usize(0..self.machines);
        let by_third = rng.bool();
        let after = [rng.u64(450_000..950_000), rng.u64(430_000..560_000)][rng.usize(0..2)];
        match rng.u8(0..6) {
            0..=2 => {
                let machine = if rng.bool() { LEADER } else { machine };
                SimFault::Creep { machine, pace: after, length: after + rng.u64(500_000..1_500_000) }
            }
            3 | 4 => {
                let length = after + 500_000;
                SimFault::Estrange { one: machine, other, third, by_third, after, length }
            }
            _ => SimFault::Operator(OperatorAction::HandOver { leaving: rng.bool() }),
        }
    }

    fn quality(rng: &mut Rng) -> NetworkQuality {
        NetworkQuality {
            loss: [0, 0, 20, 150][rng.usize(0..4)],
            doubled: [0, 50][rng.usize(0..2)],
            delay: [800, 800, 5_000, 40_000][rng.usize(0..4)],
            slow: [0, 0, 20, 100][rng.usize(0..4)],
        }
    }
}
