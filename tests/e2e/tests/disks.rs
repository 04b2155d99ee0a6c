//! Disks that are full or hang: nothing acknowledged is lost, and writes go on where there is a disk that works.

use redoubt_e2e::deployment::PATIENCE;
use redoubt_e2e::disk::SmallDisk;
use redoubt_e2e::facts::InfoHa;
use redoubt_e2e::scenario::{others_go_on, under_load};
use redoubt_e2e::{ClientLoad, E2eDeployment, E2eOptions, LoadOptions};
use redoubt_tests::TestClient;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::filling::SpreadKeys;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;
use std::time::{Duration, Instant};

fn facts(deployment: &E2eDeployment, node: usize) -> InfoHa {
    deployment.facts(node).expect("it answers")
}

/// Fills the primary's disk until another leads, and has writes go on there for a while.
#[track_caller]
fn primary_fills_up(deployment: &mut E2eDeployment, load: &ClientLoad) {
    let primary = deployment.primary().expect("a primary");
    let epoch = facts(deployment, primary).epoch();
    let begun = Instant::now();
    deployment.fill(primary, |all| all.primary().is_some_and(|node| node != primary)).expect("another leads");
    load.wait_acked(200, PATIENCE).expect("writes go on");
    eprintln!("writes go on elsewhere {:?} after the disk began to fill", begun.elapsed());
    let other = deployment.primary().expect("a primary");
    let now = facts(deployment, other);
    assert_eq!((now.epoch(), now.get("ha_last_cause")), (epoch + 1, "could not write to its disk"), "{now}");
    // It stays there, whatever happens to the log of the one that is full.
    load.wait_acked(1000, PATIENCE).expect("writes go on");
    assert_eq!(deployment.primary(), Some(other), "{}", deployment.state());
    deployment.disks[primary].clear().expect("space again");
}

fn appends(policy: &str) -> E2eOptions {
    E2eOptions::default().with_disks().with("appendonly", "yes").with("appendfsync", policy)
}

#[test]
fn the_primarys_disk_is_full_everysec() {
    under_load(&appends("everysec"), &LoadOptions::default(), primary_fills_up);
}

#[test]
fn the_primarys_disk_is_full_always() {
    under_load(&appends("always"), &LoadOptions::default(), primary_fills_up);
}

#[test]
fn the_primarys_snapshots_fail() {
    let options = E2eOptions::default().with_disks().with("save", "1 1");
    under_load(&options, &LoadOptions::default(), primary_fills_up);
}

/// The one whose disk is full acknowledges nothing: it leaves the set, and comes back when it has space.
#[test]
fn a_replicas_disk_is_full_always() {
    under_load(&appends("always"), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let replica = (primary + 1) % 3;
        let left =
            |all: &E2eDeployment| all.facts(primary).is_some_and(|facts| facts.number("ha_in_sync") == 2);
        deployment.fill(replica, left).expect("it leaves the set");
        load.wait_acked(500, PATIENCE).expect("writes go on");
        assert_eq!(deployment.primary(), Some(primary), "{}", deployment.state());
        deployment.disks[replica].clear().expect("space again");
        deployment.wait_ready().expect("it is back in sync");
    });
}

/// The replica has all data in memory, so it may lead if there is no better one. When the primary is killed, the other
/// replica leads, whose disk has space.
#[test]
fn a_replicas_disk_is_full_everysec() {
    under_load(&appends("everysec"), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let (full, other) = ((primary + 1) % 3, (primary + 2) % 3);
        let noticed = |all: &E2eDeployment| all.nodes[full].log().contains("Error writing to the AOF file");
        deployment.fill(full, noticed).expect("it is noticed");
        load.wait_acked(500, PATIENCE).expect("writes go on");
        deployment.nodes[primary].kill();
        let leads = |all: &E2eDeployment| (all.primary() == Some(other)).then_some(());
        deployment.until("the one with space leads", PATIENCE, leads).expect("it leads");
        load.wait_acked(200, PATIENCE).expect("writes go on");
        deployment.disks[full].clear().expect("space again");
    });
}

/// Its clients' commands run at the primary, so those that check a connection with PING must get in.
#[test]
fn a_replica_with_a_full_disk_answers_ping_on_its_service_port() {
    let started = E2eDeployment::start(&appends("everysec").with_service_ports());
    let Some(mut deployment) = started.expect("a deployment starts") else { return };
    let primary = deployment.restore().expect("all is well");
    let full = (primary + 1) % 3;
    let noticed = |all: &E2eDeployment| {
        all.nodes[primary].ask(&format!("SET page {}", "x".repeat(8192)));
        all.nodes[full].field("persistence", "aof_last_write_status") == "err"
    };
    deployment.fill(full, noticed).expect("it is noticed");
    assert_eq!(deployment.service_client(full).expect("it listens").run("PING").text(), "PONG");
    until("it steps aside, and still takes writes", || {
        !deployment.is_ready(full) && deployment.write_through(full).is_ok()
    });
}

/// The script keeps a rewrite from finishing, while another client's writes make the file grow.
#[test]
fn an_endless_script_is_abandoned_before_the_disk_fills() {
    let options = appends("everysec")
        .with_disks_of(64)
        .with("ha-script-timeout", "600000")
        .with("busy-reply-threshold", "100")
        .with("rdbcompression", "no");
    let Some(mut deployment) = E2eDeployment::start(&options).expect("a deployment starts") else { return };
    deployment.wait_ready().expect("all are ready");
    let primary = deployment.primary().expect("a primary");
    let (node, page) = (&deployment.nodes[primary], "x".repeat(50_000));
    let (mut looping, mut writer) = (node.client(), node.client());
    let mut keys = (0..200).cycle().map(|number| format!("{{pages}}{number}"));
    let mut write = || writer.try_call(&["SET", &keys.next().expect("they never end"), &page]);
    (0..400).for_each(|_| assert_eq!(write().expect("it is answered").text(), "OK"));
    looping
        .send(&["EVAL", "redis.call('SET', KEYS[1], 1) while true do end", "1", "endless"])
        .expect("it is sent");
    until("the primary gives the script up", || {
        drop(write());
        node.log().contains("A script does not end")
    });
    until("the node is a replica in the in-sync set", || {
        node.field("ha", "ha_role") == "replica" && node.field("ha", "ha_in_sync") == "3"
    });
    assert!(!node.log().contains("No space left"), "{}", node.log());
}

/// The replica with the full disk is ahead, so it leads. It feeds the other although it refuses PING, and hands over.
#[test]
fn a_replica_with_a_full_disk_has_the_most_data() {
    under_load(
        &appends("everysec").cuttable().with("ha-replica-timeout", "5000"),
        &LoadOptions::default(),
        |deployment, load| {
            let primary = deployment.primary().expect("a primary");
            let (full, other) = ((primary + 1) % 3, (primary + 2) % 3);
            let noticed =
                |all: &E2eDeployment| all.nodes[full].log().contains("Error writing to the AOF file");
            deployment.fill(full, noticed).expect("it is noticed");
            deployment
                .network
                .cut_wire(primary, other, redoubt_e2e::network::PortGroup::Clients)
                .expect("it is cut");
            let mut client = deployment.nodes[primary].client();
            client.send(&["SET", "ahead", "1"]).expect("it is sent");
            let mut reader = deployment.nodes[full].client();
            reader.run("READONLY");
            redoubt_tests::wait::until("one replica has the write", || !reader.run("GET ahead").is_nil());
            deployment.nodes[primary].kill();
            let leads = |all: &E2eDeployment| (all.primary() == Some(other)).then_some(());
            deployment.until("the one with space leads", PATIENCE, leads).expect("it leads");
            load.wait_acked(200, PATIENCE).expect("writes go on");
            deployment.disks[full].clear().expect("space again");
            deployment.network.heal().expect("it is healed");
        },
    );
}

/// Unwritten data gathers in the replica's memory up to a limit; then the primary's stream waits. The replica leaves
/// the in-sync set and catches up once it has space.
#[test]
fn a_replicas_disk_is_full_for_long() {
    const MEGABYTES: usize = 100;
    const LIMIT: u64 = 64 << 20;
    let options = E2eOptions::default().with_disks_of(256).with("appendfsync", "everysec");
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let replica = (primary + 1) % 3;
        let connect = |node: usize| {
            TestClient::connect_within(deployment.nodes[node].address(), PATIENCE).expect("it accepts")
        };
        let (mut there, mut here) = (connect(primary), connect(replica));
        here.call_within(&["CONFIG", "SET", "appendonly", "yes"], PATIENCE).expect("it is done");
        // Without its first base file it would begin anew instead of waiting for space.
        let has_base = |_: &E2eDeployment| {
            let persistence = here.call_within(&["INFO", "persistence"], PATIENCE).ok()?;
            (InfoHa::read(&persistence).ok()?.number("aof_rewrites") > 0).then_some(())
        };
        deployment.until("the file is begun", PATIENCE, has_base).expect("it is begun");
        let noticed =
            |all: &E2eDeployment| all.nodes[replica].log().contains("Error writing to the AOF file");
        deployment.fill(replica, noticed).expect("it is noticed");
        let value = vec![b'v'; 1 << 20];
        for _ in 0..MEGABYTES {
            there.call_within(&[b"SET", b"big".as_slice(), &value], PATIENCE).expect("it is written");
        }
        let mut waiting = || {
            let persistence = here.call_within(&["INFO", "persistence"], PATIENCE).expect("it answers");
            InfoHa::read(&persistence).expect("INFO").number("aof_buffer_length")
        };
        let gathers = |_: &E2eDeployment| (waiting() >= LIMIT).then_some(());
        deployment.until("as much waits as may", PATIENCE, gathers).expect("it gathers");
        let left = |all: &E2eDeployment| (facts(all, primary).number("ha_in_sync") == 2).then_some(());
        deployment.until("it leaves the set", PATIENCE, left).expect("it leaves the set");
        let waits = waiting();
        assert!((LIMIT..LIMIT + (4 << 20)).contains(&waits), "{waits} bytes wait");
        load.wait_acked(200, PATIENCE).expect("writes go on");
        deployment.disks[replica].clear().expect("space again");
        deployment.wait_ready().expect("it is back in sync");
        assert_eq!(facts(deployment, primary).number("ha_in_sync"), 3, "{}", deployment.state());
        there.call_within(&["DEL", "big"], PATIENCE).expect("it is gone");
    });
}

/// The Raft file is preallocated, so nodes with full disks can still choose a new primary.
#[test]
fn all_disks_are_full_and_the_primary_is_killed() {
    under_load(&E2eOptions::default().with_disks(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        deployment.disks.iter().for_each(|disk| disk.fill().expect("filled"));
        deployment.nodes[primary].kill();
        deployment.wait_other_primary(primary).expect("another leads");
        load.wait_acked(200, PATIENCE).expect("writes go on");
        std::thread::sleep(Duration::from_millis(200));
        let logs: String = deployment.nodes.iter().map(TestNode::log).collect();
        assert!(!logs.contains("raft.redb cannot be written"), "{}", deployment.state());
        deployment.disks.iter().for_each(|disk| disk.clear().expect("space again"));
    });
}

/// Nothing is refused and nothing goes on: as if its data threads hung.
#[test]
fn the_primarys_disk_hangs_always() {
    let options = appends("always").with("ha-stall-timeout", "1500");
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let begun = Instant::now();
        deployment.disks[primary].freeze().expect("frozen");
        deployment.wait_other_primary(primary).expect("another leads");
        load.wait_acked(200, PATIENCE).expect("writes go on");
        eprintln!("writes go on elsewhere {:?} after the disk began to hang", begun.elapsed());
        deployment.disks[primary].thaw();
    });
}

/// Routine events need a primary that learns what the nodes agree on. The disk stays frozen until writes go on elsewhere.
#[test]
fn a_node_whose_disk_hangs_does_not_stay_the_primary() {
    let options = appends("everysec").with("ha-stall-timeout", "3000");
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        for is_promoted in [false, true] {
            let hung = (deployment.wait_ready().expect("all is well") + usize::from(is_promoted)) % 3;
            let other = (hung + 1) % 3;
            deployment.disks[hung].freeze().expect("frozen");
            if is_promoted {
                let address = deployment.nodes[hung].address();
                deployment.nodes[other].ask(&format!("FAILOVER TO {} {}", address.ip(), address.port()));
            }
            deployment.nodes[other].kill();
            deployment.start_node(other);
            others_go_on(deployment, load, hung);
            deployment.disks[hung].thaw();
        }
    });
}

/// The primary keeps its lease while Raft entries wait for briefly slow disks.
#[test]
fn slow_disks_of_the_replicas_cost_no_lease() {
    under_load(&appends("everysec"), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let epoch = facts(deployment, primary).number("ha_epoch");
        let replicas = [(primary + 1) % 3, (primary + 2) % 3];
        replicas.iter().for_each(|node| deployment.disks[*node].freeze().expect("frozen"));
        let mut link =
            TestClient::connect_within(deployment.nodes[primary].address(), PATIENCE).expect("it listens");
        link.send(&["CONFIG", "SET", "min-replicas-to-write", "1"]).expect("sent");
        // Longer than a lease lasts.
        std::thread::sleep(Duration::from_millis(1500));
        load.wait_acked(200, PATIENCE).expect("writes go on");
        replicas.iter().for_each(|node| deployment.disks[*node].thaw());
        load.wait_acked(200, PATIENCE).expect("writes go on");
        let log = deployment.nodes[primary].log();
        assert!(!log.contains("the lease ended"), "{log}");
        assert_eq!(facts(deployment, primary).number("ha_epoch"), epoch);
    });
}

/// A node that cannot keep what it has promised ends, and says to its supervisor that this is no peaceful end.
#[test]
fn a_node_ends_whose_disk_can_only_be_read() {
    under_load(&E2eOptions::default().with_disks(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        deployment.disks[primary].fail().expect("it can only be read");
        // Something the nodes agree on has to be kept.
        let other = deployment.nodes[(primary + 1) % 3].address();
        let mut link = TestClient::connect_within(other, PATIENCE).expect("it listens");
        link.call_within(&["CONFIG", "SET", "min-replicas-to-write", "1"], PATIENCE).expect("an answer");
        let status = deployment.nodes[primary].wait_exit(PATIENCE).expect("it ends");
        assert_ne!(status, Some(0));
        deployment.away.insert(primary);
        others_go_on(deployment, load, primary);
    });
}

/// With `everysec` nobody waits for a disk that hangs. What it lacks waits in memory up to a limit; then another leads.
#[test]
fn a_hung_disk_does_not_fill_the_memory() {
    // The other nodes have room for all of it.
    let disk = E2eOptions::default().with_disks_of(600);
    let options = disk.with("appendonly", "yes").with("appendfsync", "everysec");
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        deployment.disks[primary].freeze().expect("frozen");
        let value = vec![b'v'; 1 << 20];
        let mut link = None;
        // A busy primary may lose its lease for a moment, and its clients with it.
        let moved = |all: &E2eDeployment| {
            let open = link
                .take()
                .or_else(|| TestClient::connect_within(all.nodes[primary].address(), PATIENCE).ok());
            link = open.and_then(|mut open| {
                (0..20)
                    .try_for_each(|_| {
                        open.call_within(&[b"SET", b"big".as_slice(), &value], PATIENCE).map(drop)
                    })
                    .ok()?;
                Some(open)
            });
            all.primary().is_some_and(|node| node != primary).then_some(())
        };
        deployment.until("another leads", PATIENCE, moved).expect("writes are refused in the end");
        load.wait_acked(200, PATIENCE).expect("writes go on");
        deployment.disks[primary].thaw();
    });
}

/// Moves slots of keys that all disks have, and cuts the power as soon as the move has ended.
fn moved_keys_outlast_a_power_cut(persistence: &[(&str, &str)]) {
    let own = [("cluster-enabled", "yes"), ("cluster-shards", "2"), ("cluster-auto-rebalance", "no")];
    let mut cluster = TestDeployment::new(4, &[&own, persistence].concat());
    let disks = cluster.nodes.iter().map(|node| SmallDisk::mount(&node.dir, 32));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
    cluster.nodes.iter_mut().for_each(TestNode::start);
    cluster.wait_cluster();
    let filling = SpreadKeys::write(&cluster);
    // A clean stop stores everything.
    cluster.nodes.iter_mut().for_each(TestNode::stop);
    cluster.nodes.iter_mut().for_each(TestNode::start);
    cluster.wait_cluster();
    let (source, target) = (cluster.primary_of(0), cluster.primary_of(16383));
    let id = cluster.nodes[target].client().line("CLUSTER MYID").text();
    cluster.nodes[source].client().run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 2047 NODE {id}"));
    until("the slots have moved", || cluster.try_primary_of(2047) == Some(target));
    cluster.nodes.iter().for_each(|node| node.signal("KILL"));
    cluster.nodes.iter_mut().for_each(TestNode::kill);
    disks.iter().for_each(|disk| disk.cut_power().expect("the disk is mounted again"));
    cluster.nodes.iter_mut().for_each(TestNode::start);
    cluster.wait_cluster();
    filling.check(&cluster);
    cluster.nodes.iter_mut().for_each(TestNode::kill);
}

#[test]
fn moved_keys_outlast_a_power_cut_with_everysec() {
    moved_keys_outlast_a_power_cut(&[("appendonly", "yes")]);
}

#[test]
fn moved_keys_outlast_a_power_cut_without_syncs() {
    moved_keys_outlast_a_power_cut(&[("appendonly", "yes"), ("appendfsync", "no")]);
}

#[test]
fn moved_keys_outlast_a_power_cut_with_snapshots() {
    moved_keys_outlast_a_power_cut(&[("appendonly", "no"), ("save", "3600 1")]);
}
