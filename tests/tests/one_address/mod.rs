//! The service port with `ha-one-server`: every shape of deployment is one standalone server.

mod data;
mod listeners;
mod moves;
mod operators;
mod tools;

use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::wait::{number, until};

/// Starts three shards of two nodes each.
fn cluster(options: &[(&str, &str)]) -> TestDeployment {
    TestDeployment::start_cluster(3, 1, &[ONE_SERVER, options].concat())
}

/// Keys in the first, the second and the third shard.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// Moves a range of slots to the shard that has the slot `to`. A move that fails halfway is taken up again.
fn move_slots(cluster: &TestDeployment, (first, last): (i64, i64), to: i64) {
    until("the slots have moved", || {
        let target = cluster.primary_of(to);
        let starts = std::iter::successors(Some(first), |slot| {
            Some(cluster.range_of(*slot).1 + 1).filter(|next| *next <= last)
        });
        let left = starts.map(|slot| (slot, cluster.primary_of(slot))).find(|(_, owner)| *owner != target);
        if let Some((start, source)) = left
            && number(&cluster.nodes[source], "ha", "ha_slots_leaving") == 0
        {
            let end = cluster.range_of(start).1.min(last);
            let id = cluster.nodes[target].client().run("CLUSTER MYID").text();
            cluster.nodes[source].ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {start} {end} NODE {id}"));
        }
        // Checks the whole range again, because its slots may have moved while they were looked up one range at a time.
        left.is_none() && cluster.range_of(first).1 >= last
    });
}
