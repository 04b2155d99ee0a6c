//! Two counters that are changed together, as a shop counts its orders for the customer and for the warehouse.
//!
//! What users count: both counters are equal, whenever anybody looks, and no order that was confirmed is missing from them.

use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::{Script, cmd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// So many pairs, in as many slots.
const PAIRS: usize = 3;

/// Counts both up, with so much work in between.
const BOTH: &str = "local a = redis.call('INCR', KEYS[1])
local sum = 0
for i = 1, ARGV[1] do sum = sum + i end
return {a, redis.call('INCR', KEYS[2])}";

#[derive(Default)]
struct CounterPair {
    keys: [String; 2],
    /// The highest count that was confirmed.
    highest: AtomicU64,
    /// Orders that may have been counted.
    possible: AtomicU64,
}

/// Test application that changes pairs of counters together.
struct CountersApp(Arc<[CounterPair; PAIRS]>);

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let pair = |number| CounterPair {
        keys: ["customer", "warehouse"].map(|name| format!("{{orders:{number}}}:{name}")),
        ..CounterPair::default()
    };
    let pairs: Arc<[CounterPair; PAIRS]> = Arc::new(std::array::from_fn(pair));
    for how in [script, transaction, function] {
        let pairs = Arc::clone(&pairs);
        world.start(1, RoundPhase::Open, move |client| order(client, &pairs, how));
    }
    let seen = Arc::clone(&pairs);
    world.start(2, RoundPhase::Closing, move |client| {
        client.work(10);
        let pair = &seen[client.rng.usize(0..PAIRS)];
        look(client, pair).map(drop)
    });
    Ok(Some(Box::new(CountersApp(pairs))))
}

type CounterMethod = fn(&mut AppClient, &CounterPair) -> Result<(u64, u64), AppCallError>;

fn order(
    client: &mut AppClient,
    pairs: &[CounterPair; PAIRS],
    how: CounterMethod,
) -> Result<(), AppCallError> {
    client.work(8);
    let pair = &pairs[client.rng.usize(0..PAIRS)];
    pair.possible.fetch_add(1, SeqCst);
    match how(client, pair) {
        Ok((one, other)) => {
            if one != other {
                client.world.violated(format!("{:?} are {one} and {other} after an order", pair.keys));
            }
            pair.highest.fetch_max(one, SeqCst);
            Ok(())
        }
        Err(failure) => {
            if failure.is_refusal {
                pair.possible.fetch_sub(1, SeqCst);
            }
            Err(failure)
        }
    }
}

/// Some orders take long.
fn work(client: &mut AppClient) -> u32 {
    if client.rng.u8(0..4) == 0 { 100_000 } else { 100 }
}

fn script(client: &mut AppClient, pair: &CounterPair) -> Result<(u64, u64), AppCallError> {
    let (script, work) = (Script::new(BOTH), work(client));
    client.run(|connection| script.key(&pair.keys[0]).key(&pair.keys[1]).arg(work).invoke(connection))
}

fn transaction(client: &mut AppClient, pair: &CounterPair) -> Result<(u64, u64), AppCallError> {
    client.transaction(&pair.keys.each_ref().map(|key| cmd("INCR").arg(key).to_owned()))
}

fn function(client: &mut AppClient, pair: &CounterPair) -> Result<(u64, u64), AppCallError> {
    let work = work(client);
    let counted = client.call(cmd("FCALL").arg("order").arg(2).arg(&pair.keys).arg(work));
    if let Err(failure) = &counted
        && failure.says("Function not found")
    {
        // Each shard of a cluster has functions of its own.
        let body = BOTH.replace("KEYS", "keys").replace("ARGV", "arguments");
        let library = format!(
            "#!lua name=orders\nredis.register_function('order', function(keys, arguments)\n{body}\nend)"
        );
        client.call::<String>(cmd("FUNCTION").arg("LOAD").arg("REPLACE").arg(library))?;
    }
    counted
}

/// Both counts, which are compared.
fn look(client: &mut AppClient, pair: &CounterPair) -> Result<u64, AppCallError> {
    let confirmed = pair.highest.load(SeqCst);
    let counts: Vec<Option<u64>> = client.call(cmd("MGET").arg(&pair.keys))?;
    let [one, other] = [0, 1].map(|place| counts.get(place).copied().flatten().unwrap_or(0));
    if one != other {
        client.world.violated(format!("{:?} are {one} and {other}", pair.keys));
    }
    if one < confirmed {
        client.world.violated(format!("{:?} are {one}, and {confirmed} orders were confirmed", pair.keys));
    }
    Ok(one)
}

impl Application for CountersApp {
    fn left(&self, _: &mut AppClient) -> Result<u64, AppCallError> {
        Ok(0)
    }

    fn wrong(&self, client: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        let mut wrong = Vec::new();
        for pair in self.0.iter() {
            let (count, possible) = (look(client, pair)?, pair.possible.load(SeqCst));
            if count > possible {
                wrong.push(format!("{:?} are {count}, of at most {possible} orders", pair.keys));
            }
        }
        Ok(wrong)
    }
}
