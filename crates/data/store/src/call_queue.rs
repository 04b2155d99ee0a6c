//! The calls that hold partitions for long or wait for them, in order of arrival, and which of them runs next. A state
//! machine: the threads are the engine's.

use crate::partition_set::PartitionSet;

/// The relation of a call to its partitions. Each kind has its own share of the pool's threads, because calls of one
/// kind wait for those of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// Has not begun, and waits for them.
    Waiter,
    /// Has locked them.
    Holder,
    /// A search, which locks them only for moments.
    Search,
    /// A search command that waits for all shards, this one included.
    Coordinator,
    /// Needs them for a moment to remove the watches or the blocked call of a client, and is in no hurry.
    Cleanup,
    /// A change that the server makes on one of its own threads. It is here only for drains.
    Upkeep,
}

/// One call in the `CallQueue`, with the job that goes on with it.
struct CallEntry<J> {
    id: u64,
    kind: CallKind,
    partitions: PartitionSet,
    /// Of a waiter: the partitions on which it has met a holder. New calls queue up behind it there, and pass it
    /// elsewhere. So it is overtaken at most once for each partition, and holds up no more clients than it must.
    contested: PartitionSet,
    /// True for a script that has run for longer than `busy-reply-threshold`.
    is_busy: bool,
    /// The tick from which on it may have a permit.
    admitted: Option<u64>,
    /// The job while no thread runs it, and the tick at which it was put here.
    job: Option<(u64, J)>,
}

/// Calls in order of arrival, and the partitions that they claim.
pub struct CallQueue<J> {
    calls: Vec<CallEntry<J>>,
    /// Counts events; ids and ticks come from it.
    ticks: u64,
    /// Jobs that threads have taken, by kind.
    running: [usize; 5],
    /// Most jobs of one kind that run at once.
    running_max: usize,
    held: PartitionSet,
    busy: PartitionSet,
    /// Partitions that are held or contested.
    claimed: PartitionSet,
}

impl<J> CallQueue<J> {
    /// Creates a queue of which at most `running_max` jobs of each kind run at once.
    pub fn new(running_max: usize) -> CallQueue<J> {
        let [held, busy, claimed] = [PartitionSet::EMPTY; 3];
        CallQueue { calls: Vec::new(), ticks: 0, running: [0; 5], running_max, held, busy, claimed }
    }

    /// Returns a number that is higher than all before.
    pub fn tick(&mut self) -> u64 {
        self.ticks += 1;
        self.ticks
    }

    /// Adds a call at the end, and returns its id.
    pub fn enter(&mut self, kind: CallKind, partitions: PartitionSet) -> u64 {
        let (id, contested) = (self.tick(), PartitionSet::EMPTY);
        self.calls.push(CallEntry {
            id,
            kind,
            partitions,
            contested,
            is_busy: false,
            admitted: None,
            job: None,
        });
        self.change(id, kind, partitions, false);
        id
    }

    /// Records what a call is now. It keeps its place.
    pub fn change(&mut self, id: u64, kind: CallKind, partitions: PartitionSet, is_busy: bool) {
        let Some(call) = self.find(id) else { return };
        (call.kind, call.partitions, call.is_busy) = (kind, partitions, is_busy);
        call.admitted =
            call.admitted.or(Some(id)).filter(|_| !matches!(kind, CallKind::Waiter | CallKind::Cleanup));
        self.update_claims();
    }

    /// Removes a call that has ended.
    pub fn leave(&mut self, id: u64) {
        self.calls.retain(|call| call.id != id);
        self.update_claims();
    }

    fn find(&mut self, id: u64) -> Option<&mut CallEntry<J>> {
        let at = self.calls.binary_search_by_key(&id, |call| call.id).ok()?;
        Some(&mut self.calls[at])
    }

    fn update_claims(&mut self) {
        (self.held, self.busy) = (PartitionSet::EMPTY, PartitionSet::EMPTY);
        for holder in self.calls.iter().filter(|call| call.kind == CallKind::Holder) {
            self.held.extend(&holder.partitions);
            self.busy.extend(if holder.is_busy { &holder.partitions } else { &PartitionSet::EMPTY });
        }
        self.claimed = self.held;
        for waiter in self.calls.iter_mut().filter(|call| call.kind == CallKind::Waiter) {
            waiter.contested.extend(&waiter.partitions.intersection(&self.held));
            self.claimed.extend(&waiter.contested);
        }
    }

    /// Returns the partitions that a new call has to queue up for, or with `has_turn` one whose turn has come.
    pub fn claimed(&self, has_turn: bool) -> PartitionSet {
        if has_turn { self.held } else { self.claimed }
    }

    /// Returns the partitions of busy scripts.
    pub fn busy(&self) -> PartitionSet {
        self.busy
    }

    /// True if a call on these partitions has had its permit since before `tick`.
    pub fn has_admitted(&self, partitions: &PartitionSet, tick: u64) -> bool {
        self.admitted_before(tick).any(|call| call.partitions.intersects(partitions))
    }

    /// Returns the ids of the calls that hold their partitions, and have had their permit since before `tick`.
    pub fn holders_before(&self, tick: u64) -> impl Iterator<Item = u64> {
        self.admitted_before(tick).filter(|call| call.kind == CallKind::Holder).map(|call| call.id)
    }

    fn admitted_before(&self, tick: u64) -> impl Iterator<Item = &CallEntry<J>> {
        self.calls.iter().filter(move |call| call.admitted.is_some_and(|admitted| admitted < tick))
    }

    /// Gives a call its job.
    pub fn put(&mut self, id: u64, job: J) {
        let tick = self.tick();
        self.find(id).expect("a job owns the ticket of its call").job = Some((tick, job));
    }

    /// Returns the position of the call whose job has waited longest, of those that can run on one of `threads`.
    pub fn next(&self, threads: usize) -> Option<usize> {
        // Calls of the other kinds may block on a holder's locks, so holders always have a thread left.
        let has_thread = self.running() - self.running[CallKind::Holder as usize] + 1 < threads;
        let mut taken = self.held;
        let ready = self.calls.iter().enumerate().filter_map(|(at, call)| {
            let mut has_turn = call.kind == CallKind::Holder || has_thread;
            if call.kind == CallKind::Waiter {
                // Behind a busy script it runs only to be refused.
                has_turn &= !call.partitions.intersects(&taken) || call.partitions.intersects(&self.busy);
                taken.extend(&call.partitions);
            }
            has_turn &= call.kind != CallKind::Cleanup || !call.partitions.intersects(&self.held);
            let (tick, _) = call.job.as_ref()?;
            (has_turn && self.running[call.kind as usize] < self.running_max).then_some((*tick, at))
        });
        ready.min().map(|(_, at)| at)
    }

    /// Takes the next job out, with the id and kind of its call. It counts as running until `end_run`.
    pub fn take(&mut self, threads: usize) -> Option<(u64, CallKind, J)> {
        let (at, tick) = (self.next(threads)?, self.tick());
        let call = &mut self.calls[at];
        if call.kind == CallKind::Waiter {
            call.admitted = Some(tick);
        }
        self.running[call.kind as usize] += 1;
        Some((call.id, call.kind, call.job.take()?.1))
    }

    /// Notes that a job which was taken as this kind has returned.
    pub fn end_run(&mut self, kind: CallKind) {
        self.running[kind as usize] -= 1;
    }

    /// Returns the number of running jobs.
    pub fn running(&self) -> usize {
        self.running.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CallKind::{Holder, Search, Waiter};

    fn set(partitions: &[usize]) -> PartitionSet {
        let mut all = PartitionSet::EMPTY;
        partitions.iter().for_each(|partition| all.insert(*partition));
        all
    }

    /// Adds a call whose job is its name.
    fn add(queue: &mut CallQueue<char>, name: char, kind: CallKind, partitions: &[usize]) -> u64 {
        let id = queue.enter(kind, set(partitions));
        queue.put(id, name);
        id
    }

    /// Takes all jobs that can run now on so many threads.
    fn started(queue: &mut CallQueue<char>, threads: usize) -> String {
        std::iter::from_fn(|| queue.take(threads)).map(|(_, _, name)| name).collect()
    }

    #[test]
    fn waiters_run_in_order_of_arrival_and_side_by_side_on_other_partitions() {
        let mut queue = CallQueue::new(4);
        let holder = queue.enter(Holder, set(&[1, 2]));
        let first = add(&mut queue, 'a', Waiter, &[1]);
        add(&mut queue, 'b', Waiter, &[1, 3]);
        add(&mut queue, 'c', Waiter, &[3]);
        add(&mut queue, 'd', Waiter, &[2]);
        assert_eq!(started(&mut queue, 9), "");
        queue.leave(holder);
        assert_eq!(started(&mut queue, 9), "ad");
        queue.leave(first);
        assert_eq!(started(&mut queue, 9), "b");
    }

    #[test]
    fn a_waiter_is_overtaken_at_most_once_on_each_partition() {
        let mut queue = CallQueue::new(4);
        let first = queue.enter(Holder, set(&[1]));
        let waiter = add(&mut queue, 'a', Waiter, &[1, 2, 3]);
        assert_eq!(queue.claimed(false), set(&[1]), "the others are served meanwhile");
        let second = queue.enter(Holder, set(&[2]));
        queue.leave(first);
        queue.leave(second);
        assert_eq!((queue.claimed(false), queue.claimed(true)), (set(&[1, 2]), set(&[])));
        queue.leave(waiter);
        assert!(queue.claimed(false).is_empty());
    }

    #[test]
    fn waiters_behind_a_busy_script_run_to_be_refused() {
        let mut queue = CallQueue::new(4);
        let script = queue.enter(Holder, set(&[1]));
        queue.enter(Holder, set(&[2]));
        add(&mut queue, 'a', Waiter, &[2]);
        add(&mut queue, 'b', Waiter, &[1, 2]);
        queue.change(script, Holder, set(&[1]), true);
        assert_eq!((started(&mut queue, 9), queue.busy()), ("b".into(), set(&[1])));
    }

    #[test]
    fn holders_take_turns_and_always_have_a_thread() {
        let mut queue = CallQueue::new(2);
        "abc".chars().for_each(|name| _ = add(&mut queue, name, Search, &[]));
        assert_eq!(started(&mut queue, 2), "a", "the last thread is for holders");
        assert_eq!(started(&mut queue, 9), "b", "each kind has its share");
        let ids = [('x', 1), ('y', 2), ('z', 3)].map(|(name, at)| add(&mut queue, name, Holder, &[at]));
        assert_eq!(started(&mut queue, 9), "xy");
        queue.end_run(Holder);
        queue.put(ids[0], 'x');
        assert_eq!(started(&mut queue, 9), "z");
    }

    #[test]
    fn a_drain_waits_for_the_calls_on_its_partitions_that_were_admitted_before_it() {
        let mut queue = CallQueue::new(4);
        let running = add(&mut queue, 'a', Waiter, &[1]);
        assert_eq!(started(&mut queue, 9), "a");
        add(&mut queue, 'b', Waiter, &[2]);
        let tick = queue.tick();
        queue.enter(Holder, set(&[3]));
        assert_eq!(started(&mut queue, 9), "b");
        assert!(queue.has_admitted(&set(&[1]), tick) && !queue.has_admitted(&set(&[2, 3]), tick));
        queue.change(running, Holder, set(&[1]), false);
        assert!(queue.has_admitted(&set(&[1]), tick), "it has turned out long, under the same permit");
        queue.change(running, Waiter, set(&[1]), false);
        assert!(!queue.has_admitted(&set(&[1]), tick), "a waiter has given its permit up");
    }
}
