//! Cursors of FT.AGGREGATE: their pages, their bounds, and their end in a failover.

use super::corpus::run;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::until;
use redoubt_tests::{TestClient, TestServer};

const NOT_FOUND: &str = "-Cursor not found";

fn fill(client: &mut TestClient) {
    run(client, "FT.CREATE i PREFIX 1 k SCHEMA n NUMERIC SORTABLE");
    (0..100).for_each(|n| drop(run(client, &format!("HSET k{n} n {n}"))));
}

/// Returns the numbers in a page, and the id of the cursor.
fn page(client: &mut TestClient, line: &str) -> (Vec<usize>, i64) {
    let reply = run(client, line);
    let rows = &reply.list()[0].list()[1..];
    (rows.iter().map(|row| row.list()[1].text().parse().unwrap()).collect(), reply.list()[1].int())
}

fn open(client: &mut TestClient, options: &str) -> (Vec<usize>, i64) {
    page(client, &format!("FT.AGGREGATE i * SORTBY 1 @n MAX 100 WITHCURSOR {options}"))
}

fn check_pages(client: &mut TestClient) {
    fill(client);
    let (mut numbers, mut id) = open(client, "COUNT 7");
    let mut lengths = vec![numbers.len()];
    while id != 0 {
        // Clients change the documents that they have read, and those that they have not.
        run(client, &format!("DEL k{}", numbers.len()));
        let count = if lengths.len() == 2 { "COUNT 40" } else { "" };
        let (more, next) = page(client, &format!("FT.CURSOR READ i {id} {count}"));
        lengths.push(more.len());
        numbers.extend(more);
        id = next;
    }
    assert_eq!((numbers, lengths), ((0..100).collect(), vec![7, 7, 40, 40, 6]));
}

#[test]
fn the_pages_have_each_row_once() {
    check_pages(&mut TestServer::ours(&[]).client());
    let cluster = TestDeployment::start_cluster(3, 1, &[("ha-route", "forward")]);
    check_pages(&mut cluster.nodes[cluster.replica_of(0)].client());
}

#[test]
fn cursors_are_bounded_and_end_with_their_index() {
    let server = TestServer::ours(&[]);
    let client = &mut server.client();
    fill(client);
    let read = |client: &mut TestClient, id| client.line(&format!("FT.CURSOR READ i {id}")).to_string();
    let (_, idle) = open(client, "COUNT 1 MAXIDLE 1");
    // Each read prolongs the cursor, and 99 rows are left.
    let mut reads = 0;
    until("the cursor expires", || {
        reads += 1;
        read(client, idle) == NOT_FOUND
    });
    assert!(reads < 99);
    let ids: Vec<i64> = (0..128).map(|_| open(client, "COUNT 1").1).collect();
    let refused = client.line("FT.AGGREGATE i * WITHCURSOR COUNT 1");
    assert_eq!(refused.to_string(), "-Too many cursors allocated for index");
    run(client, &format!("FT.CURSOR DEL i {}", ids[0]));
    assert_eq!(read(client, ids[0]), NOT_FOUND);
    assert_ne!(open(client, "COUNT 1").1, 0);
    run(client, "ACL SETUSER other on nopass ~other:* +@all");
    let other = &mut server.client();
    run(other, "AUTH other any");
    assert!(read(other, ids[1]).starts_with("-NOPERM"));
    run(client, "FT.DROPINDEX i");
    assert_eq!(read(client, ids[1]), NOT_FOUND);
}

#[test]
fn a_cursor_is_not_found_after_a_failover() {
    let mut deployment = TestDeployment::start(3, &[]);
    let primary = deployment.wait_ready();
    let client = &mut deployment.nodes[(primary + 1) % 3].client();
    fill(client);
    let (_, id) = open(client, "COUNT 2");
    assert_eq!(page(client, &format!("FT.CURSOR READ i {id}")), (vec![2, 3], id));
    deployment.nodes[primary].kill();
    until("another node leads", || !client.line("SET other 1").is_error());
    assert_eq!(client.line(&format!("FT.CURSOR READ i {id}")).to_string(), NOT_FOUND);
}
