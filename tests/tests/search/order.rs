//! All nodes return equal results in the same order, so that pages do not overlap after a failover.

use super::corpus::run;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::until;

/// Checks that each replica, once it has everything, orders all documents as the primary does. Returns that order.
fn common_order(deployment: &TestDeployment) -> String {
    let search = "FT.SEARCH i * NOCONTENT LIMIT 0 100000";
    let order = run(&mut deployment.nodes[deployment.primary()].client(), search).to_string();
    for replica in deployment.others() {
        let mut client = replica.client();
        run(&mut client, "READONLY");
        assert!(run(&mut client, search).to_string() == order, "a replica has another order");
    }
    order
}

#[test]
fn a_write_that_changes_nothing_keeps_the_order() {
    let deployment = TestDeployment::start(3, &[]);
    let mut client = deployment.nodes[deployment.primary()].client();
    client.run_all(&["FT.CREATE i SCHEMA t TAG", "HSET a t x", "HSET b t x"]);
    let before = common_order(&deployment);
    for line in
        ["HSETNX a t y", "HDEL a absent", "HGETEX a FIELDS 1 t", "HINCRBY a t 1", "HPERSIST a FIELDS 1 t"]
    {
        client.line(line);
        assert_eq!(common_order(&deployment), before, "{line}");
    }
    client.run("HSET a t x");
    assert_ne!(common_order(&deployment), before);
}

#[test]
fn the_order_does_not_depend_on_workers_scans_or_restarts() {
    let mut deployment = TestDeployment::start(3, &[("io-threads", "4")]);
    let primary = &deployment.nodes[deployment.primary()];
    run(
        &mut primary.client(),
        "EVAL \"for n = 1, 3000 do redis.call('HSET', '{tag}' .. n, 't', 'x') end\" 0",
    );
    std::thread::scope(|scope| {
        for writer in 0..4 {
            scope.spawn(move || {
                let mut client = primary.client();
                for _ in 0..10 {
                    (0..100).for_each(|key| {
                        client.send(&["HSET", &format!("{writer}:{key}"), "t", "x"]).unwrap()
                    });
                    (0..100).for_each(|_| drop(client.read().unwrap()));
                }
            });
        }
        run(&mut primary.client(), "FT.CREATE i SCHEMA t TAG");
    });
    let before = common_order(&deployment);
    let replica = (deployment.primary() + 1) % 3;
    deployment.nodes[replica].kill();
    deployment.nodes[replica].start();
    until("the replica is back", || deployment.nodes[replica].field("ha", "ha_ready") == "1");
    deployment.settle();
    assert!(common_order(&deployment) == before, "the order has changed");
}
