//! Nodes that cannot hold the keys of their deployment stay out, and a node without data answers no query.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;

/// Checks that the last node has not become a member, once both sides have named the setting.
fn stays_out(all: &TestDeployment, setting: &str) {
    let (odd, members) = all.nodes.split_last().unwrap();
    let names_it = |node: &TestNode| node.log().contains(&format!("'{setting}' is "));
    until("both sides name the setting", || names_it(odd) && members.iter().any(names_it));
    until("its outage has that cause", || odd.field("ha", "ha_outage_cause").contains(setting));
    assert!(odd.client().line("SET k v").is_error());
    assert_eq!(odd.field("ha", "ha_ready"), "0");
}

#[test]
fn a_new_node_of_another_shape_stays_out() {
    let differences: [&[(&str, &str)]; 2] =
        [&[("cluster-enabled", "no"), ("ha-enabled", "yes")], &[("cluster-databases", "2")]];
    for settings in differences {
        let mut cluster = TestDeployment::start_part_of_cluster((2, 0), 1, &[("cluster-databases", "3")]);
        // Only one shard has a key in the last database.
        cluster.nodes[cluster.primary_of(15495)].client().run_all(&["SELECT 2", "SET a 1"]);
        until("all know of it", || {
            cluster.nodes[..2].iter().all(|node| node.field("ha", "ha_databases_used") == "3")
        });
        cluster.nodes[2].set_all(settings);
        cluster.nodes[2].start();
        stays_out(&cluster, settings[0].0);
        assert_eq!(cluster.nodes[0].field("ha", "ha_members"), "2");
    }
}

#[test]
fn cluster_meet_with_another_shape_changes_nothing() {
    let lone = ["1", "2"].map(|databases| {
        let mut alone =
            TestDeployment::new(1, &[("cluster-enabled", "yes"), ("cluster-databases", databases)]);
        ["ha-enabled", "ha-peers", "ha-bootstrap-expect"]
            .into_iter()
            .for_each(|name| alone.nodes[0].unset(name));
        alone.nodes[0].start();
        until("it leads", || {
            alone.nodes[0].ask("INFO ha").is_some_and(|info| info.text().contains("ha_role:primary"))
        });
        alone
    });
    let (node, other) = (&lone[0].nodes[0], lone[1].nodes[0].address());
    let before = node.field("ha", "ha_cluster_id");
    let reply = node.client().line(&format!("CLUSTER MEET {} {}", other.ip(), other.port()));
    assert!(reply.is_error() && reply.text().contains("'cluster-databases' is 1 here and 2"), "{reply}");
    assert_eq!(node.field("ha", "ha_cluster_id"), before);
}

/// Waits until each running node lets clients select exactly so many databases.
fn expect_databases(all: &TestDeployment, count: usize) {
    for node in all.nodes.iter().filter(|node| node.is_up()) {
        let is_refused = |db: usize| node.client().line(&format!("SELECT {db}")).is_error();
        until(&format!("{count} databases are offered"), || !is_refused(count - 1) && is_refused(count));
    }
}

fn restart_with_databases(node: &mut TestNode, count: &str) {
    node.stop();
    node.set("databases", count);
    node.start();
}

#[test]
fn a_rolling_restart_changes_the_databases_unless_a_node_would_lack_keys() {
    let mut all = TestDeployment::start(3, &[("appendonly", "no"), ("save", "")]);
    for (number, offered) in [(0, 16), (1, 16), (2, 32)] {
        restart_with_databases(&mut all.nodes[number], "32");
        all.settle();
        expect_databases(&all, offered);
    }
    all.nodes[all.primary()].client().run_all(&["SELECT 20", "SET k v"]);
    restart_with_databases(&mut all.nodes[2], "21");
    all.settle();
    expect_databases(&all, 21);
    assert!(all.nodes[all.primary()].client().line("MOVE k 21").is_error());
    // A member that is down counts too.
    all.nodes[2].stop();
    restart_with_databases(&mut all.nodes[1], "64");
    until("two are in sync", || all.nodes[..2].iter().all(|node| node.field("ha", "ha_ready") == "1"));
    expect_databases(&all, 21);

    until("all know of the key", || {
        all.nodes[..2].iter().all(|node| node.field("ha", "ha_databases_used") == "21")
    });
    all.nodes[2].set("databases", "20");
    all.nodes[2].start();
    stays_out(&all, "databases");
    all.nodes[all.primary()].client().run_all(&["SELECT 20", "DEL k"]);
    all.settle();
    expect_databases(&all, 20);
}

#[test]
fn an_upgrade_may_raise_the_databases() {
    let Some(released) = needs::released_server() else { return };
    let mut all = TestDeployment::new(3, &[]);
    all.nodes.iter_mut().for_each(|node| node.start_program(&released));
    all.settle();
    for (number, offered) in [(0, 16), (1, 16), (2, 32)] {
        restart_with_databases(&mut all.nodes[number], "32");
        all.settle();
        expect_databases(&all, offered);
    }
}

#[test]
fn nodes_keep_and_name_the_databases_beyond_a_lowered_setting() {
    let mut all = TestDeployment::start(3, &[("appendonly", "yes")]);
    all.nodes[all.primary()].client().run_all(&["SELECT 9", "SET k v"]);
    all.nodes.iter_mut().for_each(TestNode::stop);
    for node in &mut all.nodes {
        node.set("databases", "4");
        node.start();
    }
    let primary = &all.nodes[all.wait_ready()];
    assert!(primary.field("keyspace", "db9").starts_with("keys=1,"));
    assert!(primary.log().contains("use 10 databases, and 'databases' is 4"), "{}", primary.log_tail(30));
}

#[test]
fn a_node_without_cluster_mode_stays_out_of_a_released_cluster() {
    let Some(released) = needs::released_server() else { return };
    let mut cluster = TestDeployment::new_cluster((2, 0), 1, &[]);
    cluster.nodes[..2].iter_mut().for_each(|node| node.start_program(&released));
    until("the cluster is up", || {
        cluster.nodes[0].ask("CLUSTER INFO").is_some_and(|info| info.text().contains("state:ok"))
    });
    cluster.nodes[2].set_all(&[("cluster-enabled", "no"), ("ha-enabled", "yes")]);
    cluster.nodes[2].start();
    until("it names the setting", || {
        cluster.nodes[2].log().contains("'cluster-enabled' is yes there and no here")
    });
    assert_eq!(cluster.nodes[2].field("ha", "ha_role"), "nobody");
}

#[test]
fn a_node_without_data_refuses_every_query() {
    const QUERIES: [&str; 9] = [
        "DBSIZE",
        "KEYS *",
        "SCAN 0",
        "RANDOMKEY",
        "FT._LIST",
        "FT.SEARCH i *",
        "FT.INFO i",
        "TS.QUERYINDEX a=b",
        "TS.MRANGE - + FILTER a=b",
    ];
    let refuses_all = |node: &TestNode| {
        for query in QUERIES {
            let reply = node.client().line(query);
            assert!(reply.is_error() && reply.to_string().contains("LOADING"), "{query}: {reply}");
        }
    };
    let mut cluster = TestDeployment::start_part_of_cluster((1, 0), 1, &[]);
    cluster.nodes[0].client().run_all(&[
        "FT.CREATE i SCHEMA t TEXT",
        "TS.ADD s 1 1 LABELS a b",
        "CONFIG SET rdb-key-save-delay 600000000",
    ]);
    cluster.nodes[0].signal("STOP");
    cluster.nodes[1].start();
    until("it has loaded", || {
        cluster.nodes[1].ask("INFO").is_some_and(|info| info.text().contains("loading:0"))
    });
    refuses_all(&cluster.nodes[1]);
    cluster.nodes[0].signal("CONT");
    until("it waits for its copy", || cluster.nodes[1].field("ha", "ha_role") == "replica");
    refuses_all(&cluster.nodes[1]);
}
