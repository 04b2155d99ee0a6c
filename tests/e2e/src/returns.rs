//! Counts the ways in which nodes have come back to a primary, and the changes of in-sync sets, from their logs.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const LINES: [&str; 3] =
    ["Partial resync from", "This node is rewound", "REPLICA sync: Finished with success"];
static COUNTS: [AtomicUsize; 3] = [const { AtomicUsize::new(0) }; 3];

static SET_CHANGES: AtomicUsize = AtomicUsize::new(0);

/// Adds the whole log of one node, without the first sync of a node that begins as a replica.
pub(crate) fn count(log: &str) {
    SET_CHANGES.fetch_add(
        log.matches("has left the in-sync set").count() + log.matches("has joined the in-sync set").count(),
        Relaxed,
    );
    let is_start = |line: &str| {
        line.contains("This node is the primary") || LINES.iter().any(|text| line.contains(text))
    };
    for line in log.lines().skip_while(|line| !is_start(line)).skip(1) {
        if let Some(kind) = LINES.iter().position(|text| line.contains(text)) {
            COUNTS[kind].fetch_add(1, Relaxed);
        }
    }
}

/// Returns the counts of this process as a sentence.
pub(crate) fn summary() -> String {
    let [partial, rewound, full] = COUNTS.each_ref().map(|count| count.load(Relaxed));
    format!(
        "{} returns to a primary: {partial} by a partial resync, {rewound} by a rewind, {full} by a full sync. {} changes of in-sync sets",
        partial + rewound + full,
        SET_CHANGES.load(Relaxed)
    )
}
