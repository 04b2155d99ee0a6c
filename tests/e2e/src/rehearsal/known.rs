//! The checks that fail today, each with the condition under which it does. Any other finding fails the rehearsal.
//!
//! Delete a row when its fault is mended. `REDOUBT_REHEARSAL_STRICT=1` ignores the table. The check of the data never has a row.

use super::checks::{Check, Finding, WINDOW};
use super::observations::{Observations, SnapshotSample};
use std::ops::Range;
use std::time::Duration;

/// A fault of the server that the rehearsal finds.
pub struct KnownFailure {
    /// The check that fails.
    pub check: Check,
    /// True if this fault explains a finding of that check, which has lasted for this time.
    pub condition: fn(&Observations, &Finding, &Range<Duration>) -> bool,
    /// The longest finding that it explains.
    pub lasts_max: Duration,
    /// The fault.
    pub reason: &'static str,
}

const KNOWN_FAILURES: &[KnownFailure] = &[KnownFailure {
    check: Check::Service,
    condition: |seen, finding, span| is_waiting(finding) && lacks_room_throughout(seen, span),
    // The server gives a snapshot up after 5 s without progress. A finding is up to a window longer than its stall.
    lasts_max: Duration::from_secs(7),
    reason: "writes wait while a snapshot has no room for old values, or for the copy of a large value that has no cursor",
}];

/// The distance from the ceiling at which a node counts as having no room. A snapshot frees some memory with each part that it writes.
const ROOM_BYTES_MIN: u64 = 4 << 20;

/// True if writes have waited. A replica whose stream waits confirms none, and the primary then answers NOREPLICAS.
fn is_waiting(finding: &Finding) -> bool {
    ["of its rate", "no reply within", "NOREPLICAS"].iter().any(|words| finding.text.contains(words))
}

/// True if a write may have to wait for this snapshot. The server copies a value only if that takes at most half of the room.
fn lacks_room(seen: &Observations, sample: &SnapshotSample) -> bool {
    sample.used_bytes + ROOM_BYTES_MIN.max(2 * seen.largest_copy_bytes) > seen.ceiling_bytes
}

/// True if each moment of a span is at most a window away from a snapshot without room. It may be any node's, because all confirm a write.
fn lacks_room_throughout(seen: &Observations, span: &Range<Duration>) -> bool {
    let samples =
        seen.nodes.iter().flat_map(|node| &node.snapshots).filter(|sample| lacks_room(seen, sample));
    let mut times = Vec::from_iter(samples.map(|sample| &sample.time));
    times.sort_by_key(|time| time.start);
    let mut explained_until = span.start;
    for time in times {
        if time.start <= explained_until + WINDOW {
            explained_until = explained_until.max(time.end + WINDOW);
        }
    }
    explained_until > span.end
}

/// Returns the known failure that explains a finding.
pub fn explain(seen: &Observations, finding: &Finding) -> Option<&'static KnownFailure> {
    let span = finding.span.as_ref()?;
    let mut candidates = KNOWN_FAILURES.iter().filter(|known| known.check == finding.check);
    candidates
        .find(|known| span.end - span.start <= known.lasts_max && (known.condition)(seen, finding, span))
}

#[cfg(test)]
mod tests {
    use super::super::checks::judge;
    use super::super::observations::{ClientRecord, Timeline};
    use super::*;

    const MB: u64 = 1 << 20;

    fn tenths(seconds: Range<u64>) -> impl Iterator<Item = Duration> {
        (10 * seconds.start..10 * seconds.end).map(|tenth| Duration::from_millis(100 * tenth))
    }

    /// Returns a minute of one client. In the seconds of `snapshot`, another node writes one, and uses so much of its 224 MB.
    fn scene(snapshot: Range<u64>, used_megabytes: u64) -> Observations {
        let client =
            ClientRecord { usual_rate: 10, acknowledged: tenths(0..60).collect(), ..ClientRecord::default() };
        let mut seen = Observations {
            ceiling_bytes: 224 * MB,
            timeline: Timeline { span: Duration::ZERO..Duration::from_secs(60), ..Timeline::default() },
            clients: vec![client],
            ..Observations::default()
        };
        let sample = |time| SnapshotSample { time: time..time, used_bytes: used_megabytes * MB };
        seen.nodes[1].snapshots = tenths(snapshot).map(sample).collect();
        seen
    }

    fn with_stall(mut seen: Observations, seconds: Range<u64>) -> Observations {
        seen.clients[0].acknowledged.retain(|time| !seconds.contains(&time.as_secs()));
        seen
    }

    /// Returns for each finding of the service whether it is excused.
    fn excused(seen: &Observations) -> Vec<bool> {
        let findings = judge(seen).into_iter().filter(|finding| finding.check == Check::Service);
        findings.map(|finding| explain(seen, &finding).is_some()).collect()
    }

    #[test]
    fn no_loss_of_data_is_excused() {
        assert!(KNOWN_FAILURES.iter().all(|known| known.check != Check::Data));
    }

    #[test]
    fn a_stall_is_excused_only_without_room_for_old_values_or_for_a_copy() {
        for (used, copy, expected) in [(223, 0, true), (200, 0, false), (200, 11, false), (200, 13, true)] {
            let seen = Observations { largest_copy_bytes: copy * MB, ..scene(10..13, used) };
            assert_eq!(excused(&with_stall(seen, 10..13)), [expected], "{used} MB, and a value of {copy} MB");
        }
    }

    #[test]
    fn a_stall_is_excused_only_while_the_snapshot_runs() {
        for (snapshot, expected) in
            [(20..25, true), (0..0, false), (10..18, false), (20..22, false), (23..30, false)]
        {
            assert_eq!(
                excused(&with_stall(scene(snapshot.clone(), 224), 20..25)),
                [expected],
                "{snapshot:?}"
            );
        }
    }

    #[test]
    fn no_long_stall_or_run_of_errors_is_excused() {
        for (end, expected) in [(15, true), (17, false), (60, false)] {
            assert_eq!(excused(&with_stall(scene(0..60, 224), 10..end)), [expected], "until {end} s");
        }
        for (end, expected) in [(15, true), (19, false)] {
            let mut seen = scene(0..60, 224);
            seen.clients[0].errors = tenths(10..end).map(|time| (time..time, "NOREPLICAS".into())).collect();
            assert_eq!(excused(&seen), [expected], "until {end} s");
        }
    }

    #[test]
    fn an_excused_finding_hides_no_other() {
        assert_eq!(excused(&with_stall(with_stall(scene(10..14, 224), 10..14), 30..32)), [true, false]);
        let mut seen = scene(10..14, 224);
        let errors = [(11, "NOREPLICAS"), (12, "OOM"), (30, "NOREPLICAS")];
        let error = |(second, text): (u64, &str)| {
            (Duration::from_secs(second)..Duration::from_secs(second), text.into())
        };
        seen.clients[0].errors = errors.map(error).into();
        assert_eq!(excused(&seen), [true, false, false]);
    }
}
