//! The data plane as the driver sees it: orders, carried out one after the other by a thread that may block, and what
//! streams tell in return.

use super::commit::SharedCommit;
use super::peers::HaRaftGroup;
use crate::Shared;
use redoubt_engine::core::Core;
use redoubt_engine::core::vital::VitalThread;
use redoubt_ha::node::{DataOrder, DataReport};
use redoubt_ha::stored_copy::{DataWriter, StoredCopy};
use redoubt_ha::{Epoch, Process};
use redoubt_locks::Mutex;
use redoubt_replicator::{Membership, Watcher};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Acquire, Ordering::Release};
use std::sync::mpsc;
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// An order of the control plane to the data plane, with the deployment ID and address needed to carry it out.
#[derive(Debug)]
pub(super) struct OrderTask {
    pub(super) number: u64,
    pub(super) order: DataOrder,
    /// The deployment.
    pub(super) deployment: u128,
    /// Address of the primary to follow.
    pub(super) address: Option<(String, u16)>,
}

/// Reports from replication streams and data threads that the driver has yet to read.
#[derive(Default)]
pub(super) struct DataPlaneEvents {
    /// Weak, because the log of the core owns this watcher.
    core: Weak<Core>,
    pub(super) commit: SharedCommit,
    receiving: Mutex<BTreeSet<(Process, Epoch)>>,
    /// The epoch of a primary that cannot go on from what is held, and 1; 0: none.
    resync: AtomicU64,
    loaded: AtomicBool,
    /// The facts that earlier processes have stored about the loaded files.
    pub(super) stored: Mutex<Option<Arc<StoredCopy>>>,
    /// The last order that was carried out.
    done: AtomicU64,
    /// The last of the drains that are over.
    drained: AtomicU64,
    pub(super) arrived: Notify,
}

impl DataPlaneEvents {
    pub(super) fn new(core: &Arc<Core>) -> DataPlaneEvents {
        DataPlaneEvents { core: Arc::downgrade(core), ..DataPlaneEvents::default() }
    }

    /// Returns the state of the data plane, and takes its events.
    pub(super) fn report(&self, shared: &Arc<Shared>, group: &HaRaftGroup) -> DataReport {
        let replication = &shared.replication;
        // Before the position is looked at: nobody acknowledges what is not there, and nothing is written after a drain.
        let (done, drained) = (self.last_done(), self.drained.load(Acquire));
        let resync = self.resync.swap(0, Acquire).checked_sub(1).map(Epoch);
        let progress = self.commit.progress(&shared.log);
        let position = self.is_loaded().then(|| replication.position(shared)).flatten();
        let (shard, writer) =
            (replication.held_shard(shared, group.cluster()), replication.data_writer(group.cluster()));
        if (group.was_outdated() || writer == DataWriter::Other) && self.stored.lock().take().is_some() {
            let shared = Arc::clone(shared);
            shared.core().in_background("recovery-state", move || shared.recovery.forget_earlier());
        }
        let stored = self.stored.lock().clone();
        let receiving = std::mem::take(&mut *self.receiving.lock()).into_iter().collect();
        DataReport { done, drained, resync, position, shard, writer, stored, progress, receiving }
    }

    /// Records that the data is loaded and wakes the driver. Orders are carried out from now on.
    pub(super) fn loaded(&self) {
        self.loaded.store(true, Release);
        self.arrived.notify_one();
    }

    /// Records that drain `number` is complete, and wakes the driver: all calls that had a permit when it
    /// began have ended.
    pub(super) fn drained(&self, number: u64) {
        self.drained.fetch_max(number, Release);
        self.arrived.notify_one();
    }

    /// The last order that was carried out.
    pub(super) fn last_done(&self) -> u64 {
        self.done.load(Acquire)
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.loaded.load(Acquire)
    }
}

impl Watcher for DataPlaneEvents {
    fn acked(&self, from: Process, epoch: Epoch, offset: u64) {
        let Some(core) = self.core.upgrade() else { return };
        let is_required = self.commit.acknowledge(&core.log, from, epoch, offset);
        // The next tick is soon enough, unless the replica is about to join or a handover waits for it.
        if !is_required || !core.gate.as_ref().is_some_and(|gate| gate.is_open()) {
            self.arrived.notify_one();
        }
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

/// The queue of role changes and other orders from the failover driver, which the `ha-data` thread executes in order
/// once the data is loaded.
pub(super) struct OrderQueue {
    sender: mpsc::Sender<OrderTask>,
    waiting: Option<mpsc::Receiver<OrderTask>>,
    data_events: Arc<DataPlaneEvents>,
}

impl OrderQueue {
    pub(super) fn new(data_events: Arc<DataPlaneEvents>) -> OrderQueue {
        let (sender, waiting) = mpsc::channel();
        OrderQueue { sender, waiting: Some(waiting), data_events }
    }

    /// Gives an order. That it is carried out is told by [`DataPlaneEvents::last_done`].
    pub(super) fn give(&self, task: OrderTask) {
        // The thread ends when the server does; nobody misses what it leaves undone.
        let _ = self.sender.send(task);
    }

    /// Gives an order of the driver itself, which concerns no other node.
    pub(super) fn give_own(&self, number: u64, order: DataOrder) {
        self.give(OrderTask { number, order, deployment: 0, address: None });
    }

    /// Starts the thread that executes the orders, once the data is loaded.
    pub(super) fn start(&mut self, shared: &Arc<Shared>) -> std::io::Result<()> {
        let Some(waiting) = self.waiting.take_if(|_| self.data_events.is_loaded()) else { return Ok(()) };
        let (shared, data_events) = (Arc::clone(shared), Arc::clone(&self.data_events));
        let vital = VitalThread::new(&shared, "the thread that leads and follows");
        let carry_out = move || {
            let _vital = vital;
            for task in waiting {
                let number = task.number;
                carry_out(&shared, task);
                data_events.done.store(number, Release);
                data_events.arrived.notify_one();
            }
        };
        redoubt_threads::spawn("ha-data", carry_out).map(drop)
    }
}

fn carry_out(shared: &Arc<Shared>, task: OrderTask) {
    let OrderTask { order, deployment, address, .. } = task;
    let replication = &shared.replication;
    match order {
        DataOrder::Lead { me, shard, epoch } => {
            replication.lead_epoch(shared, Membership { cluster: deployment, shard, epoch, me });
        }
        DataOrder::Follow { me, shard, epoch, primary } => {
            shared.peers.logins().follow(primary.node);
            let Some((host, port)) = address else {
                return tracing::error!(
                    "The primary says no address to copy from: see its replica-announce-ip"
                );
            };
            let membership = Membership { cluster: deployment, shard, epoch, me };
            if let Err(error) = replication.follow_epoch(shared, membership, &host, port) {
                tracing::error!("Replication from {host}:{port} could not be started: {error}");
            }
        }
        DataOrder::Rest => replication.rest(shared),
        DataOrder::SetIncarnation(me) => {
            replication.new_life(me);
            shared.recovery.begin_incarnation(shared, me.incarnation);
        }
        DataOrder::OnlyCopy(on) => shared.aof.set_only_copy(shared, on),
        DataOrder::BoundAbsent(nodes) => replication.bound_absent(shared, nodes),
        DataOrder::Discard => replication.discard(),
        DataOrder::Empty => replication.begin_empty(shared),
        DataOrder::Settings(topology) => super::settings::take_over(shared, &topology),
    }
}
