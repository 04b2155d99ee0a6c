//! LATENCY: <https://redis.io/docs/latest/commands/latency-doctor/>

use redoubt_clock::unix_ms;
use redoubt_commands::operation::LatencyOp;
use redoubt_commands::table::{self, Command};
use redoubt_commands::{Args, CommandError};
use redoubt_config::Values;
use redoubt_engine::core::Core;
use redoubt_engine::monitoring::histogram::Distribution;
use redoubt_engine::monitoring::latency::{self, DoctorSettings, LatencyMonitor};
use redoubt_engine::monitoring::stats::Stats;
use redoubt_resp::Reply;

pub(super) fn run(
    core: &Core,
    values: &Values,
    op: LatencyOp,
    (args, is_part): (&Args<'_>, bool),
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let monitor = &core.latency;
    match op {
        LatencyOp::Latest => latest(monitor, reply),
        LatencyOp::History => {
            let series = monitor.series(args.get(2)).unwrap_or_default();
            reply.array(series.samples().len());
            for sample in series.samples() {
                reply.array(2);
                reply.int(sample.time);
                reply.int(sample.millis as i64);
            }
        }
        LatencyOp::Graph => {
            let event = String::from_utf8_lossy(args.get(2));
            let series = monitor.series(args.get(2)).ok_or_else(|| {
                CommandError::owned(format!("ERR No samples available for event '{event}'"))
            })?;
            let text = latency::graph(&event, &series, unix_ms() / 1000);
            reply.verbatim("txt", text.as_bytes());
        }
        LatencyOp::Reset => reply.int(monitor.reset(args.rest(2)) as i64),
        LatencyOp::Doctor => {
            let settings = DoctorSettings {
                threshold: values.latency_monitor_threshold,
                slower_than: values.slowlog_log_slower_than,
            };
            reply.verbatim("txt", latency::doctor(&monitor.all(), settings).as_bytes());
        }
        LatencyOp::Histogram => histograms(&core.stats, (args, is_part), reply),
    }
    Ok(())
}

fn latest(monitor: &LatencyMonitor, reply: &mut Reply<'_>) {
    let events = monitor.all();
    reply.array(events.len());
    for (event, series) in events {
        let latest = series.latest();
        reply.array(4);
        reply.bulk(event.as_bytes());
        reply.int(latest.time);
        reply.int(latest.millis as i64);
        reply.int(series.max as i64);
    }
}

/// Replies to LATENCY HISTOGRAM. Commands that were never called are left out; a container stands for all its subcommands.
fn histograms(stats: &Stats, (args, is_part): (&Args<'_>, bool), reply: &mut Reply<'_>) {
    let table = table::table();
    let mut chosen: Vec<&Command> = Vec::new();
    if args.len() == 2 {
        chosen.extend((0..table.len()).map(|id| table.by_id(id)));
    }
    for command in args.rest(2).iter().filter_map(|name| table.lookup_full(name)) {
        chosen.push(command);
        chosen.extend(&command.subcommands);
    }
    let open = reply.open();
    let mut count = 0;
    for command in chosen {
        count += usize::from(histogram(&stats.latency_of(command.id, !is_part), command, reply));
    }
    reply.close_map(open, count);
}

fn histogram(latency: &Distribution, command: &Command, reply: &mut Reply<'_>) -> bool {
    if latency.total() == 0 {
        return false;
    }
    let rows = latency.cumulative();
    reply.bulk(command.full_name.as_bytes());
    reply.map(2);
    reply.int_field("calls", latency.total() as i64);
    reply.bulk(b"histogram_usec");
    reply.map(rows.len());
    for (micros, calls) in rows {
        reply.int(micros as i64);
        reply.int(calls as i64);
    }
    true
}
