//! Three nodes under steady writes: the time and the bytes that it takes to have three copies again after each ordinary event.

use super::link::BenchClient;
use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use anyhow::{Result, ensure};
use redoubt_tests::process::StopGuard;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

const SECOND: Duration = Duration::from_secs(1);

/// An event by its name. It returns when the node runs again.
type RejoinEvent = (&'static str, fn(&mut NodeGroup) -> Result<()>);

const EVENTS: [RejoinEvent; 4] = [
    ("a replica is stopped for 15 s", |group| group.nodes[1].restart("TERM", 15 * SECOND)),
    ("the primary is frozen for 2 s", freeze),
    ("kill -9 of the primary", |group| group.nodes[0].restart("KILL", Duration::ZERO)),
    ("two such freezes, 3 s apart", |group| {
        freeze(group)?;
        sleep(3 * SECOND);
        freeze(group)
    }),
];

fn freeze(group: &mut NodeGroup) -> Result<()> {
    group.find_primary();
    group.nodes[0].signal("STOP");
    sleep(2 * SECOND);
    group.nodes[0].signal("CONT");
    Ok(())
}

fn field(node: &BenchServer, name: &str) -> Option<f64> {
    node.info().ok()?.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
}

/// Waits until fields of INFO have these values on all nodes, and returns the seconds.
fn await_all(group: &NodeGroup, fields: &[(&str, f64)]) -> Result<f64> {
    let began = Instant::now();
    while !group.nodes.iter().all(|node| fields.iter().all(|(name, value)| field(node, name) == Some(*value)))
    {
        ensure!(began.elapsed() < 600 * SECOND, "the nodes do not reach {fields:?}");
        sleep(SECOND / 20);
    }
    Ok(began.elapsed().as_secs_f64())
}

fn mset(numbers: impl Iterator<Item = u64>) -> Vec<String> {
    std::iter::once("MSET".into())
        .chain(numbers.flat_map(|number| {
            [format!("key:{number:012}"), format!("{:x}", fastrand::u128(1 << 127..)).repeat(7)[..200].into()]
        }))
        .collect()
}

/// Writes about 1,700 keys a second through one node, and notes the longest time in which no writer succeeded.
fn write(
    port: u16,
    keys: u64,
    (began, last_ms, pause_ms): (Instant, &AtomicU64, &AtomicU64),
    is_over: &AtomicBool,
) {
    let mut client = None;
    while !is_over.load(Relaxed) {
        client = client.or_else(|| BenchClient::open(port).ok());
        match client.as_mut().map(|client| client.fill(1, |_| mset((0..17).map(|_| fastrand::u64(..keys))))) {
            Some(Ok(())) => {
                let now = began.elapsed().as_millis() as u64;
                pause_ms.fetch_max(now.saturating_sub(last_ms.fetch_max(now, Relaxed)), Relaxed);
            }
            _ => client = None,
        }
        sleep(Duration::from_millis(9));
    }
}

/// Measures each event once, with `--keys` values of 200 bytes.
pub(super) fn table(options: &BenchOptions, ours: &Contender) -> Result<MarkdownTable> {
    let cores = format!("0-{}", std::thread::available_parallelism()?.get() - 1);
    let mut group = NodeGroup::three(ours, &cores, true, &["--appendonly", "yes", "--save", ""])?;
    BenchClient::open(group.nodes[0].port)?
        .fill(options.keys / 10, |batch| mset(batch * 10..batch * 10 + 10))?;
    await_all(&group, &[("aof_rewrite_in_progress", 0.0), ("ha_in_sync", 3.0)])?;
    let caption = format!("{:.1} GB in each node", group.nodes[0].used_bytes()? / 1e9);
    let mut table = MarkdownTable::new(
        &["Event"],
        &["Loading, s", "Then three copies, s", "Received, MB", "Longest pause, s"],
    )
    .with_caption(caption);
    let (began, last_ms, pause_ms, is_over) =
        (Instant::now(), &AtomicU64::new(0), &AtomicU64::new(0), &AtomicBool::new(false));
    std::thread::scope(|scope| {
        for port in group.nodes.iter().map(|node| node.port) {
            scope.spawn(move || write(port, options.keys, (began, last_ms, pause_ms), is_over));
        }
        let _stop = StopGuard(is_over);
        EVENTS.iter().try_for_each(|(name, event)| {
            measure(&mut group, *event, pause_ms)
                .map(|figures| table.row(&[(*name).into()], &figures.map(|figure| format!("{figure:.1}"))))
        })
    })?;
    Ok(table)
}

fn measure(
    group: &mut NodeGroup,
    event: fn(&mut NodeGroup) -> Result<()>,
    pause_ms: &AtomicU64,
) -> Result<[f64; 4]> {
    sleep(2 * SECOND);
    group.find_primary();
    group
        .nodes
        .iter()
        .try_for_each(|node| BenchClient::open(node.port)?.call(&["CONFIG", "RESETSTAT"]).map(drop))?;
    pause_ms.store(0, Relaxed);
    event(group)?;
    let (loading, joining) = (
        await_all(group, &[("loading", 0.0)])?,
        await_all(group, &[("ha_in_sync", 3.0), ("ha_ready", 1.0)])?,
    );
    let received =
        group.nodes.iter().filter_map(|node| field(node, "total_net_repl_input_bytes")).fold(0.0, f64::max);
    sleep(SECOND);
    Ok([loading, joining, received / 1e6, pause_ms.load(Relaxed) as f64 / 1e3])
}
