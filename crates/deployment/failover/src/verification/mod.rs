//! Compares the copies of a shard, in the background and on request, and repairs one that differs (docs/repair.md).

mod messages;
mod pass;

pub use messages::VerifyReport;

use crate::FailoverContext;
use messages::{CompareRequest, decode, encode};
use pass::{VerifyPass, copies_of};
use redoubt_ha::{Epoch, Process};
use redoubt_locks::Mutex;
use redoubt_replication::NodeCommand;
use redoubt_replicator::compare::{self, SampleOutcome};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The delay of a pass after the shard has got a new primary or a new copy, or a pass has broken off.
const SOON: Duration = Duration::from_secs(30);

/// The facts that decide when the next pass begins.
#[derive(Default)]
struct VerifySchedule {
    /// The epoch, and the copies that the last pass began with or that have come since.
    copies: Option<(Epoch, Vec<Process>)>,
    /// The last addition to `copies` or end of a pass, and true if that was a complete one.
    since: Option<(Instant, bool)>,
}

impl VerifySchedule {
    /// Notes the present copies. One that leaves the in-sync set and returns neither puts a pass off nor calls for one.
    fn note(&mut self, copies: Option<(Epoch, Vec<Process>)>, now: Instant) {
        match (&mut self.copies, copies) {
            (Some((epoch, known)), Some((present, mut copies))) if *epoch == present => {
                copies.retain(|copy| !known.contains(copy));
                if copies.is_empty() {
                    return;
                }
                known.retain(|old| copies.iter().all(|new| new.node != old.node));
                known.extend(copies);
            }
            (known, copies) => *known = copies,
        }
        self.since = Some((now, false));
    }
}

/// The comparisons of one node.
#[derive(Default)]
pub(crate) struct Verification {
    schedule: Mutex<VerifySchedule>,
    /// Held during a pass, because a replica expects one sample at a time.
    running: Mutex<()>,
    /// Number of requested passes that run or wait.
    requested: AtomicUsize,
    /// The last report, and the number of those that had differences.
    reports: Mutex<(VerifyReport, u64)>,
}

/// Returns the last complete pass that this node took part in, and the number of passes that found differences.
pub fn reports(context: &FailoverContext) -> (VerifyReport, u64) {
    context.verification.reports.lock().clone()
}

/// Starts a pass in the background if this node is a primary and one is due.
pub fn start_if_due(context: &Arc<FailoverContext>) {
    let (interval, copies) = (context.server.values().ha.verify_interval, copies_of(&context.ha.view()));
    let is_free = copies.is_some() && !interval.is_zero() && !context.server.background.is_busy("verify");
    let mut schedule = context.verification.schedule.lock();
    schedule.note(copies, Instant::now());
    let is_due = schedule.since.is_some_and(|(at, is_complete)| {
        at.elapsed() > if is_complete { interval } else { interval.min(SOON) }
    });
    drop(schedule);
    if is_free && is_due {
        let context = Arc::clone(context);
        Arc::clone(&context.server).in_background("verify", move || {
            let yields = || {
                context.verification.requested.load(Relaxed) > 0
                    || context.server.values().ha.verify_interval.is_zero()
            };
            if let Err(why) = run(&context, false, yields) {
                tracing::debug!("The copies were not compared: {why}");
            }
        });
    }
}

fn run(context: &FailoverContext, is_requested: bool, yields: impl Fn() -> bool) -> Result<String, String> {
    let _running = context.verification.running.lock();
    let copies = copies_of(&context.ha.view());
    let outcome = VerifyPass::new(context, is_requested).and_then(|pass| pass.run(yields));
    let since = Some((Instant::now(), matches!(outcome, Ok((_, None)))));
    *context.verification.schedule.lock() = VerifySchedule { copies, since };
    let (report, repair) = outcome?;
    let text = report.text.clone();
    take_report(context, report);
    if let Some(repair) = repair.filter(|repair| repair.wrong == context.ha.view().me) {
        if let Err(why) = context.ha.fail_over_blocking(Some(repair.source.node)) {
            tracing::error!("This primary cannot hand over for its repair: {why}");
            return Ok(format!("{text} once it can hand over: {why}"));
        }
        context.server.replication.outvote();
    }
    Ok(text)
}

fn take_report(context: &FailoverContext, report: VerifyReport) {
    if report.slots > 0 {
        tracing::error!("A comparison has found that {}", report.text);
    }
    let mut reports = context.verification.reports.lock();
    reports.1 += u64::from(report.slots > 0);
    reports.0 = report;
}

/// Compares the copies of this primary's shard at full pace, and returns the result as one line.
pub fn verify_shard(context: &FailoverContext) -> String {
    context.verification.requested.fetch_add(1, Relaxed);
    let outcome = run(context, true, || false);
    context.verification.requested.fetch_sub(1, Relaxed);
    outcome.unwrap_or_else(|why| format!("not compared: {why}"))
}

/// Has each primary run `verify_shard`, and returns a line for each shard.
pub fn verify_all(context: &FailoverContext) -> String {
    let (ha, view) = (&context.ha, context.ha.view());
    let primaries = Vec::from_iter(
        view.topology
            .shards
            .iter()
            .filter(|(_, shard)| !shard.replicas.is_empty())
            .map(|(id, shard)| (id, shard.primary.node)),
    );
    let other = |node| view.endpoint(node).filter(|_| node != view.me.node);
    let requests = primaries
        .iter()
        .filter_map(|(_, node)| Some((other(*node)?, ha.node_request(NodeCommand::Verify, &[]))));
    let mut answers = ha.ask_each(requests, |node| !ha.view().is_down(node, redoubt_consensus::now()));
    let lines = primaries.iter().map(|(id, node)| {
        let text = match other(*node).and_then(|_| answers.next()) {
            Some(Ok(text)) => String::from_utf8_lossy(&text).into_owned(),
            Some(Err(error)) => format!("not compared: {error}"),
            None if *node == view.me.node => verify_shard(context),
            None => "not compared: it has no primary".into(),
        };
        format!("shard {id}: {text}")
    });
    lines
        .reduce(|all, line| all + "\n" + &line)
        .unwrap_or_else(|| "not compared: there is no primary yet".into())
}

/// Answers a request of the primary.
///
/// # Errors
/// When it is malformed, or for another incarnation, whose data may have been replaced since.
pub fn answer(context: &FailoverContext, request: &[u8]) -> Result<Vec<u8>, String> {
    let (to, request): (Process, CompareRequest) = decode(request)?;
    match request {
        _ if to != context.ha.view().me => return Err("this node has restarted".into()),
        CompareRequest::Outcome(number) => return encode(&compare::outcome(&context.server, number)),
        CompareRequest::Expect(number, sample) => compare::expect(&context.server, number, sample),
        CompareRequest::Report(report, wrong) => {
            take_report(context, report);
            if wrong == Some(to) {
                context.server.replication.outvote();
            }
        }
    }
    encode(&SampleOutcome::Pending)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::{Incarnation, NodeId};

    #[test]
    fn only_a_new_copy_or_epoch_changes_the_schedule() {
        let copies = |epoch, incarnations: &[u64]| {
            let process =
                |(node, life): (u64, &u64)| Process { node: NodeId(node), incarnation: Incarnation(*life) };
            Some((Epoch(epoch), Vec::from_iter((0..).zip(incarnations).map(process))))
        };
        let (ended, later) = (Instant::now(), Instant::now() + SOON);
        let after = |changes: &[(u64, &[u64])]| {
            let mut schedule = VerifySchedule { copies: copies(1, &[1, 1, 1]), since: Some((ended, true)) };
            changes.iter().for_each(|(epoch, lives)| schedule.note(copies(*epoch, lives), later));
            schedule.since
        };
        assert_eq!(after(&[(1, &[1, 1]), (1, &[1, 1, 1])]), Some((ended, true)));
        assert_eq!(after(&[(1, &[1, 1]), (1, &[1, 1, 2])]), Some((later, false)));
        assert_eq!(after(&[(2, &[1, 1, 1])]), Some((later, false)));
    }
}
