//! Slow disks, slow DNS and long links with default settings, and two servers with a witness.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_e2e::deployment::{PATIENCE, Slowness};
use redoubt_e2e::network::NetworkSite;
use redoubt_e2e::scenario::{others_go_on, under_load};
use redoubt_e2e::{ClientLoad, E2eDeployment, E2eOptions, LoadOptions};

const SLOWEST: Slowness = Slowness { sync_ms: 1000, lookup_ms: 5000, round_trip_ms: 100 };

/// Makes the leader of the Raft group the primary, so that its death takes an election too. Returns its number.
fn primary_that_leads(deployment: &mut E2eDeployment) -> usize {
    let leads = |all: &E2eDeployment| {
        let leader = all.raft_leader()?;
        all.nodes[leader].ask("CLUSTER FAILOVER");
        all.primary().filter(|primary| *primary == leader)
    };
    deployment.until("the leader is the primary", PATIENCE, leads).unwrap();
    deployment.wait_ready().unwrap()
}

#[test]
fn the_slowest_machines_form_a_deployment_and_fail_over() {
    under_load(&E2eOptions::default().slow(SLOWEST), &LoadOptions::default(), |deployment, load| {
        let primary = primary_that_leads(deployment);
        let facts = deployment.facts(primary).unwrap();
        let millis = |text: &str| text.parse::<f64>().unwrap();
        assert!(
            millis(facts.get("ha_sync_ms")) >= 1000.0 && millis(facts.get("ha_lookup_ms")) >= 5000.0,
            "{facts}"
        );
        let far = facts.members().into_iter().filter(|member| millis(&member["round_trip_ms"]) >= 90.0);
        assert_eq!(far.count(), 2, "{facts}");
        deployment.nodes[primary].kill();
        others_go_on(deployment, load, primary);
    });
}

redoubt_effort::event_kinds! {
    /// A way to lose one node.
    #[derive(Clone, Copy, Debug)]
    enum NodeLoss {
        Kill,
        Stop,
        Isolation,
    }
}

fn strike(deployment: &mut E2eDeployment, load: &ClientLoad, node: usize, fault: NodeLoss) {
    match fault {
        NodeLoss::Kill => deployment.nodes[node].kill(),
        NodeLoss::Stop => {
            deployment.nodes[node].signal("TERM");
            assert_eq!(deployment.nodes[node].wait_exit(PATIENCE).unwrap(), Some(0));
        }
        NodeLoss::Isolation => deployment.network.isolate(&[NetworkSite::Node(node)]).unwrap(),
    }
    others_go_on(deployment, load, node);
    deployment.network.heal().unwrap();
    deployment.start_missing();
    deployment.wait_ready().unwrap();
}

#[test]
fn faults_meet_machines_of_random_slowness() {
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::seed());
    under_load(
        &E2eOptions::default().slow(Slowness::default()),
        &LoadOptions::default(),
        |deployment, load| {
            for fault in NodeLoss::ALL {
                let (primary, slowness) = (primary_that_leads(deployment), Slowness::choose(&mut rng));
                println!("{fault:?} with {slowness:?}");
                deployment.slow_down(slowness);
                strike(deployment, load, primary, fault);
                deployment.slow_down(Slowness::default());
            }
        },
    );
}

#[test]
fn with_a_witness_any_node_may_die() {
    let options = E2eOptions { has_witness: true, ..E2eOptions::default() }.cuttable();
    under_load(&options.with("ha-node-timeout", "1000"), &LoadOptions::default(), |deployment, load| {
        let cells = (0..3).flat_map(|node| NodeLoss::ALL.map(|fault| (node, fault)));
        let kinds = |(node, fault): &(usize, NodeLoss)| vec![node.to_string(), format!("{fault:?}")];
        for (node, fault) in redoubt_effort::covering_sample_of(cells, 1, kinds) {
            strike(deployment, load, node, fault);
        }
    });
}
