//! One pass of a primary over the copies of its shard. A replica that leaves the in-sync set goes on following, so it stays in the
//! pass. A new epoch, a new incarnation of a copy or a long silence ends the pass without a verdict.

use super::messages::{CompareRequest, VerifyReport, decode, encode};
use crate::FailoverContext;
use crate::reports::events::name;
use redoubt_client::PeerError;
use redoubt_ha::differences::{CopyDifferences, CopyRepair};
use redoubt_ha::{Epoch, Process};
use redoubt_node::View;
use redoubt_replication::NodeCommand;
use redoubt_replicator::compare::{self, DataSample, SampleOutcome, SampleWalk};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// In the background so many samples are followed by so many pauses, which take over a hundred times as long. Waking an idle shard
/// costs more than one sample.
const BURST: (usize, usize) = (16, 14);
const PAUSE: Duration = Duration::from_millis(250);
/// Longest wait for one sample.
const PATIENCE: Duration = Duration::from_secs(30);
/// Most slots that a report names.
const NAMED_MAX: usize = 10;

/// Returns the epoch, and the copies that are in sync or only slow, with this process first, if it is the primary.
pub(super) fn copies_of(view: &View) -> Option<(Epoch, Vec<Process>)> {
    let shard = view.shard().filter(|shard| shard.primary == view.me)?;
    let processes = shard.replicas.iter().filter_map(|&node| {
        Some(Process { node, incarnation: view.topology.members.get(&node)?.incarnation })
    });
    let mut copies =
        Vec::from_iter(processes.filter(|copy| shard.is_in_sync(*copy) || view.slow.contains(&copy.node)));
    // The first that is right takes over from a primary that is wrong.
    copies.sort_by_key(|copy| {
        (*copy != view.me, view.topology.members[&copy.node].announcement.priority.wrapping_sub(1))
    });
    Some((shard.epoch, copies))
}

/// A pass in progress.
pub(super) struct VerifyPass<'c> {
    context: &'c FailoverContext,
    epoch: Epoch,
    copies: Vec<Process>,
    found: CopyDifferences,
    /// True if somebody waits for the result.
    is_requested: bool,
}

impl<'c> VerifyPass<'c> {
    pub(super) fn new(context: &'c FailoverContext, is_requested: bool) -> Result<VerifyPass<'c>, String> {
        let (epoch, copies) = copies_of(&context.ha.view()).ok_or("this node is not the primary")?;
        if copies.len() < 2 {
            return Err("only one copy is in sync".into());
        }
        Ok(VerifyPass { context, epoch, copies, found: CopyDifferences::default(), is_requested })
    }

    /// Compares all data, and tells the replicas the result. A pass in the background ends early if `yields` returns true.
    pub(super) fn run(
        mut self,
        yields: impl Fn() -> bool,
    ) -> Result<(VerifyReport, Option<CopyRepair>), String> {
        let (server, mut walk, mut samples) = (&self.context.server, SampleWalk::default(), 0);
        let is_requested = self.is_requested;
        while !walk.is_over() {
            let sample = self.retry(|| Ok(compare::next_sample(server, &mut walk, is_requested)))?;
            if yields() {
                return Err("the pass was cancelled".into());
            }
            if !sample.slots().is_empty() {
                let digests = self.retry(|| self.digests(&sample))?;
                self.count(sample.slots(), &digests);
                samples += 1;
                // A repair waits for the end of the pass.
                if !is_requested && self.found.slots().is_empty() && samples % BURST.0 == 0 && !walk.is_over()
                {
                    (0..BURST.1).take_while(|_| !yields() && self.check().is_ok()).for_each(|_| sleep(PAUSE));
                }
            }
        }
        self.check()?;
        let ((keys, skipped), repair) = (walk.counts(), self.found.repair(&self.copies));
        let (time, slots) = (redoubt_clock::unix_ms() / 1000, self.found.slots().len());
        let mut text = self.describe(keys, repair.as_ref());
        if is_requested && skipped > 0 {
            text += &format!("; the content of {skipped} keys was left out, because they are too large");
        }
        let report = VerifyReport { time, keys, skipped, slots, text };
        if let Err(why) =
            self.tell(&CompareRequest::Report(report.clone(), repair.as_ref().map(|repair| repair.wrong)))
        {
            tracing::warn!("A replica has not confirmed the result of the comparison: {why}");
        }
        Ok((report, repair))
    }

    fn check(&self) -> Result<(), String> {
        let (server, view) = (&self.context.server, self.context.ha.view());
        // Only a new incarnation replaces its data, so what was compared until now still holds.
        let is_same = view.shard().is_some_and(|shard| {
            let remains =
                |copy: &Process| shard.replicas.contains(&copy.node) && view.topology.is_current(*copy);
            shard.epoch == self.epoch && shard.primary == view.me && self.copies.iter().all(remains)
        });
        if *server.stop.borrow() || !is_same {
            return Err("the primary has changed, or a replica has restarted or left the shard".into());
        }
        // Its stream has no room for marks.
        if server.replication.shown_outside().is_some() {
            Err("the deployment follows another server".into())
        } else {
            Ok(())
        }
    }

    /// Repeats an attempt until it has a result.
    fn retry<T>(&self, mut attempt: impl FnMut() -> Result<Option<T>, String>) -> Result<T, String> {
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            self.check()?;
            match attempt()? {
                Some(result) => return Ok(result),
                None => sleep(began.elapsed().min(PAUSE)),
            }
        }
        Err("a node is busy or silent, or does not take writes".into())
    }

    /// Returns the digests of each copy at one offset; `None` if a copy could not compute them just then.
    fn digests(&self, sample: &DataSample) -> Result<Option<Vec<Vec<u64>>>, String> {
        let (server, number) = (&self.context.server, fastrand::u64(..));
        if sample.slots().iter().any(|slot| server.keyspace.hidden().has(*slot)) {
            return Err("slots have moved".into());
        }
        if self.ask(&CompareRequest::Expect(number, sample.clone()))?.is_none() {
            return Ok(None);
        }
        let Some(own) = compare::mark(server, number, sample) else { return Ok(None) };
        let is_done = |all: &Vec<SampleOutcome>| !all.iter().any(|one| matches!(one, SampleOutcome::Pending));
        let theirs = self.retry(|| Ok(self.ask(&CompareRequest::Outcome(number))?.filter(is_done)))?;
        let theirs = theirs.into_iter().map(|outcome| match outcome {
            SampleOutcome::Digests(digests) if digests.len() == sample.slots().len() => Some(digests),
            _ => None,
        });
        Ok(std::iter::once(Some(own)).chain(theirs).collect())
    }

    /// Sends a request once, because the replicas count each report.
    fn tell(&self, request: &CompareRequest) -> Result<(), String> {
        self.ask(request)?.map(drop).ok_or_else(|| "it is silent".into())
    }

    /// Returns the answers of the replicas; `None` if one is silent, and the pass can wait for it.
    fn ask(&self, request: &CompareRequest) -> Result<Option<Vec<SampleOutcome>>, String> {
        let (ha, view, began) = (&self.context.ha, self.context.ha.view(), Instant::now());
        let mut requests = Vec::new();
        for copy in &self.copies[1..] {
            let to = view.endpoint(copy.node).ok_or("a replica has no address")?;
            requests.push((to, ha.node_request(NodeCommand::Compare, &[&encode(&(copy, request))?])));
        }
        let is_awaited = |node| {
            let gives_up = self.is_requested && ha.view().is_down(node, redoubt_consensus::now());
            !gives_up && began.elapsed() < PATIENCE && self.check().is_ok()
        };
        let read = |(answer, copy): (Result<Vec<u8>, PeerError>, &Process)| match answer {
            Ok(bytes) => decode(&bytes).map(Some),
            Err(PeerError::Io(_) | PeerError::TimedOut) if !self.is_requested => Ok(None),
            Err(error) => Err(format!("{}: {error}", self.name(*copy))),
        };
        // Each replica gets its request, also after another has not answered.
        let answers = Vec::from_iter(ha.ask_each(requests, is_awaited).zip(&self.copies[1..]));
        answers.into_iter().map(read).collect()
    }

    fn count(&mut self, slots: &[u16], digests: &[Vec<u64>]) {
        for (at, slot) in slots.iter().enumerate() {
            let all =
                Vec::from_iter(self.copies.iter().zip(digests).map(|(copy, digests)| (*copy, digests[at])));
            if self.found.add(*slot, &all) && self.found.slots().len() <= NAMED_MAX {
                let each = Vec::from_iter(
                    all.iter().map(|(copy, digest)| format!("{} has {digest:016x}", self.name(*copy))),
                );
                tracing::error!("The digests of slot {slot} differ: {}", each.join(", "));
            }
        }
    }

    fn name(&self, copy: Process) -> String {
        name(&self.context.ha.view().topology, copy.node)
    }

    fn describe(&self, keys: u64, repair: Option<&CopyRepair>) -> String {
        let named = Vec::from_iter(self.found.slots().iter().take(NAMED_MAX).map(u16::to_string)).join(" ");
        let all = self.context.ha.view().shard().map_or(0, |shard| shard.replicas.len());
        let slots = match self.found.slots().len() {
            0 if self.copies.len() < all => {
                return format!(
                    "incomplete: {keys} keys are equal in the {} of {all} copies that are in sync",
                    self.copies.len()
                );
            }
            0 => return format!("ok: {keys} keys are equal in {} copies", self.copies.len()),
            1 => format!("slot {named}"),
            count => format!("{count} slots, beginning with {named}"),
        };
        match repair {
            Some(repair) => format!(
                "the copies differ in {slots}. {} is repaired from {}",
                self.name(repair.wrong),
                self.name(repair.source)
            ),
            None => format!("the copies differ in {slots}. None has a majority, so nothing is overwritten"),
        }
    }
}
