//! The record of one scene. The checks see nothing else.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// The number of nodes.
pub const NODES: usize = 3;

/// Returns the present time. All times of a record are of this clock.
pub fn now() -> Duration {
    Duration::from_nanos(crate::clock::now())
}

/// Everything that was seen from the beginning of a scene until its data were compared.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The names of the scene's events.
    pub events: Vec<&'static str>,
    /// The memory of each machine.
    pub machine_bytes: u64,
    /// The memory in use up to which a node lets a snapshot keep old values.
    pub ceiling_bytes: u64,
    /// The size of the largest value that a write during a snapshot has to copy, because its kind has no cursor.
    pub largest_copy_bytes: u64,
    /// The faults that the test has caused, and when.
    pub timeline: Timeline,
    /// The use of each machine.
    pub nodes: [NodeUsage; NODES],
    /// The clients' requests.
    pub clients: Vec<ClientRecord>,
    /// The procedures of the manual that have failed, each with its output.
    pub failed_procedures: Vec<String>,
    /// The output of backups that have failed. Unlike other procedures, they must also succeed beside a failed node.
    pub failed_backups: Vec<String>,
    /// The counters that were read.
    pub counts: Vec<Count>,
    /// The replies that differ from the model of the data.
    pub differences: Vec<String>,
    /// The test of the verdict of `status`, if there was one.
    pub trial: Option<Trial>,
    /// The state of the nodes, if three copies have not returned in time.
    pub unhealed: Option<String>,
}

/// The times at which the test has disturbed the deployment.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The time from the first cause until the deployment has healed.
    pub span: Range<Duration>,
    /// The times in which all clients may wait or fail, as during a failover.
    pub pauses: Vec<Range<Duration>>,
    /// The times in which a node is not healthy.
    pub outages: Vec<(usize, Range<Duration>)>,
    /// The nodes whose disks the test has filled.
    pub filled_disks: Vec<usize>,
    /// The time at which the last process of the released program has ended, or zero if none has run. The tests build that program
    /// without optimization, and each write passes through all nodes, so until then it sets the rate of all clients.
    pub released_until: Duration,
}

impl Timeline {
    /// Returns the parts of the span in which a node's clients must be served.
    pub fn served_spans(&self, node: usize) -> Vec<Range<Duration>> {
        self.served_spans_until(node, self.span.end)
    }

    /// As `served_spans`, for a span that ends at this time.
    pub fn served_spans_until(&self, node: usize, end: Duration) -> Vec<Range<Duration>> {
        let outages = self.outages.iter().filter(|(own, _)| *own == node).map(|(_, span)| span);
        let mut gaps = Vec::from_iter(self.pauses.iter().chain(outages));
        gaps.sort_by_key(|gap| gap.start);
        let (mut spans, mut start) = (Vec::new(), self.span.start);
        for gap in gaps {
            spans.push(start..gap.start.min(end));
            start = start.max(gap.end);
        }
        spans.push(start..end);
        spans.retain(|span| !span.is_empty());
        spans
    }

    /// Returns the end of the last pause, or the beginning of the span if there is none.
    pub fn end_of_pauses(&self) -> Duration {
        self.pauses.iter().map(|pause| pause.end).max().unwrap_or(self.span.start)
    }

    /// True if a node is healthy at this time.
    pub fn is_healthy(&self, node: usize, time: Duration) -> bool {
        !self.outages.iter().any(|(own, span)| *own == node && span.contains(&time))
    }
}

/// The memory, disk and log that one node has used.
#[derive(Clone, Debug, Default)]
pub struct NodeUsage {
    /// The peak of its resident memory, without the pages of the program.
    pub peak_bytes: u64,
    /// The size of its disk.
    pub disk_bytes: u64,
    /// The most that was in use on that disk.
    pub disk_peak_bytes: u64,
    /// The longest time for which one of its threads has waited for a processor, between one sample and the next.
    pub processor_waits: Vec<(Duration, Duration)>,
    /// The lines of its log, each with the time at which it was seen.
    pub log: Vec<(Duration, String)>,
    /// The looks at the node that have found a snapshot under way.
    pub snapshots: Vec<SnapshotSample>,
}

/// The reply to INFO of a node that writes a snapshot, to a file, a replica or a backup.
#[derive(Clone, Debug)]
pub struct SnapshotSample {
    /// The time from the request until the reply.
    pub time: Range<Duration>,
    /// The node's `used_memory`.
    pub used_bytes: u64,
}

impl NodeUsage {
    /// Returns the part of a span that the node has spent waiting for a processor.
    pub fn processor_wait(&self, span: &Range<Duration>) -> Duration {
        self.processor_waits.iter().filter(|(time, _)| span.contains(time)).map(|(_, wait)| *wait).sum()
    }

    /// True if a line of the log has these words.
    pub fn has_logged(&self, words: &str) -> bool {
        self.log.iter().any(|(_, line)| line.contains(words))
    }
}

/// The requests of one client.
#[derive(Clone, Debug, Default)]
pub struct ClientRecord {
    /// The node that it is connected to.
    pub node: usize,
    /// The number of requests that it sends in a second if nothing holds it up.
    pub usual_rate: u32,
    /// The times at which its writes were acknowledged, in order.
    pub acknowledged: Vec<Duration>,
    /// The errors, closed connections and timeouts, each with the time from its request until its arrival.
    pub errors: Vec<(Range<Duration>, String)>,
}

/// A counter of writes, as a server has it.
#[derive(Clone, Debug)]
pub struct Count {
    /// The key, and where it was read.
    pub place: String,
    /// The number of writes that were acknowledged, up to the number that may have run.
    pub allowed: RangeInclusive<u64>,
    /// The server's number.
    pub found: u64,
}

/// The kill of a healthy node, after `status` has said that the loss of any node is survived.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The node that was killed.
    pub killed: usize,
    /// The time from the end of the failover until that node was started again.
    pub span: Range<Duration>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_excused_in_pauses_and_while_their_node_is_out() {
        let span = |start, end| Duration::from_secs(start)..Duration::from_secs(end);
        let (pauses, outages) = (vec![span(5, 7), span(2, 3), span(5, 6)], vec![(1, span(4, 99))]);
        let timeline = Timeline { span: span(1, 10), pauses, outages, ..Timeline::default() };
        assert_eq!(timeline.served_spans(0), [span(1, 2), span(3, 5), span(7, 10)]);
        assert_eq!(timeline.served_spans(1), [span(1, 2), span(3, 4)]);
    }
}
