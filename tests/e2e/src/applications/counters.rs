//! Two counters that are changed together, as a shop counts its orders for the customer and for the warehouse.
//!
//! What users count: both counters are equal, whenever anybody looks, and no order that was confirmed is missing from them.

use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use crate::slow;
use anyhow::Result;
use redis::{Script, cmd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// So many pairs, in as many slots.
const PAIRS: usize = 3;

/// The longest time between two slow orders, milliseconds.
const SLOW_PACE: u64 = 600;

/// Counts both up, with so much work before and so much in between.
const BOTH: &str = "for i = 1, tonumber(ARGV[1]) do end
local a = redis.call('INCR', KEYS[1])
for i = 1, tonumber(ARGV[2]) do end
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
        world.start(1, RoundPhase::Open, move |client| {
            client.work(8);
            let turns = if client.rng.u8(0..4) == 0 { 100_000 } else { 100 };
            order(client, &pairs, how, [0, turns])
        });
    }
    let ordered = Arc::clone(&pairs);
    world.start(1, RoundPhase::Open, move |client| slow_order(client, &ordered));
    let seen = Arc::clone(&pairs);
    world.start(2, RoundPhase::Closing, move |client| {
        client.work(10);
        let pair = &seen[client.rng.usize(0..PAIRS)];
        look(client, pair).map(drop)
    });
    Ok(Some(Box::new(CountersApp(pairs))))
}

/// Turns of a script's loops, before its first write and between its writes.
type LoopTurns = [u32; 2];
type CounterMethod = fn(&mut AppClient, &CounterPair, LoopTurns) -> Result<(u64, u64), AppCallError>;

fn order(
    client: &mut AppClient,
    pairs: &[CounterPair; PAIRS],
    how: CounterMethod,
    turns: LoopTurns,
) -> Result<(), AppCallError> {
    let pair = &pairs[client.rng.usize(0..PAIRS)];
    pair.possible.fetch_add(1, SeqCst);
    match how(client, pair, turns) {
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

/// Makes an order whose script is too slow to stay on its worker.
fn slow_order(client: &mut AppClient, pairs: &[CounterPair; PAIRS]) -> Result<(), AppCallError> {
    client.work(SLOW_PACE);
    let how = [script, function, script_in_transaction][client.rng.usize(0..3)];
    let turns = slow::turns(&mut client.rng);
    let turns = if client.rng.u8(0..3) == 0 { [turns, 0] } else { [0, turns] };
    order(client, pairs, how, turns)
}

fn script(client: &mut AppClient, pair: &CounterPair, turns: LoopTurns) -> Result<(u64, u64), AppCallError> {
    let script = Script::new(BOTH);
    client.run(|connection| script.key(&pair.keys[0]).key(&pair.keys[1]).arg(&turns).invoke(connection))
}

fn script_in_transaction(
    client: &mut AppClient,
    pair: &CounterPair,
    turns: LoopTurns,
) -> Result<(u64, u64), AppCallError> {
    let eval = cmd("EVAL").arg(BOTH).arg(2).arg(&pair.keys).arg(&turns).to_owned();
    client.transaction::<[(u64, u64); 1]>(&[eval]).map(|[counts]| counts)
}

fn transaction(client: &mut AppClient, pair: &CounterPair, _: LoopTurns) -> Result<(u64, u64), AppCallError> {
    client.transaction(&pair.keys.each_ref().map(|key| cmd("INCR").arg(key).to_owned()))
}

fn function(
    client: &mut AppClient,
    pair: &CounterPair,
    turns: LoopTurns,
) -> Result<(u64, u64), AppCallError> {
    let counted = client.call(cmd("FCALL").arg("order").arg(2).arg(&pair.keys).arg(&turns));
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
