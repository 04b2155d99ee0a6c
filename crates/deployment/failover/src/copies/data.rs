//! The data plane as the driver sees it: orders, carried out one after the other by a thread that may block, and what
//! streams tell in return.

use crate::FailoverContext;
use crate::copies::commit::SharedCommit;
use crate::network::peers::HaRaftGroup;
use redoubt_config::host_and_port;
use redoubt_engine::core::Core;
use redoubt_engine::core::vital::VitalThread;
use redoubt_ha::node::{DataOrder, DataReport};
use redoubt_ha::stored_copy::DataWriter;
use redoubt_ha::{Epoch, Process};
use redoubt_locks::Mutex;
use redoubt_replicator::{Membership, Watcher};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Acquire, Ordering::Release};
use std::sync::mpsc;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// An order of the control plane to the data plane, with the deployment ID and address needed to carry it out.
#[derive(Debug)]
pub(crate) struct OrderTask {
    pub(crate) number: u64,
    pub(crate) order: DataOrder,
    /// The deployment.
    pub(crate) deployment: u128,
    /// The announced address of the primary to follow, if that is still a member.
    pub(crate) address: Option<String>,
}

/// Reports from replication streams and data threads that the driver has yet to read.
#[derive(Default)]
pub(crate) struct DataPlaneEvents {
    /// Weak, because the log of the core owns this watcher.
    core: Weak<Core>,
    pub(super) commit: SharedCommit,
    receiving: Mutex<BTreeSet<(Process, Epoch)>>,
    /// The epoch of a primary that cannot go on from what is held, and 1; 0: none.
    resync: AtomicU64,
    /// The last order that was carried out.
    done: AtomicU64,
    /// The last of the drains that are over.
    drained: AtomicU64,
    pub(super) arrived: Notify,
}

impl DataPlaneEvents {
    pub(crate) fn new(core: &Arc<Core>) -> DataPlaneEvents {
        DataPlaneEvents { core: Arc::downgrade(core), ..DataPlaneEvents::default() }
    }

    pub(crate) fn commit(&self) -> &SharedCommit {
        &self.commit
    }

    /// Waits until there may be a new report.
    pub(crate) async fn arrival(&self) {
        self.arrived.notified().await;
    }

    /// Returns the state of the data plane, and takes its events.
    pub(crate) fn report(&self, context: &Arc<FailoverContext>, group: &HaRaftGroup) -> DataReport {
        let replication = &context.server.replication;
        // Before the position is looked at: nobody acknowledges what is not there, and nothing is written after a drain.
        let (done, drained) = (self.last_done(), self.drained.load(Acquire));
        let resync = self.resync.swap(0, Acquire).checked_sub(1).map(Epoch);
        let progress = self.commit.progress(&context.server.log);
        context.server.recovery.note_committed(progress.committed);
        let position =
            context.ha.is_loaded.load(Acquire).then(|| replication.position(&context.server)).flatten();
        let (shard, writer) = (
            replication.held_shard(&context.server, group.cluster()),
            replication.data_writer(group.cluster()),
        );
        if (group.was_outdated() || writer == DataWriter::Other) && context.ha.stored.lock().take().is_some()
        {
            let context = Arc::clone(context);
            Arc::clone(&context.server)
                .in_background("recovery-state", move || context.server.recovery.forget_earlier());
        }
        let stored = context.ha.stored.lock().clone();
        let receiving = std::mem::take(&mut *self.receiving.lock()).into_iter().collect();
        let slow = self.commit.with_holdups(|holdups| holdups.slow().collect());
        let (server, epoch_start) = (&context.server, replication.epoch_start());
        // The limit may change when this node takes over.
        let memory_limit =
            epoch_start.map(|_| server.memory.taken_over().unwrap_or_else(|| server.values().maxmemory));
        DataReport {
            done,
            drained,
            resync,
            position,
            shard,
            writer,
            stored,
            progress,
            receiving,
            slow,
            epoch_start,
            memory_limit,
        }
    }

    /// Lets time count against replicas that are behind others, and wakes the driver for each verdict.
    pub(crate) async fn time_holdups(self: Arc<Self>) {
        let needs_look = || self.commit.with_holdups(|holdups| holdups.needs_look());
        loop {
            if !needs_look() {
                self.commit.held_up.notified().await;
            }
            tokio::time::sleep(self.commit.with_holdups(|holdups| holdups.period()).into()).await;
            // An acknowledgement may be waiting for a busy worker.
            let workers = self.core.upgrade().filter(|_| needs_look()).map(|core| core.ask_workers());
            for worker in workers.unwrap_or_default() {
                let _ = worker.await;
            }
            self.commit.with_holdups(|holdups| {
                let slow = holdups.slow().count();
                holdups.look(redoubt_clock::lease_now());
                if holdups.slow().count() > slow {
                    self.arrived.notify_one();
                }
            });
        }
    }

    /// Records that drain `number` is complete, and wakes the driver: all calls that had a permit when it
    /// began have ended.
    pub(crate) fn drained(&self, number: u64) {
        self.drained.fetch_max(number, Release);
        self.arrived.notify_one();
    }

    /// The last order that was carried out.
    pub(crate) fn last_done(&self) -> u64 {
        self.done.load(Acquire)
    }
}

impl Watcher for DataPlaneEvents {
    fn acked(&self, from: Process, epoch: Epoch, offset: u64) {
        self.acked_after(from, epoch, offset, Duration::ZERO);
    }

    fn acked_after(&self, from: Process, epoch: Epoch, offset: u64, took: Duration) {
        let Some(core) = self.core.upgrade() else { return };
        let is_news = self.commit.acknowledge(&core.log, from, epoch, offset, took.into());
        // Otherwise the next tick is soon enough, unless a handover waits.
        if is_news || !core.gate.as_ref().is_some_and(|gate| gate.is_open()) {
            self.arrived.notify_one();
        }
    }

    fn disconnected(&self, from: Process) {
        self.commit.with_holdups(|holdups| holdups.close(from.node));
        self.arrived.notify_one();
    }

    fn appended(&self) {
        if self.commit.is_alone()
            && let Some(core) = self.core.upgrade()
        {
            self.commit.advance(&core.log);
        }
    }

    fn receives(&self, from: Process, epoch: Epoch) {
        // The next tick is soon enough.
        self.receiving.lock().insert((from, epoch));
    }

    fn moved(&self) {
        self.arrived.notify_one();
    }

    fn resync_needed(&self, epoch: Epoch) {
        self.resync.store(epoch.0 + 1, Release);
        self.arrived.notify_one();
    }
}

/// A job of the `ha-data` thread.
enum DataJob {
    Order(OrderTask),
    /// Waits for all admitted calls. Has its number if a handover waits for it, and the time after which it is given up.
    Drain(Option<u64>, Duration),
}

/// The time between two attempts to start the link to the primary.
const FOLLOW_RETRY: Duration = Duration::from_millis(500);

/// The queue of role changes and other orders from the failover driver, which the `ha-data` thread executes in order
/// once the data is loaded.
pub(crate) struct OrderQueue {
    sender: mpsc::Sender<DataJob>,
    waiting: Option<mpsc::Receiver<DataJob>>,
    data_events: Arc<DataPlaneEvents>,
}

impl OrderQueue {
    pub(crate) fn new(data_events: Arc<DataPlaneEvents>) -> OrderQueue {
        let (sender, waiting) = mpsc::channel();
        OrderQueue { sender, waiting: Some(waiting), data_events }
    }

    /// Gives an order. That it is carried out is told by [`DataPlaneEvents::last_done`].
    pub(crate) fn give(&self, task: OrderTask) {
        // The thread ends when the server does; nobody misses what it leaves undone.
        let _ = self.sender.send(DataJob::Order(task));
    }

    /// Asks for a drain that may take `limit`. It needs no new thread, so a primary that can start none still hands over.
    pub(crate) fn give_drain(&self, number: Option<u64>, limit: Duration) {
        let _ = self.sender.send(DataJob::Drain(number, limit));
    }

    /// Gives an order of the driver itself, which concerns no other node.
    pub(crate) fn give_own(&self, number: u64, order: DataOrder) {
        self.give(OrderTask { number, order, deployment: 0, address: None });
    }

    /// Starts the thread that executes the orders, once the data is loaded.
    pub(crate) fn start(&mut self, context: &Arc<FailoverContext>) -> std::io::Result<()> {
        let Some(waiting) = self.waiting.take_if(|_| context.ha.is_loaded.load(Acquire)) else {
            return Ok(());
        };
        let (context, data_events) = (Arc::clone(context), Arc::clone(&self.data_events));
        let vital = VitalThread::new(&context.server, "the thread that leads and follows");
        let carry_out = move || {
            let _vital = vital;
            run_jobs(&context, &waiting, &data_events);
        };
        redoubt_threads::spawn("ha-data", carry_out).map(drop)
    }
}

/// Runs the jobs until the queue is closed. An order to follow that has failed is repeated, until the node gets another role.
fn run_jobs(context: &Arc<FailoverContext>, jobs: &mpsc::Receiver<DataJob>, data_events: &DataPlaneEvents) {
    let mut failed: Option<OrderTask> = None;
    loop {
        let job = match failed {
            Some(_) => jobs.recv_timeout(FOLLOW_RETRY),
            None => jobs.recv().map_err(Into::into),
        };
        match job {
            Ok(DataJob::Order(task)) => {
                let ends_role = matches!(
                    task.order,
                    DataOrder::Lead { .. }
                        | DataOrder::Follow { .. }
                        | DataOrder::Rest
                        | DataOrder::SetIncarnation(_)
                );
                let number = task.number;
                failed = carry_out(context, task).or(failed.filter(|_| !ends_role));
                data_events.done.store(number, Release);
                data_events.arrived.notify_one();
            }
            Ok(DataJob::Drain(Some(number), limit)) => match context.server.drain_at_barrier(limit) {
                Ok(()) => {
                    context.ha.flush_before_handover();
                    data_events.drained(number);
                }
                Err(error) => tracing::warn!("This node does not hand over: {error}"),
            },
            // The change of role that follows ends the calls that are left.
            Ok(DataJob::Drain(None, limit)) => _ = context.server.drain_at_barrier(limit),
            Err(mpsc::RecvTimeoutError::Timeout) => failed = failed.and_then(|task| carry_out(context, task)),
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Carries out an order. Returns it if it has failed and can be repeated.
fn carry_out(context: &Arc<FailoverContext>, task: OrderTask) -> Option<OrderTask> {
    let deployment = task.deployment;
    let replication = &context.server.replication;
    match task.order {
        DataOrder::Lead { me, shard, epoch } => {
            replication.lead_epoch(&context.server, Membership { cluster: deployment, shard, epoch, me });
        }
        DataOrder::Follow { me, shard, epoch, primary } => {
            context.ha.peers.logins().follow(primary.node);
            // A primary that is no member any more, as after a takeover, has no address and will be replaced.
            let Some((host, port)) = host_and_port(task.address.as_ref()?) else {
                tracing::error!(
                    "The primary announces no address for replication: see its replica-announce-ip"
                );
                return None;
            };
            let membership = Membership { cluster: deployment, shard, epoch, me };
            if let Err(error) = replication.follow_epoch(&context.server, membership, &host, port) {
                tracing::error!("Replication from {host}:{port} could not be started: {error}");
                return Some(task);
            }
        }
        DataOrder::Rest => replication.rest(&context.server),
        DataOrder::SetIncarnation(me) => {
            replication.new_life(me);
            context.server.recovery.begin_incarnation(&context.server, me.incarnation);
        }
        DataOrder::OnlyCopy(on) => context.server.aof.set_only_copy(&context.server, on),
        DataOrder::BoundAbsent(nodes) => replication.bound_absent(&context.server, nodes),
        DataOrder::Discard => replication.allow_replacement(),
        DataOrder::SetAside(on) => replication.set_files_aside(on),
        DataOrder::Empty => replication.begin_empty(&context.server),
        DataOrder::Settings(topology) => {
            crate::agreement::agreed_state::apply_with_data(context);
            crate::agreement::settings::take_over(context, &topology);
        }
    }
    None
}
