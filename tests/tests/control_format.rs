//! The switch to the newest control format, with nodes of a released version.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::wait::{number, until};

fn formats(all: &TestDeployment) -> Vec<String> {
    all.nodes.iter().map(|node| node.field("ha", "ha_control_format")).collect()
}

/// Commits so many entries that a node without a folder gets a snapshot.
fn compact_log(all: &TestDeployment) {
    let primary = &all.nodes[all.wait_ready()];
    let applied = || number(primary, "ha", "ha_raft_applied");
    // A change takes one entry or more, depending on the version.
    let end = applied() + 1300;
    while applied() < end {
        // Changes of several clients share their syncs.
        std::thread::scope(|scope| {
            for user in 0..10 {
                let mut client = primary.client();
                scope.spawn(move || {
                    (0..10).for_each(|key| drop(client.run(&format!("ACL SETUSER app{user} reset ~{key}"))));
                });
            }
        });
    }
    primary.client().run("ACL SETUSER app0 reset ~last");
}

fn assert_whole(all: &TestDeployment) {
    all.settle();
    for node in &all.nodes {
        assert_eq!(node.client().line("GET k").text(), "v");
        assert!(node.client().line("ACL GETUSER app0").to_string().contains("~last"));
    }
}

#[test]
fn an_upgrade_can_be_rolled_back_until_every_node_accepts_the_newest_format() {
    let Some(released) = needs::earlier_release() else { return };
    let mut all = TestDeployment::new(3, &[]);
    all.nodes.iter_mut().for_each(|node| node.start_program(&released.program));
    all.nodes[all.wait_ready()].client().run("SET k v");
    compact_log(&all);
    for number in 0..3 {
        all.nodes[number].stop();
        if number == 0 {
            all.nodes[number].start_with_format(released.format)
        } else {
            all.nodes[number].start()
        }
        assert_whole(&all);
    }
    compact_log(&all);
    let earlier = released.format.to_string();
    assert_eq!(formats(&all), [&*earlier; 3]);
    all.nodes[1].stop();
    all.nodes[1].start_program(&released.program);
    assert_whole(&all);

    all.nodes[0].client().run("CONFIG SET ha-control-format 4");
    all.nodes[1].stop();
    assert_eq!(formats(&all)[0], earlier);
    all.nodes[1].start();
    all.wait_newest_format();
    assert_whole(&all);

    all.nodes[1].stop();
    all.nodes[1].start_program(&released.program);
    if formats(&all)[0] != earlier {
        until("the released program gives up", || all.nodes[1].has_ended());
        assert!(all.nodes[1].log().contains("Start the version that the others have"));
        all.nodes[1].start();
    }
    assert_whole(&all);
}

#[test]
fn a_new_deployment_switches_refuses_a_released_node_and_restarts_from_its_snapshots() {
    let Some(released) = needs::earlier_release() else { return };
    let mut all = TestDeployment::start(3, &[("appendonly", "yes")]);
    all.wait_newest_format();
    all.nodes[0].client().run("SET k v");
    compact_log(&all);
    all.nodes[2].stop();
    all.nodes[2].empty();
    all.nodes[2].start_program(&released.program);
    until("it is refused", || all.nodes[2].log().contains("their versions do not fit together"));
    all.nodes[2].kill();
    all.nodes[2].start();
    until("it has joined", || all.nodes[2].field("ha", "ha_ready") == "1");
    all.nodes.iter_mut().for_each(|node| node.kill());
    all.nodes.iter_mut().for_each(|node| node.start());
    assert_whole(&all);
    assert_eq!(formats(&all), ["4"; 3]);
}

#[test]
fn an_agreed_limit_holds_only_for_the_upgrade_in_which_it_was_set() {
    let Some(released) = needs::earlier_release().filter(|released| released.format > 1) else { return };
    for is_set_again in [false, true] {
        let mut all = TestDeployment::new(3, &[("ha-control-format", "1")]);
        all.nodes.iter_mut().for_each(|node| node.start_program(&released.program));
        all.nodes[all.wait_ready()].client().run("CONFIG SET ha-control-format 2");
        until("the first upgrade is finished", || formats(&all) == ["2"; 3]);
        for number in 0..3 {
            all.nodes[number].stop();
            all.nodes[number].unset("ha-control-format");
            all.nodes[number].start();
            all.wait_ready();
            if is_set_again && number == 0 {
                all.nodes[0].client().run("CONFIG SET ha-control-format 2");
            }
        }
        if is_set_again {
            let limit =
                |node: usize| all.nodes[node].client().run("CONFIG GET ha-control-format").list()[1].text();
            assert_eq!([0, 1, 2].map(limit), ["2"; 3]);
            assert_eq!(formats(&all), ["2"; 3]);
            all.nodes[1].client().run("CONFIG SET ha-control-format 4");
        }
        all.wait_newest_format();
    }
}
