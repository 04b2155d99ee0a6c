//! Samples the signs from which this node judges its fitness, and publishes the verdicts of all members.

use super::HaDriver;
use super::self_test::SelfTestFailure;
use redoubt_clock::steps;
use redoubt_ha::{HealthSigns, MemberFitness, TimeSpan, Verdict};
use std::sync::atomic::Ordering::Acquire;

impl HaDriver {
    /// Tells the node the outcomes of its recent work.
    pub(super) fn sample_health(&mut self) {
        let mut signs = HealthSigns { clock_stepped: self.follow_system_clock(), ..HealthSigns::default() };
        let server = &self.context.server;
        self.self_test.advance(&server.values().dir, self.has_role_on_hung_disk());
        let failure = self.self_test.failure();
        signs.lacks_threads = failure == Some(SelfTestFailure::Thread);
        signs.lacks_descriptors = failure == Some(SelfTestFailure::Descriptor);
        signs.disk_refuses = failure == Some(SelfTestFailure::Disk) || server.refusal.is_on();
        signs.disk_busy_for =
            self.self_test.busy_for().max(self.group.disk_busy_for()).max(server.aof.busy_for()).into();
        let [certificate, _] = server.tls.expire_in(steps::system_ms() / 1000);
        signs.certificate_expired = certificate.is_some_and(|left| left < 0);
        // The jobs wait for the data, and for a command that holds a partition. Other rules judge those.
        let is_excused = server.loading.is_on() || !self.ha().is_loaded.load(Acquire);
        if is_excused {
            self.ha().note_jobs_run();
        }
        signs.jobs_idle_for = self.ha().jobs_idle_for().into();
        self.node.set_health(signs);
    }

    /// True if the disk of a primary or of the Raft leader hangs. Its role moves only if the other disks work, so they are tested at once.
    fn has_role_on_hung_disk(&self) -> bool {
        let (view, ailing) = (self.ha().view(), self.node.ailing_members(redoubt_consensus::now()));
        let has_role = |node| view.leads(node) || view.standing.leader == Some(node);
        ailing.iter().any(|(node, fitness)| fitness.verdict == Verdict::DiskHangs && has_role(*node))
    }

    /// Keeps this node's time of day with the system clock. Returns true while that has stepped, and the node keeps its former time.
    ///
    /// The node takes the new time as soon as a majority shows it too: until then it would give expiries by a time that is about to end. In
    /// a large cluster it hears too few nodes for that, and waits until the Raft leader has had long enough to find the new time wrong.
    fn follow_system_clock(&mut self) -> bool {
        let now = redoubt_consensus::now();
        self.node.set_clock(now, steps::system_ms());
        let Some(step_ms) = steps::follow_small_changes() else {
            self.clock_step = None;
            return false;
        };
        let is_new = self.clock_step.is_none_or(|(known, _)| known.abs_diff(step_ms) > 500);
        if is_new {
            tracing::warn!(
                "The system clock has stepped by {:.1} s. This node keeps its former time until the other nodes confirm the new one",
                step_ms as f64 / 1000.0
            );
        }
        let is_doubted =
            self.node.is_lonely() || self.node.topology().wrong_clocks.contains(&self.node.me().node);
        if is_new || (is_doubted && !self.node.is_alone()) {
            self.clock_step = Some((step_ms, now));
        }
        let comparison =
            self.timing.with_slack(self.timing.node_timeout.times(8).max(TimeSpan::millis(4000)));
        let is_confirmed = self.node.is_clock_confirmed();
        if self.clock_step.take_if(|(_, since)| is_confirmed || now.since(*since) > comparison).is_some() {
            tracing::warn!("This node takes the new time of the system clock");
            steps::take_step();
        }
        self.clock_step.is_some()
    }

    /// Lets the writes of a primary whose disk hangs go on until it has handed over. Its snapshot would free no memory for them.
    fn spare_writes_a_hung_snapshot(&self, own: Option<&MemberFitness>) {
        let hands_over = own.is_some_and(|own| own.is_stood_down && own.verdict == Verdict::DiskHangs);
        if hands_over && self.node.agent().leads().is_some() {
            let server = &self.context.server;
            server.snapshots.make_way(server, "the disk hangs");
        }
    }

    /// Publishes the verdicts, and logs those that have changed. A long command is too common for a line, and clocks have their own.
    pub(super) fn publish_fitness(&mut self) {
        let ailing = self.node.ailing_members(redoubt_consensus::now());
        let before = std::mem::replace(&mut self.shown.ailing, ailing.clone());
        self.shown.may_differ |= before != ailing;
        let stood_down = ailing.iter().filter(|(_, fitness)| fitness.is_stood_down);
        self.context.server.replication.set_stood_down(stood_down.map(|(node, _)| *node).collect());
        self.spare_writes_a_hung_snapshot(ailing.get(&self.node.me().node));
        let logged = |fitness: Option<&MemberFitness>| {
            let verdict = fitness.map(|fitness| fitness.verdict);
            verdict.filter(|verdict| verdict.is_worse_than(Verdict::Busy))
        };
        for node in ailing.keys().chain(before.keys().filter(|node| !ailing.contains_key(node))) {
            match (logged(before.get(node)), logged(ailing.get(node))) {
                (old, Some(new)) if old != Some(new) => {
                    tracing::warn!("{} is not fit. {}", self.name(*node), new.problem());
                }
                (Some(_), None) if self.node.contact(*node).has_heartbeats() => {
                    tracing::info!("{} is fit again", self.name(*node));
                }
                _ => {}
            }
        }
    }
}
