//! The threads that a write passes on the primary of a deployment.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{field, info_field};
use redoubt_tests::{TestClient, TestReply};

const WRITES: i64 = 300;

/// Returns the reads from sockets of the first worker, and of the other one.
fn reads(client: &mut TestClient) -> [i64; 2] {
    let mut number = |name| info_field(client, "stats", name).parse::<i64>().unwrap();
    let (other, all) = (number("io_threaded_reads_processed"), number("total_reads_processed"));
    [all - other, other]
}

/// Writes through each of two workers in turn. The replicas' connections must follow, and stay open.
pub(crate) fn check_that_replicas_follow_the_writer(deployment: &TestDeployment) {
    let primary = &deployment.nodes[deployment.primary()];
    let syncs = || ["sync_full", "sync_partial_ok"].map(|name| field(primary, "stats", name));
    let (before, mut count, mut writers) = (syncs(), 0, Vec::new());
    // New connections go to the worker that has the fewest.
    let mut clients: Vec<TestClient> = (0..12).map(|_| primary.client()).collect();
    for client in &mut clients {
        let mut write = |client: &mut TestClient| {
            for _ in 0..WRITES {
                count += 1;
                assert_eq!(client.line("INCR count"), TestReply::Int(count));
            }
            reads(client)
        };
        let (warm, after) = (write(client), write(client));
        let grown = [after[0] - warm[0], after[1] - warm[1]];
        assert!(
            grown[0].min(grown[1]) < WRITES / 2,
            "one worker reads requests and acknowledgements: {grown:?}"
        );
        writers.push(grown[0] > grown[1]);
    }
    assert!(writers.contains(&true) && writers.contains(&false), "both workers have written");
    assert_eq!((syncs(), field(primary, "ha", "ha_in_sync")), (before, "3".to_owned()));
    for replica in deployment.others() {
        let mut client = replica.client();
        client.run("READONLY");
        assert_eq!(client.line("GET count").text(), count.to_string());
    }
}

#[test]
fn acknowledgements_are_read_by_the_worker_that_writes() {
    check_that_replicas_follow_the_writer(&TestDeployment::start(3, &[("io-threads", "2")]));
}
