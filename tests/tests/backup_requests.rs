//! The request for a backup: what a node proves before it sends one, and what the backup costs that node.

use crate::backup_checks::{assert_fails, editing_proxy, garbling_proxy, tool, url};
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{TestClient, TestReply, TestServer};

/// Writes 12 MB that do not compress. That is more than a node keeps ready for a client that asks for nothing.
fn fill(server: &TestNode) {
    let (mut client, mut value) = (server.client(), vec![0; 100_000]);
    for key in 0..120 {
        fastrand::Rng::with_seed(key).fill(&mut value);
        assert!(!client.call(&[b"SET", key.to_string().as_bytes(), &value]).is_error());
    }
}

/// Returns a client whose backup has begun.
fn begin(server: &TestNode) -> TestClient {
    let mut client = server.client();
    client.run("REPLCONF backup 1");
    until("the backup begins", || !client.line("SYNC").is_error());
    client
}

/// Asks for the rest of a backup. Returns the error with which it ends, if any.
fn read_rest(client: &mut TestClient) -> Option<String> {
    loop {
        match client.line("REPLCONF backup next") {
            TestReply::Bulk(_) => {}
            reply => return reply.is_error().then(|| reply.to_string()),
        }
    }
}

#[test]
fn a_slow_backup_keeps_no_stream_and_gives_way_to_a_node_that_needs_a_full_sync() {
    let mut all = TestDeployment::start(3, &[("client-output-buffer-limit", "replica 4mb 0 0")]);
    let primary = all.primary();
    fill(&all.nodes[primary]);
    let mut client = begin(&all.nodes[primary]);
    fill(&all.nodes[primary]);
    assert_eq!(read_rest(&mut client), None);

    let (mut client, replica) = (begin(&all.nodes[primary]), (primary + 1) % 3);
    all.nodes[replica].kill();
    all.nodes[replica].empty();
    all.nodes[replica].start();
    all.wait_ready();
    assert!(read_rest(&mut client).is_some_and(|error| error.contains("more urgent work")));
}

#[test]
fn the_command_takes_another_node_when_its_sender_dies() {
    let (mut all, folder) = (TestDeployment::start(3, &[]), TestDir::empty());
    let (primary, file) = (all.primary(), format!("{}/b.rdb", folder.path()));
    fill(&all.nodes[primary]);
    all.nodes[primary].client().run("CONFIG SET rdb-key-save-delay 1000000");
    let line = format!("backup --from {} {file}", url(&all.nodes[primary]));
    let backup = std::thread::spawn(move || tool(&line, b""));
    let sends = |node: &TestNode| node.log_tail(20).contains("A backup for");
    let sender = until_some("a node sends the backup", || all.nodes.iter().position(sends));
    assert_ne!(sender, primary);
    all.nodes[sender].kill();
    all.nodes[primary].client().run("CONFIG SET rdb-key-save-delay 0");
    assert!(backup.join().unwrap().unwrap().contains("Trying again"));
    let target = TestServer::ours(&[]);
    tool(&format!("restore --to {} {file}", url(&target)), b"").unwrap();
    assert_eq!(target.client().run("DBSIZE"), all.nodes[primary].client().run("DBSIZE"));

    // The last node cannot know what the others have acknowledged.
    all.nodes[primary].kill();
    let mut client = all.nodes[3 - primary - sender].client();
    client.run("REPLCONF backup 1");
    assert!(client.line("SYNC").to_string().contains("NOMASTERLINK"));
    assert!(client.line("REPLCONF backup next").to_string().contains("no backup has begun"));
}

#[test]
fn a_backup_needs_the_right_to_sync() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    client.run_all(&["ACL SETUSER watcher on >p +replconf", "AUTH watcher p", "REPLCONF backup 1"]);
    assert!(client.line("SYNC").to_string().contains("NOPERM"));
    assert!(client.line("REPLCONF backup next").is_error());
}

#[test]
fn large_values_are_compared_by_their_content_and_may_have_expired() {
    let (source, folder) = (TestServer::ours(&[]), TestDir::empty());
    let (mut client, file) = (source.client(), format!("{}/b.rdb", folder.path()));
    let back_up = || tool(&format!("backup --from {} {file}", url(&source)), b"").unwrap();
    let restore = |url: &str| tool(&format!("restore --replace --to {url} {file}"), b"");
    let text = |seed| {
        let mut rng = fastrand::Rng::with_seed(seed);
        format!("EUR{}", String::from_iter((0..90_000).map(|_| rng.alphanumeric())))
    };
    for add in ["APPEND k {}", "RPUSH k {}", "HSET k # {}", "XADD k * f {}", "ZADD k #.25 {}", "SADD k {}"] {
        client.run("FLUSHALL");
        for number in 0..50 {
            client.run(&add.replace('#', &number.to_string()).replace("{}", &text(number)));
        }
        back_up();
        let target = TestServer::ours(&[]);
        // The replies about a set and a sorted set have numbers, and no members.
        assert_fails(
            restore(&garbling_proxy(target.address(), &["EUR", "7.25", "1\r\n:1\r\n:1"])),
            "has not arrived whole",
        );
        assert_eq!(target.client().run("DBSIZE").int(), 0, "{add}");
        restore(&url(&target)).unwrap();
        assert_eq!(target.client().run("DBSIZE").int(), 1, "{add}");
    }
    client.run_all(&["FLUSHALL", "SET small 1"]);
    for (key, number) in ["some", "all"].into_iter().flat_map(|key| (0..50).map(move |number| (key, number)))
    {
        let life = if key == "some" && number % 2 == 0 { 1_000_000 } else { 3000 };
        client.run(&format!("HSETEX {key} PX {life} FIELDS 1 {number} {}", text(number)));
    }
    back_up();
    until("the fields have expired", || client.run("HLEN all").int() == 0);
    let target = TestServer::ours(&[]);
    restore(&url(&target)).unwrap();
    // HLEN counts a field that has arrived expired until the server has removed it.
    let fields = target.client().run("HKEYS some").list().len();
    assert_eq!((target.client().run("DBSIZE").int(), fields), (2, 25));
}

/// Makes `INFO memory` say that the server's container has 20 MB.
fn shrink_container(reply: &mut [u8]) {
    let field = b"redoubt_memory_limit:";
    let Some(at) = reply.windows(field.len()).position(|bytes| bytes == field) else { return };
    let value = &mut reply[at + field.len()..];
    let digits = value.iter().take_while(|byte| byte.is_ascii_digit()).count();
    value[..digits].copy_from_slice(format!("{:0digits$}", 20_000_000).as_bytes());
}

#[test]
fn a_value_that_is_sent_in_one_call_is_refused_if_the_container_has_no_room_for_its_copies() {
    let (source, folder) = (TestServer::ours(&[]), TestDir::empty());
    let (mut client, file) = (source.client(), format!("{}/b.rdb", folder.path()));
    let mut rng = fastrand::Rng::with_seed(1);
    let mut text = || String::from_iter((0..100_000).map(|_| rng.alphanumeric()));
    for (add, is_one_call) in [
        (r#"JSON.SET k $.f# '"{}"'"#, true),
        (r#"VADD k VALUES 2 1 # e# SETATTR '{"a":"{}"}'"#, true),
        ("RPUSH k {}", false),
    ] {
        client.run_all(&["FLUSHALL", "SET small 1"]);
        if add.starts_with("JSON") {
            client.run("JSON.SET k $ {}");
        }
        (0..80)
            .for_each(|number| _ = client.run(&add.replace('#', &number.to_string()).replace("{}", &text())));
        tool(&format!("backup --from {} {file}", url(&source)), b"").unwrap();
        let target = TestServer::ours(&[]);
        let small = editing_proxy(target.address(), shrink_container);
        let outcome = tool(&format!("restore --to {small} {file}"), b"");
        if is_one_call {
            assert_fails(outcome, "is sent in one call");
            assert_eq!(target.client().run("DBSIZE").int(), 0, "{add}");
            tool(&format!("restore --to {} {file}", url(&target)), b"").unwrap();
        }
        assert_eq!(target.client().run("DBSIZE").int(), 2, "{add}");
    }
}
