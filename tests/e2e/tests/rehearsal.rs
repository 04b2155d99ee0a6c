//! The rehearsal of production, and the proof that its checks notice what real processes do.

use redoubt_e2e::rehearsal;
use redoubt_e2e::rehearsal::checks::{Check, judge};
use redoubt_e2e::rehearsal::events::{Event, Role};
use redoubt_e2e::rehearsal::machines::log_in;
use redoubt_e2e::rehearsal::observations::Observations;
use redoubt_e2e::rehearsal::plan::{Act, Scene};
use redoubt_e2e::rehearsal::values::DataShape;
use redoubt_tests::TestClient;
use redoubt_tests::wait::until_some;
use std::net::SocketAddr;
use std::time::Duration;

#[test]
fn production_passes_the_same_checks_in_every_event() {
    rehearsal::run().unwrap();
}

const MACHINE_BYTES: usize = 128 << 20;

fn connect(address: SocketAddr) -> TestClient {
    until_some("the node accepts a login", || log_in(address).ok())
}

/// Harm that the test does without noting it, so that the checks take it for the server's.
static MISCHIEF: Event = Event {
    name: "mischief",
    cause: |stage, primary| {
        let machines = &stage.machines;
        // On the service port, a pause holds for whichever node is the primary.
        let mut client = connect(machines.service_address(primary));
        client.run_all(&["DEL large-list:0", "INCR small-set:added", "CLIENT PAUSE 2500 WRITE"]);
        machines.disks[(primary + 1) % 3].fill()?;
        machines.disks[(primary + 1) % 3].clear()
    },
    keep_up: |stage, node| {
        let script =
            "for line = 1, 20 do redis.log(redis.LOG_WARNING, 'noise', math.random(1e9), os.clock()) end";
        connect(stage.machines.nodes[node].address()).call(&["EVAL_RO", script, "0"]);
    },
    end: |stage, node| {
        // The peak counts although its process is gone.
        let mut client = connect(stage.machines.nodes[node].address());
        client.call(&["EXISTS", &"k".repeat(MACHINE_BYTES)]);
        stage.restart(node);
        Ok(())
    },
    ..Event::PROCEDURE
};

#[test]
fn the_checks_notice_harm_to_real_processes() {
    let scene = Scene { lasts: Duration::from_secs(8), ..Scene::shortest(vec![(&MISCHIEF, Role::Primary)]) };
    let machine_bytes = MACHINE_BYTES as u64;
    let act = Act { seed: 1, machine_bytes, data_percent: 5, shape: DataShape::Mixed, scenes: vec![scene] };
    let review = |_: &Scene, seen: &Observations| {
        let findings = judge(seen);
        for (check, words) in [
            (Check::Memory, "of a machine of 128 MB"),
            (Check::Disk, "filled"),
            (Check::Service, "of its rate"),
            (Check::Data, "doubled: small-set:added"),
            (Check::Data, "large-list:0"),
            (Check::Log, "noise"),
        ] {
            let is_found =
                findings.iter().any(|finding| finding.check == check && finding.text.contains(words));
            assert!(is_found, "no finding has '{words}': {findings:#?}");
        }
        true
    };
    rehearsal::perform(&act, review).unwrap();
}
