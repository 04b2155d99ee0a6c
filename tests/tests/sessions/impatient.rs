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

/// The successor is paused, so the barrier stays up until the test lets it go on.
#[test]
fn a_forwarded_write_that_waits_at_the_barrier_does_not_run_after_its_client_has_closed() {
    let all = TestDeployment::start(3, &[SERVICE, ("ha-node-timeout", "5000")]);
    let old = all.wait_ready();
    let [old, successor, third] = [0, 1, 2].map(|more| &all.nodes[(old + more) % 3]);
    let (mut client, mut witness, mut operator) = (service(third), service(old), old.client());
    client.run("GET warm");
    successor.signal("STOP");
    // The successor lacks this write.
    let mut writer = service(old);
    writer.send(&["PUBLISH", "news", "text"]).unwrap();
    until("the write has run", || old.client().run("INFO commandstats").text().contains("cmdstat_publish"));
    operator.send(&["FAILOVER", "TO", &successor.ip.to_string(), &successor.port.to_string()]).unwrap();
    until("the barrier is up", || witness.call_within(&["GET", "warm"], Duration::from_millis(300)).is_err());
    client.send(&["SET", "key", "old"]).unwrap();
    client.stream().shutdown(Shutdown::Write).unwrap();
    // Outside of a transaction, CLIENT LIST would wait for the paused node until that leaves the in-sync set.
    until("the write is forwarded", || {
        let mut admin = third.client();
        admin.run_all(&["MULTI", "CLIENT LIST"]);
        admin.run("EXEC").list()[0].text().contains(" cmd=set ")
    });
    successor.signal("CONT");
    let reply = client.read().unwrap();
    assert!(reply.to_string().contains("has not run"), "{reply}");
    assert_eq!(service(third).run("EXISTS key").int(), 0);
}
