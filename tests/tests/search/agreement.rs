//! The shards of a cluster have one definition of each index, whatever happens to one of them.

use super::corpus::{count, run};
use redoubt_tests::TestClient;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::until;

const KEYS: i64 = 60;

/// Starts two shards, and returns a client of each primary.
fn start(replicas: u8, options: &[(&str, &str)]) -> (TestDeployment, [TestClient; 2]) {
    let cluster = TestDeployment::start_cluster(2, replicas, &[&[("ha-route", "forward")], options].concat());
    let clients = [0, 16_000].map(|slot| cluster.nodes[cluster.primary_of(slot)].client());
    (cluster, clients)
}

fn write_keys(client: &mut TestClient, prefix: &str) {
    (0..KEYS).for_each(|key| drop(run(client, &format!("HSET {prefix}{key} a x b y"))));
}

fn own_indexes(cluster: &TestDeployment, node: usize) -> String {
    cluster.nodes[node].field("search", "search_number_of_indexes")
}

#[test]
fn a_flush_of_one_shard_drops_the_indexes_of_all() {
    let (cluster, mut clients) = start(0, &[]);
    for flushed in 0..2 {
        run(&mut clients[0], "FT.CREATE i PREFIX 1 old: SCHEMA a TAG");
        run(&mut clients[flushed], "FLUSHALL");
        assert_eq!(clients[0].line("FT._LIST").list().len(), 0);
        run(&mut clients[0], "FT.CREATE i PREFIX 1 new: SCHEMA a TAG");
        write_keys(&mut clients[0], "new:");
        assert_eq!(count(&mut clients[1], "i"), KEYS);
        run(&mut clients[flushed], "FLUSHALL");
        until("the other shard drops its index", || (0..2).all(|node| own_indexes(&cluster, node) == "0"));
    }
}

#[test]
fn of_simultaneous_changes_one_succeeds_and_none_is_lost() {
    let (_cluster, mut clients) = start(0, &[]);
    for round in 0..15 {
        let mut both = |lines: [String; 2]| {
            for (client, line) in clients.iter_mut().zip(lines) {
                client.send(&line.split(' ').collect::<Vec<_>>()).unwrap();
            }
            let mut replies = clients.each_mut().map(|client| client.read().unwrap().to_string());
            replies.sort();
            replies
        };
        let same = [0, 1].map(|_| format!("FT.CREATE same{round} SCHEMA a TAG"));
        assert_eq!(both(same), ["+OK", "-Index already exists"]);
        assert_eq!(
            both([0, 1].map(|client| format!("FT.CREATE own{round}-{client} SCHEMA a TAG"))),
            ["+OK"; 2]
        );
    }
    assert_eq!(clients[1].line("FT._LIST").list().len(), 45);
}

#[test]
fn a_shard_that_starts_from_an_older_file_gets_the_agreed_indexes() {
    let (mut cluster, [mut client, mut other]) = start(1, &[("appendonly", "no"), ("save", "")]);
    let shard = [cluster.primary_of(16_000), cluster.replica_of(16_000)];
    for line in [
        "FT.CREATE dropped SCHEMA a TAG",
        "FT.CREATE changed PREFIX 1 old: SCHEMA a TAG",
        "FT.CREATE grown SCHEMA a TAG",
    ] {
        run(&mut client, line);
    }
    write_keys(&mut client, "new:");
    run(&mut other, "SAVE");
    let changes = [
        "FT.DROPINDEX dropped",
        "FT.DROPINDEX changed",
        "FT.CREATE changed PREFIX 1 new: SCHEMA a TAG",
        "FT.ALTER grown SCHEMA ADD b TAG",
        "FT.ALIASADD alias grown",
    ];
    changes.into_iter().for_each(|line| drop(run(&mut client, line)));
    cluster.nodes[shard[1]].kill();
    cluster.nodes[shard[0]].kill();
    shard.into_iter().for_each(|node| cluster.nodes[node].start());
    until("the shard serves", || !client.line("FT._LIST").is_error());
    assert_eq!(client.line("FT._LIST").list().len(), 2);
    assert_eq!(count(&mut client, "changed"), KEYS);
    assert_eq!(run(&mut client, "FT.SEARCH alias @b:{y} LIMIT 0 0").list()[0].int(), KEYS);
}
