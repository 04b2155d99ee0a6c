//! The seven checks. Each is a function of a scene's observations, and holds for every event.

use super::observations::{ClientRecord, NodeUsage, Observations, now};
use std::ops::Range;
use std::time::Duration;

/// The time for which clients may wait or fail after a fault: three times the default `ha-node-timeout`, because the nodes may have
/// to elect a Raft leader before they choose a primary.
pub const FAILOVER_TIME: Duration = Duration::from_millis(1_500);
/// The time over which a client's rate is measured.
pub const WINDOW: Duration = Duration::from_secs(2);
/// The free space below which a disk is full.
const FULL_DISK_BYTES: u64 = 1 << 20;
/// The most lines that a node may log in each of `FLOOD_SECONDS` in a row.
const LINES_PER_SECOND_MAX: usize = 10;
const FLOOD_SECONDS: usize = 4;

/// One of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// No node's peak resident size exceeds its machine.
    Memory,
    /// No disk fills, unless the test fills it.
    Disk,
    /// After the failover time, each client of a healthy node gets replies without errors, at half its usual rate or more.
    /// The procedures of the manual succeed while all nodes are healthy.
    Service,
    /// Nothing acknowledged is lost or doubled, and a backup has all that was acknowledged before it began.
    Data,
    /// When `status` says that the loss of any node is survived, writes go on after the kill of a healthy node.
    Verdict,
    /// Three copies return without help once the cause is gone.
    Healing,
    /// No node logs more than ten lines a second for long.
    Log,
}

/// A violation of a check.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The check.
    pub check: Check,
    /// The node, if the violation is that of one node or of its clients.
    pub node: Option<usize>,
    /// The time for which a client was slow or got one kind of error, if the violation is of that kind.
    pub span: Option<Range<Duration>>,
    /// The facts.
    pub text: String,
}

/// Returns the violations of all checks.
pub fn judge(seen: &Observations) -> Vec<Finding> {
    [memory, disk, service, data, verdict, healing, log].iter().flat_map(|check| check(seen)).collect()
}

/// Returns a finding for each node of which `fault` has something to say.
fn of_nodes(check: Check, seen: &Observations, fault: impl Fn(&NodeUsage) -> Option<String>) -> Vec<Finding> {
    let finding = |(node, usage)| {
        Some(Finding { check, node: Some(node), span: None, text: format!("node {node} {}", fault(usage)?) })
    };
    seen.nodes.iter().enumerate().filter_map(finding).collect()
}

fn of_deployment(check: Check, texts: impl IntoIterator<Item = String>) -> Vec<Finding> {
    texts.into_iter().map(|text| Finding { check, node: None, span: None, text }).collect()
}

fn memory(seen: &Observations) -> Vec<Finding> {
    of_nodes(Check::Memory, seen, |usage| {
        let (peak, machine) = (usage.peak_bytes >> 20, seen.machine_bytes >> 20);
        (usage.peak_bytes > seen.machine_bytes)
            .then(|| format!("took {peak} MB of a machine of {machine} MB"))
    })
}

fn disk(seen: &Observations) -> Vec<Finding> {
    let mut findings = of_nodes(Check::Disk, seen, |usage| {
        // A node deletes a file that finds no space, perhaps before the next sample.
        let is_full = usage.disk_peak_bytes + FULL_DISK_BYTES > usage.disk_bytes
            || usage.has_logged("No space left on device");
        is_full.then(|| format!("filled its disk of {} MB", usage.disk_bytes >> 20))
    });
    findings.retain(|finding| finding.node.is_none_or(|node| !seen.timeline.filled_disks.contains(&node)));
    findings
}

fn service(seen: &Observations) -> Vec<Finding> {
    let failed = seen.failed_procedures.iter().filter(|_| seen.timeline.outages.is_empty());
    let mut findings = of_deployment(Check::Service, failed.chain(&seen.failed_backups).cloned());
    for client in &seen.clients {
        for (span, fate) in errors(seen, client).into_iter().chain(stalls(seen, client)) {
            let (start, length, node) = (time_of_day(span.start), span.end - span.start, client.node);
            let text = format!("at {start}, for {length:.1?}, a client of node {node} {fate}");
            findings.push(Finding { check: Check::Service, node: Some(node), span: Some(span), text });
        }
    }
    findings
}

/// Returns all errors that a client got while it had to be served. Equal ones that follow each other within a window count as one.
fn errors(seen: &Observations, client: &ClientRecord) -> Vec<(Range<Duration>, String)> {
    let spans = seen.timeline.served_spans(client.node);
    let is_served =
        |time: &Range<Duration>| spans.iter().any(|span| span.start <= time.start && time.end <= span.end);
    let errors = Vec::from_iter(client.errors.iter().filter(|(time, _)| is_served(time)));
    let runs = errors.chunk_by(|one, next| one.1 == next.1 && next.0.start < one.0.end + WINDOW);
    runs.map(|run| (run[0].0.start..run[run.len() - 1].0.end, format!("got an error: {}", run[0].1)))
        .collect()
}

/// Returns all times in which a client was too slow. Slow windows that overlap count as one, and so do those of one standstill.
fn stalls(seen: &Observations, client: &ClientRecord) -> Vec<(Range<Duration>, String)> {
    let is_slow = |(percent, start): &(u32, Duration)| {
        *percent < if *start < seen.timeline.released_until { 1 } else { 50 }
    };
    let mut stalls = Vec::<(Range<Duration>, u32)>::new();
    for span in seen.timeline.served_spans(client.node) {
        for (percent, start) in rates(seen, client, &span).into_iter().filter(is_slow) {
            // No window begins during a standstill, so only the next reply shows its end.
            let next_reply = client.acknowledged.iter().find(|time| **time > start);
            let end = next_reply.map_or(span.end, |time| span.end.min(*time)).max(start + WINDOW);
            match stalls.last_mut().filter(|(last, _)| start <= last.end) {
                Some((last, lowest)) => (last.end, *lowest) = (last.end.max(end), percent.min(*lowest)),
                None => stalls.push((start..end, percent)),
            }
        }
    }
    stalls.into_iter().map(|(span, percent)| (span, format!("fell to {percent}% of its rate"))).collect()
}

/// Returns a time of the record as the logs of the nodes have it, in UTC.
fn time_of_day(time: Duration) -> String {
    let unix = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(now().saturating_sub(time));
    let seconds = unix.as_secs();
    format!(
        "{:02}:{:02}:{:02}.{:03}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60,
        unix.subsec_millis()
    )
}

/// Returns a client's lowest rate while it had to be served, in percent of its usual one, and the start of that window.
pub fn worst_window(seen: &Observations, client: &ClientRecord) -> Option<(u32, Duration)> {
    seen.timeline.served_spans(client.node).iter().flat_map(|span| rates(seen, client, span)).min()
}

/// Returns a client's rate in each window of a span, in percent of its usual one, and the start of that window.
///
/// All machines share the processors of one computer, also with other programs. So the time in which a node has waited for a
/// processor does not count, up to three quarters of a window.
fn rates(seen: &Observations, client: &ClientRecord, span: &Range<Duration>) -> Vec<(u32, Duration)> {
    let percent = |(window, replies): (Range<Duration>, usize)| {
        let waited = seen.nodes.iter().map(|node| node.processor_wait(&window)).max().unwrap_or_default();
        let time = WINDOW.saturating_sub(waited).max(WINDOW / 4);
        let percent = replies as f64 * 100.0 / (f64::from(client.usual_rate) * time.as_secs_f64());
        (percent.min(100.0) as u32, window.start)
    };
    windows(&client.acknowledged, span).into_iter().map(percent).collect()
}

/// Returns the windows of a span that begin with it or at one of these sorted times, each with the number of times in it.
fn windows(times: &[Duration], span: &Range<Duration>) -> Vec<(Range<Duration>, usize)> {
    let until = |end: Duration| times.partition_point(|time| *time <= end);
    let starts = [&span.start].into_iter().chain(times.iter().filter(|time| span.contains(time)));
    let windows = starts.map(|start| *start..*start + WINDOW).filter(|window| window.end <= span.end);
    windows.map(|window| (window.clone(), until(window.end) - until(window.start))).collect()
}

fn data(seen: &Observations) -> Vec<Finding> {
    let wrong = seen.counts.iter().filter(|count| !count.allowed.contains(&count.found)).map(|count| {
        let fate = if count.found < *count.allowed.start() { "lost" } else { "doubled" };
        format!("writes are {fate}: {} is {}, and not in {:?}", count.place, count.found, count.allowed)
    });
    of_deployment(Check::Data, wrong.chain(seen.differences.iter().cloned()))
}

fn verdict(seen: &Observations) -> Vec<Finding> {
    let Some(trial) = &seen.trial else { return Vec::new() };
    let mut times = Vec::from_iter(seen.clients.iter().flat_map(|client| client.acknowledged.clone()));
    times.sort();
    let text = format!(
        "status said that the loss of any node is survived, but without node {} no write was acknowledged for {WINDOW:?}",
        trial.killed
    );
    of_deployment(
        Check::Verdict,
        windows(&times, &trial.span).iter().any(|(_, replies)| *replies == 0).then_some(text),
    )
}

fn healing(seen: &Observations) -> Vec<Finding> {
    of_deployment(
        Check::Healing,
        seen.unhealed.iter().map(|state| format!("three copies did not return: {state}")),
    )
}

fn log(seen: &Observations) -> Vec<Finding> {
    of_nodes(Check::Log, seen, |usage| {
        let seconds = Vec::from_iter(usage.log.chunk_by(|one, next| one.0.as_secs() == next.0.as_secs()));
        let is_flood = |run: &&[&[(Duration, String)]]| {
            let mut seconds = (run[0][0].0.as_secs()..).zip(*run);
            seconds
                .all(|(second, lines)| lines[0].0.as_secs() == second && lines.len() > LINES_PER_SECOND_MAX)
        };
        let lines = seconds.windows(FLOOD_SECONDS).find(is_flood)?[1];
        Some(format!("logged {} lines a second, such as: {}", lines.len(), lines[0].1))
    })
}

#[cfg(test)]
mod tests {
    use super::super::observations::{Count, Timeline, Trial};
    use super::*;

    fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// Returns ten seconds in which all is well.
    fn quiet() -> Observations {
        let usage = NodeUsage {
            peak_bytes: 9,
            disk_bytes: 9 << 20,
            disk_peak_bytes: 7 << 20,
            ..NodeUsage::default()
        };
        let acknowledged = Vec::from_iter((0..100).map(|request| at(100 * request)));
        let client =
            |node| ClientRecord { node, usual_rate: 10, acknowledged: acknowledged.clone(), errors: vec![] };
        Observations {
            machine_bytes: 9,
            timeline: Timeline { span: at(0)..at(10_000), ..Timeline::default() },
            nodes: [usage.clone(), usage.clone(), usage],
            clients: (0..3).map(client).collect(),
            counts: vec![Count { place: "a".into(), allowed: 5..=6, found: 6 }],
            trial: Some(Trial { killed: 0, span: at(2_000)..at(8_000) }),
            ..Observations::default()
        }
    }

    #[track_caller]
    fn assert_finds(expected: &[Check], change: impl FnOnce(&mut Observations)) {
        let mut seen = quiet();
        change(&mut seen);
        let mut found = Vec::from_iter(judge(&seen).iter().map(|finding| finding.check));
        found.dedup();
        assert_eq!(found, expected);
    }

    fn stall(client: &mut ClientRecord, span: Range<u64>) {
        client.acknowledged.retain(|time| !(at(span.start)..at(span.end)).contains(time));
    }

    #[test]
    fn a_node_must_fit_its_machine_and_its_disk() {
        assert_finds(&[], |_| ());
        assert_finds(&[Check::Memory], |seen| seen.nodes[1].peak_bytes = 10);
        assert_finds(&[Check::Disk], |seen| seen.nodes[1].disk_peak_bytes = 9 << 20);
        assert_finds(&[Check::Disk], |seen| {
            seen.nodes[1].log.push((at(1), "No space left on device".into()))
        });
        assert_finds(&[], |seen| {
            (seen.nodes[1].disk_peak_bytes, seen.timeline.filled_disks) = (9 << 20, vec![1])
        });
    }

    #[test]
    fn each_client_of_a_healthy_node_must_be_served() {
        assert_finds(&[], |seen| stall(&mut seen.clients[2], 3_000..4_000));
        assert_finds(&[Check::Service], |seen| stall(&mut seen.clients[2], 3_000..4_200));
        assert_finds(&[Check::Service], |seen| seen.clients[2].acknowledged.clear());
        assert_finds(&[Check::Service], |seen| seen.clients[2].errors.push((at(5)..at(6), "ERR".into())));
        assert_finds(&[Check::Service], |seen| seen.failed_procedures.push("backup".into()));
        let fail = |seen: &mut Observations| {
            stall(&mut seen.clients[2], 3_000..4_500);
            seen.clients[2].errors.push((at(3_000)..at(4_000), "ERR".into()));
        };
        for (node, expected) in [(2, &[][..]), (1, &[Check::Service])] {
            assert_finds(expected, |seen| {
                fail(seen);
                seen.timeline.outages.push((node, at(3_000)..Duration::MAX));
            });
        }
        assert_finds(&[], |seen| {
            fail(seen);
            seen.timeline.pauses.push(at(3_000)..at(4_500));
        });
    }

    #[test]
    fn each_stall_and_each_run_of_errors_is_a_finding_with_its_whole_time() {
        let mut seen = quiet();
        stall(&mut seen.clients[2], 1_000..2_500);
        stall(&mut seen.clients[2], 6_000..10_000);
        let errors = [(100, "ONE"), (200, "ONE"), (300, "OTHER"), (5_000, "OTHER")];
        seen.clients[2].errors = errors.map(|(time, text)| (at(time)..at(time + 10), text.into())).into();
        let spans = Vec::from_iter(judge(&seen).into_iter().filter_map(|finding| finding.span));
        let expected = [100..210, 300..310, 5_000..5_010, 0..2_900, 5_000..10_000];
        assert_eq!(spans, expected.map(|span| at(span.start)..at(span.end)));
    }

    #[test]
    fn the_released_program_excuses_only_a_low_rate_and_only_while_it_runs() {
        for (span, expected) in
            [(2_000..3_500, &[][..]), (2_000..4_100, &[Check::Service]), (6_000..7_500, &[Check::Service])]
        {
            assert_finds(expected, |seen| {
                seen.timeline.released_until = at(5_000);
                stall(&mut seen.clients[2], span);
            });
        }
        assert_finds(&[Check::Memory], |seen| {
            (seen.timeline.released_until, seen.nodes[1].peak_bytes) = (at(5_000), 10)
        });
    }

    #[test]
    fn a_busy_computer_excuses_a_low_rate_but_no_standstill() {
        for (end, expected) in [(4_500, &[][..]), (5_100, &[Check::Service])] {
            assert_finds(expected, |seen| {
                stall(&mut seen.clients[2], 3_000..end);
                seen.nodes[0].processor_waits = Vec::from_iter((0..50).map(|look| (at(200 * look), at(180))));
            });
        }
    }

    #[test]
    fn no_write_may_be_lost_doubled_or_changed() {
        assert_finds(&[Check::Data], |seen| seen.counts[0].found = 4);
        assert_finds(&[Check::Data], |seen| seen.counts[0].found = 7);
        assert_finds(&[Check::Data], |seen| seen.differences.push("GET a".into()));
    }

    #[test]
    fn a_promised_survival_and_the_healing_must_happen() {
        for (end, expected) in [(6_000, &[][..]), (7_100, &[Check::Verdict])] {
            assert_finds(expected, |seen| {
                seen.timeline.pauses.push(at(0)..at(8_000));
                seen.clients.iter_mut().for_each(|client| stall(client, 5_000..end));
            });
        }
        assert_finds(&[Check::Healing], |seen| seen.unhealed = Some("two in sync".into()));
    }

    #[test]
    fn a_log_may_have_a_burst_but_no_flood() {
        let lines =
            |count: u64, gap: u64| Vec::from_iter((0..count).map(|line| (at(line * gap), String::new())));
        assert_finds(&[], |seen| seen.nodes[0].log = lines(500, 4));
        assert_finds(&[], |seen| seen.nodes[0].log = lines(100, 100));
        assert_finds(&[Check::Log], |seen| seen.nodes[0].log = lines(100, 50));
    }
}
