//! The service port with `ha-one-server`: every shape of deployment is one standalone server.

mod data;
mod listeners;
mod operators;
mod tools;

use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::wait::until;

/// Starts three shards of two nodes each.
fn cluster(options: &[(&str, &str)]) -> TestDeployment {
    TestDeployment::start_cluster(3, 1, &[ONE_SERVER, options].concat())
}

/// Keys in the first, the second and the third shard.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// Moves a range of slots of one shard to the shard that has the slot `to`.
fn move_slots(cluster: &TestDeployment, (first, last): (i64, i64), to: i64) {
    until("the slots have moved", || {
        let (source, target) = (cluster.primary_of(first), cluster.primary_of(to));
        if source != target {
            let id = cluster.nodes[target].client().run("CLUSTER MYID").text();
            // It is refused while the move is under way.
            cluster.nodes[source].ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}"));
        }
        source == target
    });
}
