//! An update as Kubernetes does it: one pod after the other gets SIGTERM, and comes back with its data at a new address. Clients
//! come through a balancer that sends them to whoever is ready.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::http::get;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::wait::until;
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const NODES: usize = 3;
const WRITERS: usize = 4;

/// Ports for clients and for probes.
type Backend = (u16, u16);

fn is_ready(port: u16) -> bool {
    get(([127, 0, 0, 1], port).into(), "/readyz").is_ok_and(|(status, _)| status == 200)
}

fn copy(from: &TcpStream, to: &TcpStream) {
    let _ = std::io::copy(&mut &*from, &mut &*to);
    let _ = to.shutdown(Shutdown::Write);
}

/// Takes connections to a node that is ready, as a Service does.
fn balance(backends: Arc<Mutex<Vec<Backend>>>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let turn = AtomicUsize::new(0);
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let all = backends.lock().unwrap().clone();
            let first = turn.fetch_add(1, Relaxed);
            let mut in_turn = (0..all.len()).map(|at| all[(first + at) % all.len()]);
            let Some((port, _)) = in_turn.find(|(_, probe)| is_ready(*probe)) else { continue };
            let (Ok(client), Ok(server)) = (client, TcpStream::connect(("127.0.0.1", port))) else {
                continue;
            };
            let (client, server) = (Arc::new(client), Arc::new(server));
            let (to_client, to_server) = (Arc::clone(&client), Arc::clone(&server));
            std::thread::spawn(move || copy(&client, &to_server));
            std::thread::spawn(move || copy(&server, &to_client));
        }
    });
    address
}

/// Writes until told to stop, and connects again when a connection is closed, as libraries do. How many writes were acknowledged, and
/// what else was answered.
fn write(address: SocketAddr, writer: usize, done: &AtomicBool) -> (usize, Vec<String>) {
    let (mut count, mut errors, mut client) = (0, Vec::new(), None);
    while !done.load(Relaxed) {
        // The nodes need the processors, and each key is looked up at the end.
        std::thread::sleep(Duration::from_millis(1));
        let Some(open) = client.as_mut() else {
            client = TestClient::connect(address).ok();
            continue;
        };
        match open.try_call(&["SET", &format!("{writer}:{count}"), "x"]) {
            Ok(TestReply::Status(_)) => count += 1,
            Ok(other) => errors.push(other.to_string()),
            Err(_) => client = None,
        }
    }
    (count, errors)
}

#[test]
fn an_update_goes_unnoticed() {
    let folders: Vec<TestDir> = (0..NODES).map(|_| TestDir::empty()).collect();
    let ports = || (free_port(), free_port());
    let mut at: Vec<Backend> = (0..NODES).map(|_| ports()).collect();
    let start = |number: usize, at: &[Backend]| {
        let peers: Vec<String> = at.iter().map(|(port, _)| format!("127.0.0.1:{port}")).collect();
        let options = [
            ("dir", folders[number].path()),
            ("ha-enabled", "yes"),
            ("ha-peers", &peers.join(",")),
            ("ha-bootstrap-expect", "2"),
            ("ha-sentinel-port", "0"),
            ("ha-node-timeout", "2000"),
            ("appendonly", "yes"),
            ("http-port", &at[number].1.to_string()),
        ];
        TestServer::ours_at(at[number].0, &options)
    };
    let mut nodes: Vec<TestServer> = (0..NODES).map(|number| start(number, &at)).collect();
    until("all are ready", || at.iter().all(|(_, probe)| is_ready(*probe)));
    let backends = Arc::new(Mutex::new(at.clone()));
    let address = balance(Arc::clone(&backends));
    let done = AtomicBool::new(false);
    let written = std::thread::scope(|scope| {
        let done = &done;
        let writers: Vec<_> =
            (0..WRITERS).map(|writer| scope.spawn(move || write(address, writer, done))).collect();
        for number in 0..NODES {
            nodes[number].signal("TERM");
            assert_eq!(nodes[number].wait_exit(Duration::from_secs(60)).unwrap(), Some(0));
            at[number] = ports();
            nodes[number] = start(number, &at);
            backends.lock().unwrap()[number] = at[number];
            until("it is ready again", || is_ready(at[number].1));
        }
        done.store(true, Relaxed);
        writers.into_iter().map(|writer| writer.join().unwrap()).collect::<Vec<_>>()
    });
    let mut client = nodes[0].client();
    for (writer, (count, errors)) in written.into_iter().enumerate() {
        assert_eq!(errors, Vec::<String>::new());
        assert!(count > 0);
        for key in 0..count {
            let key = format!("{writer}:{key}");
            assert_eq!(client.call(&["EXISTS", &key]), TestReply::Int(1), "{key} was acknowledged");
        }
    }
}

/// A rolling restart must not count a newly started node as a full copy: it has only the data from its disk.
#[test]
fn a_node_that_has_just_started_does_not_say_that_it_has_everything() {
    let mut deployment = TestDeployment::start(3, &[]);
    let primary = deployment.wait_ready();
    assert_eq!(deployment.nodes[primary].field("ha", "ha_in_sync"), "3");
    deployment.nodes.iter_mut().for_each(TestNode::kill);
    // Without the others it cannot copy anything.
    deployment.nodes[primary].start();
    let node = &deployment.nodes[primary];
    until("it answers", || node.field("ha", "ha_members") == "3");
    assert!(
        ["1", "2"].contains(&node.field("ha", "ha_in_sync").as_str()),
        "the last that was agreed on may be missing here"
    );
    let id = format!("id={},", node.field("ha", "ha_node_id"));
    let own = (0..3).map(|number| node.field("ha", &format!("ha_node{number}")));
    let own = own.into_iter().find(|line| line.starts_with(&id)).unwrap();
    assert!(own.contains(",role=replica,in_sync=0,"), "{own}");
}
#[test]
fn a_node_that_writes_its_first_append_only_file_ends_when_that_is_complete() {
    let mut all = TestDeployment::start(3, &[("rdb-key-save-delay", "20000")]);
    let primary = all.wait_ready();
    let mut client = all.nodes[primary].client();
    (0..100).for_each(|key| drop(client.run(&format!("SET {key} v"))));
    let replica = &mut all.nodes[(primary + 1) % 3];
    replica.client().run("CONFIG SET appendonly yes");
    assert_eq!(replica.field("persistence", "aof_rewrite_in_progress"), "1");
    replica.signal("TERM");
    until("the node has ended", || replica.has_ended());
    assert!(replica.log().contains("Background AOF rewrite finished successfully"), "{}", replica.log());
}
