//! Arguments of `cargo xtask bench`.

use clap::{Arg, ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use std::num::NonZero;
use std::path::PathBuf;

/// Measures Redoubt beside Redis and Valkey, and prints Markdown tables.
#[derive(Clone, Debug, Parser)]
#[command(bin_name = "cargo xtask bench", args_override_self = true)]
pub(super) struct BenchOptions {
    /// Only these rows, by their names in the table, such as get,set. With --search: flat, hnsw, text. With --vectors: q8-128, bin-768
    /// and so on. With --cache: hits, resident, waits. With --deployment: set, get, set-pipelined, set-alone, set-4k, publish, limiter,
    /// job, bullmq, get-100k, set-100k. With --loading: strings, hashes and so on. With --manual: the names of its tables
    #[arg(long, value_delimiter = ',')]
    pub(super) only: Option<Vec<String>>,
    /// Requests in flight on each connection
    #[arg(long = "pipeline", value_delimiter = ',', default_value = "1,16,64")]
    pub(super) pipelines: Vec<u64>,
    /// Sizes of the values of SET and GET, in bytes
    #[arg(long, value_delimiter = ',', default_value = "16,512,16384")]
    pub(super) sizes: Vec<u64>,
    /// Interleaved repeats of each measurement
    #[arg(long, default_value = "5", value_parser = positive)]
    pub(super) repeats: usize,
    /// The servers to compare with [default: redis7,redis8,valkey9]. A path names another build of Redoubt
    #[arg(long, value_delimiter = ',')]
    pub(super) peers: Option<Vec<String>>,
    /// Adds a server that does nothing, which shows the kernel's share
    #[arg(long)]
    pub(super) floor: bool,
    /// Keys to begin with, and elements of the big collections
    #[arg(long, default_value = "1000000", value_parser = |text: &str| text.parse().map(|keys: u64| keys.max(1000)))]
    pub(super) keys: u64,
    /// Factor on the length of each measurement
    #[arg(long, default_value = "1.0")]
    pub(super) scale: f64,
    /// Measures this program instead of building one with the profile `dist`, which lacks the PGO of `cargo xtask dist`
    // Absolute, because servers run in folders of their own.
    #[arg(long, value_parser = |path: &str| std::fs::canonicalize(path))]
    pub(super) server: Option<PathBuf>,
    /// Faults of each kind, for --failover-only
    #[arg(long, default_value = "20", value_parser = positive)]
    pub(super) rounds: usize,
    /// With --deployment: only the columns without persistence
    #[arg(long = "without-persistence")]
    pub(super) without_persistence: bool,
    /// Kills the primary of three nodes under writes, and draws the writes over time into this SVG file
    #[arg(long = "failover-chart", value_name = "FILE")]
    pub(super) chart: Option<PathBuf>,
    #[arg(skip)]
    pub(super) parts: Vec<BenchPart>,
    #[command(subcommand)]
    pub(super) helper: Option<HelperProcess>,
}

/// A process that the benchmarks start from this same program.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum HelperProcess {
    /// The server of --floor
    #[command(hide = true)]
    Floor {
        #[arg(long)]
        port: u16,
        #[arg(long, default_value = "1", value_parser = positive)]
        io_threads: usize,
    },
}

/// A benchmark. Each but the chart has a flag of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum BenchPart {
    /// Throughput and CPU time of redis-benchmark's tests, and of scripts
    #[value(name = "speed-only")]
    Speed,
    /// The cost of more workers than needed
    #[value(name = "workers-only")]
    Workers,
    /// Bytes per key, element and connection
    #[value(name = "memory-only")]
    Memory,
    /// The time of calls at ten times the size
    #[value(name = "growth-only", alias = "growth")]
    Growth,
    /// The wait of other clients during a slow command
    #[value(name = "stall-only")]
    Stall,
    /// Snapshots, loading and the append-only file
    #[value(name = "persistence-only")]
    Persistence,
    /// Forwarding to the primary, beside HAProxy
    #[value(name = "forward-only")]
    Forward,
    /// Idle nodes, and SET in a cluster
    #[value(name = "cluster-only")]
    Cluster,
    /// Moving slots
    #[value(name = "resharding-only")]
    Resharding,
    /// The cost of a replica, and full and partial syncs
    #[value(name = "replication-only")]
    Replication,
    /// The latency of clients that share a worker
    #[value(name = "latency-only")]
    Latency,
    /// Streams, geo, field expiry and PUBLISH
    #[value(name = "push-only")]
    Push,
    /// Blocked clients
    #[value(name = "blocked-only")]
    Blocked,
    /// The cost of requests on three nodes, beside Valkey with two replicas; takes about 6 minutes
    Deployment,
    /// Waits and memory while three nodes with 1 GB in large values rewrite their files, beside Valkey
    Rewrites,
    /// Memory and CPU time of idle servers, beside Valkey
    Idle,
    /// The memory of collections of many lengths and sizes, beside Valkey; takes about 3 minutes
    Shapes,
    /// The time to load a snapshot
    Loading,
    /// Chosen by --failover-chart.
    #[value(skip)]
    Chart,
    /// The pause and the errors that a failover causes
    #[value(name = "failover-only")]
    Failover,
    /// The time until a node that was stopped, frozen or killed is in sync again
    Rejoin,
    /// A cache under pressure, beside Redis 8.8 and Valkey
    Cache,
    /// JSON documents, beside Redis with its modules
    Json,
    /// Bloom filters and other sketches, beside Redis with its modules
    Sketches,
    /// Vector sets, beside Redis with its modules
    Vectors,
    /// Search indexes, beside Redis with its modules
    Search,
    /// Time series, beside Redis with its modules
    TimeSeries,
    /// The tables of docs/performance.md that name no other options, in about 9 minutes
    Manual,
}

impl BenchOptions {
    /// Reads the command line, or prints the help and exits.
    pub(super) fn read() -> BenchOptions {
        let flag = |part: &BenchPart| part.to_possible_value().expect("it is listed");
        let all = BenchPart::value_variants();
        let flags = all.iter().map(flag).map(|flag| {
            // Clap keeps names for the life of the program.
            let mut names = flag.get_name_and_aliases().map(|name| &*name.to_owned().leak());
            let name = names.next().expect("a variant has a name");
            Arg::new(name)
                .long(name)
                .visible_aliases(names)
                .help(flag.get_help().cloned().unwrap_or_default())
                .action(ArgAction::SetTrue)
        });
        let heading = "Benchmarks (without any, all up to --blocked-only run)";
        let matches = BenchOptions::command().next_help_heading(heading).args(flags).get_matches();
        let mut options = BenchOptions::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        options.parts = all.iter().copied().filter(|part| matches.get_flag(flag(part).get_name())).collect();
        options.parts.extend(options.chart.as_ref().map(|_| BenchPart::Chart));
        if options.parts.is_empty() {
            options.parts = all.iter().copied().filter(|part| *part <= BenchPart::Blocked).collect();
        }
        options
    }

    /// True unless `--only` leaves this test out.
    pub(super) fn wants(&self, test: &str) -> bool {
        self.only.as_ref().is_none_or(|only| only.iter().any(|name| name.eq_ignore_ascii_case(test)))
    }
}

fn positive(text: &str) -> Result<usize, std::num::ParseIntError> {
    text.parse().map(NonZero::get)
}
