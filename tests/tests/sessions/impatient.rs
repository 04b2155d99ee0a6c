//! Clients that give up while their request waits for a primary, and go on through a new connection.

use super::*;
use redoubt_tests::client::encode_lines;

/// The first writes are sent while the primary is dead. Then each client closes its connection, or only its sending side.
#[test]
fn a_request_that_has_waited_for_a_primary_does_not_run_after_its_client_has_closed() {
    const PIPELINES: [&[&str]; 3] =
        [&["SET # old"], &["MULTI", "SET # old", "EXEC"], &["GET #", "ECHO text", "SET # old"]];
    let mut all = TestDeployment::start(3, &[SERVICE, QUICK]);
    let old = all.wait_ready();
    let survivors = [1, 2].map(|more| (old + more) % 3);
    let mut clients = Vec::from_iter((0..24).map(|number| service(&all.nodes[survivors[number % 2]])));
    // Half of them have a session on the primary already.
    clients[..12].iter_mut().for_each(|client| drop(client.run("GET warm")));
    all.nodes[old].kill();
    let waits =
        || survivors.iter().map(|node| number(&all.nodes[*node], "ha", "ha_relayed_waits")).sum::<i64>();
    let before = waits();
    for (number, client) in clients.iter_mut().enumerate() {
        let lines = Vec::from_iter(
            PIPELINES[number % 3].iter().map(|line| line.replace('#', &format!("key{number}"))),
        );
        client.send_raw(&encode_lines(&Vec::from_iter(lines.iter().map(String::as_str)))).unwrap();
    }
    until("the requests wait", || waits() >= before + 12);
    for (number, client) in clients.iter().enumerate() {
        client.stream().shutdown(if number % 4 < 2 { Shutdown::Write } else { Shutdown::Both }).unwrap();
    }
    for (number, client) in clients.iter_mut().enumerate().filter(|(number, _)| number % 4 < 2) {
        let last =
            Vec::from_iter(PIPELINES[number % 3].iter().map(|_| client.read().unwrap())).pop().unwrap();
        assert!(last.to_string().contains("has not run"), "{:?}: {last}", PIPELINES[number % 3]);
    }
    let mut client = service(&all.nodes[survivors[0]]);
    client.run("SET new 1");
    until("the closed connections have ended", || {
        let lists = survivors.map(|node| all.nodes[node].client().run("CLIENT LIST").text());
        lists.iter().all(|list| list.matches(":6380 ").count() <= 1)
    });
    assert_eq!(client.run("KEYS key*").list(), []);
}
