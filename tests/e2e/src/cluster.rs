//! Clusters: the primaries of their shards, and slots that move between these.

use crate::deployment::{ASK, E2eDeployment, PATIENCE};
use crate::facts::InfoHa;
use anyhow::Result;
use redoubt_tests::TestClient;
use redoubt_tests::TestReply;
use std::time::{Duration, Instant};

/// Time limit for a slot move.
const MOVE: Duration = Duration::from_secs(10);

impl E2eDeployment {
    /// Returns the reply of a node, if it gives one.
    pub fn ask(&self, node: usize, words: &[&str]) -> Option<TestReply> {
        if !self.nodes[node].is_up() {
            return None;
        }
        TestClient::connect_within(self.nodes[node].address(), ASK).ok()?.call_within(words, 4 * ASK).ok()
    }

    /// The nodes that serve as primaries, with what they say: one, or one for each shard of a cluster.
    pub fn primaries(&self) -> Vec<(usize, InfoHa)> {
        let all = (0..self.nodes.len()).filter_map(|node| Some((node, self.facts(node)?)));
        all.filter(|(_, facts)| facts.is_serving()).collect()
    }

    /// Waits until all slots of a cluster are served, and all nodes that run are in sync with the primaries of their shards.
    ///
    /// # Errors
    /// When it does not come to that in time.
    pub fn wait_cluster(&mut self) -> Result<()> {
        self.until("all slots are served, and all nodes in sync", PATIENCE, |all| {
            let up: Vec<usize> = (0..all.nodes.len()).filter(|node| all.nodes[*node].is_up()).collect();
            let in_sync: u64 = all.primaries().iter().map(|(_, facts)| facts.number("ha_in_sync")).sum();
            let is_ok = |node: &usize| {
                all.ask(*node, &["CLUSTER", "INFO"])
                    .is_some_and(|info| info.text().contains("cluster_state:ok"))
            };
            (in_sync == up.len() as u64 && up.iter().all(is_ok)).then_some(())
        })
    }

    /// Moves a slot to the shard of this primary and waits for the end of the move. Returns how it ended, if it began and its source
    /// can still be asked: `success`, `failed`, `cancelled`.
    pub fn move_slot(&self, slot: i64, to: usize) -> Option<String> {
        let (slot, target) = (slot.to_string(), self.ask(to, &["CLUSTER", "MYID"])?.text());
        // All but the owner refuse it.
        let begins = |node: &usize| {
            let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &slot, &slot, "NODE", &target];
            self.ask(*node, &words).is_some_and(|reply| !reply.is_error())
        };
        let source = self.primaries().into_iter().map(|(node, _)| node).find(begins)?;
        let end = Instant::now() + MOVE;
        while Instant::now() < end {
            let newest = self.ask(source, &["CLUSTER", "GETSLOTMIGRATIONS"])?.list().first()?.list();
            let state = newest.iter().skip_while(|word| word.text() != "state").nth(1)?.text();
            if !["waiting", "moving"].contains(&state.as_str()) {
                return Some(state);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        None
    }
}
