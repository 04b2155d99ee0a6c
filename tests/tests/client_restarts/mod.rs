//! Client libraries with their default settings write through one address while the nodes behind it restart.

mod balancer;
mod counter;

use balancer::Balancer;
use counter::{Counter, Language};
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::ports::free_port;
use redoubt_tests::wait::until;

const ROLLING_RESTARTS: u32 = 2;
const NODES: u8 = 3;

/// The calls that a library may fail, as `docs/clients.md` states them.
#[derive(Clone, Copy)]
enum Failures {
    None,
    /// Calls that take longer than its short timeout.
    Timeouts,
    /// The call that finds its connection closed.
    OnePerRestart,
    /// All calls until it has connected again, and those that take longer than its short timeout.
    UntilConnected,
}

const LIBRARIES: [(&str, Language, Failures); 11] = [
    ("redis-py", Language::Python, Failures::None),
    ("redis-py-asyncio", Language::Python, Failures::None),
    ("valkey-py", Language::Python, Failures::None),
    ("valkey-glide", Language::Python, Failures::UntilConnected),
    ("ioredis", Language::JavaScript, Failures::None),
    ("node-redis", Language::JavaScript, Failures::None),
    // It sends the next call in the turn of the event loop that has read the reply, and Node.js reads the FIN one turn later.
    ("node-redis-without-pause", Language::JavaScript, Failures::OnePerRestart),
    ("go-redis", Language::Go, Failures::None),
    ("phpredis", Language::Php, Failures::None),
    ("predis", Language::Php, Failures::OnePerRestart),
    ("redis-rb", Language::Ruby, Failures::Timeouts),
];

#[test]
fn rolling_restarts_double_and_lose_no_write() {
    let folder = TestDir::empty();
    let programs =
        LIBRARIES.map(|(library, language, failures)| Some((library, language.program(&folder)?, failures)));
    let (port, http_port) = (free_port(), free_port());
    let mut deployment = TestDeployment::start(
        NODES,
        &[
            ("ha-service-port", &port.to_string()),
            ("http-port", &http_port.to_string()),
            ("ha-drain-delay", "400"),
        ],
    );
    let Some(balancer) = Balancer::start(&deployment.nodes, port, http_port, &folder) else { return };
    balancer.wait_until_up(&deployment.nodes);
    let start = |(library, program, failures)| {
        let mut counter = Counter::start(library, program, balancer.address, &folder);
        until(&format!("{library} writes"), || counter.replies() > 0);
        (counter, failures)
    };
    let (mut counters, allowed): (Vec<_>, Vec<_>) = programs.into_iter().flatten().map(start).unzip();

    let restarts = redoubt_effort::cases(ROLLING_RESTARTS) as usize * usize::from(NODES);
    for number in (0..usize::from(NODES)).cycle().take(restarts) {
        deployment.nodes[number].stop();
        // Each client writes while each node is down, so it has moved at least once in each rolling restart.
        wait_for_writes(&mut counters);
        deployment.nodes[number].start();
        deployment.settle();
        balancer.wait_until_up(&deployment.nodes);
    }
    wait_for_writes(&mut counters);

    let mut wrong = Vec::new();
    for (Counter { library, tally, .. }, failures) in counters.iter().zip(allowed) {
        println!("{library}: {tally:?}");
        let fails_as_stated = match failures {
            Failures::None => tally.errors.is_empty() && tally.timeouts == 0,
            Failures::Timeouts => tally.errors.is_empty(),
            Failures::OnePerRestart => tally.errors.len() <= restarts && tally.timeouts == 0,
            Failures::UntilConnected => tally.errors.iter().all(|error| error.starts_with("ConnectionError")),
        };
        if tally.doubled > 0 || tally.lost > 0 || !fails_as_stated {
            wrong.push(library);
        }
    }
    assert!(wrong.is_empty(), "doubled writes, lost writes or errors: {wrong:?}");
}

/// Waits until each client has the reply to a call that it makes from now on. Its next reply may be to an earlier one.
fn wait_for_writes(counters: &mut [Counter]) {
    let before: Vec<usize> = counters.iter_mut().map(Counter::replies).collect();
    for (counter, before) in counters.iter_mut().zip(before) {
        until(&format!("{} writes again", counter.library), || counter.replies() >= before + 2);
    }
}
