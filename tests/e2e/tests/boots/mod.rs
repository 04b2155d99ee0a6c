//! Nodes that find their addresses on machines whose names and addresses come late or change (docs/decisions/0058-own-address.md).

mod site;

use redoubt_e2e::facts::InfoHa;
use redoubt_effort::EventKinds;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::until;
use site::{MACHINES, Site, Wiring};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// One of the things that a machine needs before its node can take part.
#[derive(Clone, Copy, Debug)]
enum BootStep {
    Start,
    Address,
    Names,
}

redoubt_effort::event_kinds! {
    /// The event that follows the first start.
    #[derive(Clone, Copy, Debug)]
    enum LaterEvent {
        /// These machines boot again.
        Boot(&'static [usize]),
        /// They boot again, with other addresses.
        BootElsewhere(&'static [usize]),
        /// They get other addresses while their nodes run.
        Move(&'static [usize]),
    }
}

/// Takes these steps on these machines in a random order, with pauses in which the nodes meet what is there so far.
fn take_steps(site: &mut Site, rng: &mut fastrand::Rng, machines: &[usize], kinds: &[BootStep]) {
    let mut steps =
        Vec::from_iter(machines.iter().flat_map(|machine| kinds.iter().map(|kind| (*machine, *kind))));
    rng.shuffle(&mut steps);
    for (machine, step) in steps {
        std::thread::sleep(Duration::from_millis(rng.choice([0, 0, 0, 50, 300, 1500]).unwrap_or(0)));
        println!("{step:?} of machine {machine}");
        match step {
            BootStep::Start => site.nodes[machine].start(),
            BootStep::Address => site.get_address(machine),
            BootStep::Names => site.set_names(machine, true),
        }
    }
}

fn boot(site: &mut Site, rng: &mut fastrand::Rng, machines: &[usize]) {
    take_steps(site, rng, machines, &[BootStep::Start, BootStep::Address, BootStep::Names]);
}

/// Prints the nodes' logs if the test fails.
struct Logs<'s>(&'s Site);

impl Drop for Logs<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.nodes.iter().for_each(|node| println!("{}:\n{}", node.ip, node.log_tail(40)));
        }
    }
}

/// Waits until a write is acknowledged, and all nodes are in sync and know each other by their present addresses.
fn await_writes(site: &Site) {
    let (_logs, began) = (Logs(site), Instant::now());
    let writes = |line| site.nodes.iter().all(|node| node.ask(line).is_some_and(|reply| !reply.is_error()));
    until("each node takes a write", || writes("SET k v"));
    let writes_after = began.elapsed();
    let mut present = Vec::from_iter(
        site.addresses.iter().map(|all| SocketAddr::new(all[all.len() - 1], 6379).to_string()),
    );
    present.sort();
    until("all are in sync at their addresses", || {
        site.nodes.iter().all(|node| {
            let members =
                node.ask("INFO ha").map(|info| InfoHa::parse(&info.text()).members()).unwrap_or_default();
            let in_sync = members.iter().filter(|member| member["in_sync"] == "1");
            let mut addresses = Vec::from_iter(in_sync.map(|member| member["address"].clone()));
            addresses.sort();
            addresses == present
        })
    });
    println!("writes go on after {writes_after:.1?}, all are in sync after {:.1?}", began.elapsed());
}

/// Checks that each address that a node has ever announced was one at which all others have reached its machine.
fn check_announcements(site: &Site) {
    let _logs = Logs(site);
    for (node, addresses) in site.nodes.iter().zip(&site.addresses) {
        let log = node.log();
        let announced = Vec::from_iter(
            log.split("Clients reach this node at ").skip(1).filter_map(|rest| rest.split(',').next()),
        );
        let is_right = |text: &&str| text.parse().is_ok_and(|at: SocketAddr| addresses.contains(&at.ip()));
        assert!(!announced.is_empty() && announced.iter().all(is_right), "{announced:?} of {addresses:?}");
    }
}

#[test]
fn nodes_announce_only_addresses_that_the_others_reach() {
    use {LaterEvent::*, Wiring::*};
    const ALL: &[usize] = &[0, 1, 2];
    let wirings = [Plain, Ipv6, SecondNetwork, Translated, Sidecar, BoundByName];
    let events = [Boot(ALL), Move(&[0]), BootElsewhere(ALL), Boot(&[1]), Move(ALL), BootElsewhere(&[2])];
    let cells = wirings.into_iter().flat_map(|wiring| events.map(|event| (wiring, event)));
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::seed());
    let sample = redoubt_effort::covering_sample_of(cells, 1, |(_, event)| vec![event.name().into()]);
    for (wiring, event) in sample {
        let is_debian = rng.u8(..4) != 0;
        println!("{wiring:?}, then {event:?}; own names at 127.0.1.1: {is_debian}");
        let Some(mut site) = Site::new(wiring, is_debian) else { return };
        boot(&mut site, &mut rng, ALL);
        await_writes(&site);
        let (Boot(machines) | BootElsewhere(machines) | Move(machines)) = event;
        for &machine in machines {
            if !matches!(event, Move(_)) {
                site.nodes[machine].kill();
                site.set_names(machine, false);
            }
            site.lose_address(machine);
            if !matches!(event, Boot(_)) {
                site.renumber(machine);
            }
        }
        match event {
            Move(_) => take_steps(&mut site, &mut rng, machines, &[BootStep::Address]),
            _ => boot(&mut site, &mut rng, machines),
        }
        take_steps(&mut site, &mut rng, ALL, &[BootStep::Names]);
        await_writes(&site);
        if wiring == SecondNetwork && machines.contains(&2) {
            // While the third machine was away, all that ran have reached each other there.
            (0..2).for_each(|machine| site.addresses[machine].push(site::second_address(machine)));
        }
        check_announcements(&site);
        // A new process with another address does pass for a copy, until the former one has been silent for a lease.
        assert!(
            !matches!(event, Move(_))
                || site.nodes.iter().all(|node| !node.log().contains("copies of one folder"))
        );
    }
}

#[test]
fn a_node_says_what_it_waits_for() {
    let Some(mut site) = Site::new(Wiring::BoundByName, false) else { return };
    site.nodes[0].start();
    until("it names bind", || site.nodes[0].log().contains("waits for an address to listen on"));
    site.nodes[0].stop();
    site.nodes[0].unset("bind");
    site.nodes[0].start();
    until("it names the network", || site.nodes[0].log().contains("it has no route to any other node"));
    assert!(!site.nodes[0].log().contains("Clients reach this node"));
}

/// Beside keepalived, `bind` succeeds for any address. The founders must not take the node that joins later for themselves.
#[test]
fn a_deployment_forms_on_machines_that_may_bind_any_address() {
    for (wiring, later) in [(Wiring::Plain, "192.0.2.9:6379"), (Wiring::Ipv6, "[fd77::ffff]:6379")] {
        let Some(mut site) = Site::new(wiring, false) else { return };
        for machine in 0..MACHINES {
            site.run(machine, "for v in ipv4 ipv6; do echo 1 > /proc/sys/net/$v/ip_nonlocal_bind; done");
            site.get_address(machine);
            site.set_names(machine, true);
            let peers = format!("a.example:6379,b.example:6379,c.example:6379,{later}");
            site.nodes[machine].set_all(&[("ha-peers", &peers), ("ha-joining", later)]);
            site.nodes[machine].start();
        }
        await_writes(&site);
    }
}

#[test]
fn a_name_in_bind_takes_clients_of_both_families() {
    for bind in ["localhost", "localhost ::1", "127.0.0.1 localhost ::*"] {
        let Some(mut site) = Site::new(Wiring::Plain, false) else { return };
        site.nodes[0].set("ha-enabled", "no");
        site.nodes[0].set("bind", bind);
        site.nodes[0].start();
        until("the server listens", || site.nodes[0].log().contains("Ready to accept"));
        for host in ["127.0.0.1", "::1"] {
            site.run(0, &format!("{} ping -h {host}", our_program().display()));
        }
    }
}
