//! Three nodes in this process, whose data threads hold locks for long, as when they copy a large value.

use crate::common::{LOCAL, config_of};
use redoubt_engine::log::Consumer;
use redoubt_node::Role;
use redoubt_server::{Handle, Server};
use redoubt_tests::data::TestDir;
use redoubt_tests::ports::free_port;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(30);

/// Log consumer that stalls while the log and the keys are locked.
struct SlowConsumer {
    begun: Sender<()>,
    goes_on: redoubt_locks::Mutex<Receiver<()>>,
}

impl Consumer for SlowConsumer {
    fn append(&self, _: u64, frames: &[u8]) {
        if frames.windows(5).any(|word| word == b"large") && self.begun.send(()).is_ok() {
            let _ = self.goes_on.lock().recv();
        }
    }
}

fn start(port: u16, peers: &str, folder: &TestDir) -> Handle {
    let port = port.to_string();
    let ha = [("ha-enabled", "yes"), ("ha-peers", peers), ("ha-sentinel-port", "0")];
    let config = config_of(&[LOCAL, &[("port", &port), ("dir", folder.path())], &ha]);
    Server::builder().config(config).start().expect("a free port")
}

/// A node whose control thread waited would fall silent, and lose its lease.
#[test]
fn the_control_thread_waits_for_no_data() {
    let ports = [(); 3].map(|()| free_port());
    let peers = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    let folders = [(); 3].map(|()| TestDir::empty());
    let nodes: Vec<Handle> =
        ports.iter().zip(&folders).map(|(port, folder)| start(*port, &peers, folder)).collect();
    assert!(nodes.iter().all(|node| node.wait_until_ready(PATIENCE)));
    let view = |node: &Handle| node.shared().ha.as_ref().expect("failover is on").view();
    let leads = |node: &&Handle| matches!(view(node).role, Role::Primary { serving: true, .. });
    let primary = nodes.iter().find(leads).expect("a primary");
    let other = nodes.iter().find(|node| !leads(node)).expect("a replica");
    let (me, epoch) = (view(primary).me, view(primary).shard().expect("a shard").epoch);

    let (begun, has_begun) = channel();
    let (go_on, goes_on) = channel();
    primary
        .shared()
        .log
        .attach(Arc::new(SlowConsumer { begun, goes_on: redoubt_locks::Mutex::new(goes_on) }), None);
    std::thread::scope(|scope| {
        let written = scope.spawn(|| primary.execute(["SET", "large", "value"]));
        has_begun.recv_timeout(PATIENCE).expect("the write is appended");
        primary.shared().replication.while_backlog_is_locked(|| {
            let end = Instant::now() + 4 * Duration::from_micros(view(primary).timing.lease.0);
            while Instant::now() < end {
                std::thread::sleep(Duration::from_millis(10));
                assert!(leads(&primary), "it has lost its lease");
                assert!(!view(other).is_down(me.node, redoubt_consensus::now()), "it is silent");
            }
        });
        go_on.send(()).expect("it waits");
        assert_eq!(written.join().expect("no panic").expect("written"), "OK");
    });
    assert_eq!(view(primary).shard().expect("a shard").epoch, epoch);
}
