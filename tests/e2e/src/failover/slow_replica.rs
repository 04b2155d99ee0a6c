//! Prints a table of the waits at a healthy primary while one of its two replicas is slow, beside Valkey.

use super::FailoverBenchOptions;
use crate::network::E2eNetwork;
use anyhow::{Context, Result, ensure};
use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::prepare_nodes;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::{ServerKind, our_program};
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{TestClient, data::TestDir};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

const LENGTH: Duration = Duration::from_secs(5);
const PERIOD: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Burden {
    Nothing,
    Throttled,
    Killed,
    Frozen,
    Sorts,
    ThrottledLeader,
    Far,
    AllApart,
}

const ROWS: [(Burden, &str); 8] = [
    (Burden::Nothing, "is healthy"),
    (Burden::Throttled, "is stopped for 70 of every 100 ms"),
    (Burden::Killed, "is killed"),
    (Burden::Frozen, "is frozen"),
    (Burden::Sorts, "runs a SORT for a READONLY client"),
    (Burden::ThrottledLeader, "is throttled, and leads the Raft group"),
    (Burden::Far, "is 40 ms away"),
    (Burden::AllApart, "is healthy, with 2 ms between all nodes"),
];

/// Measures and prints Markdown.
///
/// # Errors
/// When a request fails, or links cannot be delayed.
pub fn run(settings: &FailoverBenchOptions) -> Result<()> {
    let ours = settings.program.clone().unwrap_or_else(our_program);
    let valkey = ServerKind::Valkey9.program().context("`cargo xtask peers` installs Valkey")?;
    println!(
        "| The other replica | SET | GET of other keys | Valkey: SET and WAIT 1 | Valkey: GET |\n|---|--:|--:|--:|--:|"
    );
    for (burden, name) in ROWS {
        println!("| {name} | {} | {} |", measure(&ours, true, burden)?, measure(&valkey, false, burden)?);
    }
    Ok(())
}

fn measure(program: &Path, is_ours: bool, burden: Burden) -> Result<String> {
    let network = match burden {
        Burden::Far | Burden::AllApart => {
            E2eNetwork::namespaces(3, true).context("only root can delay links")?
        }
        _ => E2eNetwork::Loopback,
    };
    let (folder, addresses) = (TestDir::empty(), [0, 1, 2].map(|node| network.address(node)));
    let mut nodes = prepare_nodes(program, &addresses, 3, &folder.0);
    for (number, node) in nodes.iter_mut().enumerate() {
        if is_ours {
            node.set_all(&[("ha-replica-timeout", "0"), ("ha-sentinel-port", "0")]);
        } else {
            *node = TestNode::new(program, addresses[number], node.dir.clone());
            node.set("repl-diskless-sync-delay", "0");
            node.set_all(
                &[("replicaof", &*format!("{} {}", addresses[0].0, addresses[0].1))][..number.min(1)],
            );
        }
        node.set("protected-mode", "no");
        node.program.splice(..0, network.launcher(number));
        node.start();
    }
    let (primary, slow) = if is_ours { choose(&nodes, burden == Burden::ThrottledLeader) } else { (0, 1) };
    until("both replicas follow", || nodes[primary].ask("WAIT 2 100").is_some_and(|count| count.int() == 2));
    if burden == Burden::Sorts {
        let fill = "for i = 1, 10000 do redis.call('SADD', 'report', ARGV[1] .. ' member ' .. i) end";
        (0..50).for_each(|part| drop(nodes[primary].client().call(&["EVAL", fill, "0", &part.to_string()])));
    }
    sleep(Duration::from_secs(1));
    let [mut others, writer, reader] = [(); 3].map(|()| nodes[primary].client());
    std::thread::scope(|scope| {
        scope.spawn(move || {
            paced(PERIOD, |_| {
                others.send_raw(
                    String::from_iter(
                        (0..10).map(|_| format!("SET other:{} v\r\n", fastrand::u32(..100_000))),
                    )
                    .as_bytes(),
                )
            })
        });
        let writes = scope.spawn(|| waits(writer, "SET mine ", if is_ours { &[] } else { &["WAIT 1 0"] }));
        let reads = scope.spawn(|| waits(reader, "GET untouched:", &[]));
        sleep(LENGTH / 10);
        match burden {
            Burden::Nothing => {}
            Burden::Throttled | Burden::ThrottledLeader => {
                nodes[slow].throttle(35 * PERIOD, 15 * PERIOD, LENGTH * 9 / 10)
            }
            Burden::Killed => nodes[slow].signal("KILL"),
            Burden::Frozen => nodes[slow].signal("STOP"),
            Burden::Sorts => (0..5).for_each(|_| {
                nodes[slow]
                    .client()
                    .run_all(&["READONLY", "SORT_RO report ALPHA LIMIT 0 1"][usize::from(!is_ours)..]);
                sleep(LENGTH / 8);
            }),
            Burden::Far => network.move_away(slow, 40),
            Burden::AllApart => network.delay(2),
        }
        Ok(format!("{} | {}", writes.join().expect("no panic")?, reads.join().expect("no panic")?))
    })
}

/// Returns the primary, and a replica that leads the Raft group or does not.
fn choose(nodes: &[TestNode], leads: bool) -> (usize, usize) {
    let has = |node: usize, name, value| nodes[node].field("ha", name) == value;
    until_some("the nodes have their roles", || {
        let primary = (0..3).find(|node| has(*node, "ha_serving", "1") && has(*node, "ha_in_sync", "3"))?;
        let slow = (0..3).find(|node| *node != primary && has(*node, "ha_raft_role", "leader") == leads);
        if slow.is_none() {
            nodes[primary].ask("FAILOVER");
            sleep(Duration::from_secs(1));
        }
        Some((primary, slow?))
    })
}

/// Does something once per period.
fn paced(period: Duration, mut work: impl FnMut(u32) -> Result<()>) -> Result<()> {
    let began = Instant::now();
    (0..).take_while(|number| period * *number < LENGTH).try_for_each(|number| {
        sleep((period * number).saturating_sub(began.elapsed()));
        work(number)
    })
}

/// Returns the median and the p99 of a request, in milliseconds. Requests do not wait for earlier replies.
fn waits(mut client: TestClient, start: &str, after: &[&str]) -> Result<String> {
    let mut socket = client.stream().try_clone()?;
    let request = |number| encode_lines(&[&[&*format!("{start}{number}")], after].concat());
    let (sent, received) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        // WAIT blocks its connection for a round trip, so the requests must be further apart.
        scope.spawn(move || {
            paced(2 * PERIOD, |number| {
                sent.send(Instant::now())?;
                Ok(std::io::Write::write_all(&mut socket, &request(number))?)
            })
        });
        let mut times = Vec::new();
        for at in received {
            for _ in 0..=after.len() {
                let reply = client.read()?;
                ensure!(!reply.is_error(), "{reply}");
            }
            times.push(at.elapsed());
        }
        times.sort();
        let [median, p99] = [50, 99].map(|rank| times[times.len() * rank / 100].as_secs_f64() * 1000.0);
        Ok(format!("median {median:.2}, p99 {p99:.1}"))
    })
}
