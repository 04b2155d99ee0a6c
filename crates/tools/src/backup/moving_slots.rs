//! Waits until the slots of a cluster stand still, so that each key is in the snapshot of its owner.

use crate::connection::{InfoFacts, RETRY};
use crate::migrate::nodes::SlotLayout;
use crate::progress::ProgressLine;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Longest time for all waits and attempts of one backup.
const PATIENCE: Duration = Duration::from_secs(3600);
/// Default time for a slot that is marked as moving, although no server works on it and no other slot arrives.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// Time without a move after which a series of moves counts as over.
const QUIET: Duration = Duration::from_secs(1);

/// The waits of one backup.
pub(super) struct SlotWait {
    began: Instant,
    stuck_after: Duration,
    has_seen_move: bool,
}

impl SlotWait {
    /// `seconds` is the operator's `--wait`.
    pub(super) fn new(seconds: Option<u64>) -> SlotWait {
        SlotWait {
            began: Instant::now(),
            stuck_after: seconds.map_or(STUCK_AFTER, Duration::from_secs),
            has_seen_move: false,
        }
    }

    /// Notes that slots are moving, or have moved during an attempt.
    pub(super) fn note_move(&mut self) {
        if !std::mem::replace(&mut self.has_seen_move, true) {
            eprintln!("Slots are moving. The backup waits until they have arrived.");
        }
    }

    /// Returns the slots of each shard, once none is moving.
    pub(super) fn until_still(
        &mut self,
        mut read: impl FnMut() -> Result<SlotLayout, String>,
    ) -> Result<BTreeSet<Vec<(u16, u16)>>, String> {
        let (mut before, mut progress) = (BTreeSet::new(), ProgressLine::new());
        let (mut advanced, mut moved) = (Instant::now(), Instant::now());
        while self.began.elapsed() < PATIENCE.max(self.stuck_after) {
            let SlotLayout { owners, giver } = read()?;
            if owners != before {
                (advanced, moved) = (Instant::now(), Instant::now());
            }
            match giver {
                None if !self.has_seen_move || moved.elapsed() > QUIET => return Ok(owners),
                None => {}
                Some(mut giver) => {
                    self.note_move();
                    moved = Instant::now();
                    if giver.info("ha")?.number("ha_slots_leaving").is_some_and(|slots| slots > 0) {
                        advanced = moved;
                    } else if advanced.elapsed() > self.stuck_after {
                        return Err(format!(
                            "slots are moving away from {}, and none has arrived for {} s. Finish that move, or give a longer --wait",
                            giver.shown(),
                            self.stuck_after.as_secs()
                        ));
                    }
                }
            }
            before = owners;
            progress
                .tell(|| format!("Waiting for slots that are moving ({} s)", self.began.elapsed().as_secs()));
            std::thread::sleep(RETRY);
        }
        Err("slots have kept moving, so no files with each key once could be made. Try again when they have arrived".into())
    }
}
