//! Arguments of `cargo xtask bench`.

use anyhow::{Context, Result, bail};
use std::path::PathBuf;

/// The usage text that `cargo xtask help` prints.
pub(crate) const USAGE: &str = "\
  bench                         speed and memory beside the peers; a Markdown table on stdout
      --only get,set            these tests of redis-benchmark's default run, or of streams, geo, fields and push;
                                with --search: flat, hnsw, text; with --cache: hits, resident, waits
      --pipeline 1,16,64        requests in flight per connection
      --sizes 16,512,16384      value sizes of set and get, bytes
      --repeats 5               interleaved repeats
      --peers redis7,valkey9    against these (default: redis7, redis8, valkey9, where present); a path is another build
      --floor                   with a server that does nothing beside them: the kernel's share
      --keys 1000000            keys to begin with, and elements of the memory shapes
      --scale 1.0               factor on the number of requests
      --server PATH             this program as ours, instead of building one
      --speed-only, --memory-only, --latency-only, --stall-only, --push-only, --blocked-only,
      --persistence-only, --forward-only, --replication-only, --resharding-only, --workers-only,
      --growth-only (or --growth), --cluster-only
      --cache                   a cache under pressure beside Redis 8.8 and Valkey, which is not part of the other runs
      --json                    JSON documents beside a Redis with modules, which is not part of the other runs
      --sketches                Bloom filters and their kin beside a Redis with modules, which is not part of the other runs
      --search                  search indexes beside a Redis 8, which is not part of the other runs
      --vectors                 vector sets beside a Redis 8, which is not part of the other runs
      --failover-only           what failover costs clients, which is not part of the other runs
      --rounds 20               faults of a kind in it
";

/// Command-line options of `cargo xtask bench`.
#[derive(Clone, Debug)]
pub(super) struct BenchOptions {
    pub(super) only: Option<Vec<String>>,
    pub(super) pipelines: Vec<u64>,
    pub(super) sizes: Vec<u64>,
    pub(super) repeats: usize,
    pub(super) peers: Option<Vec<String>>,
    /// Beside a server that does nothing.
    pub(super) floor: bool,
    pub(super) keys: u64,
    pub(super) scale: f64,
    pub(super) server: Option<PathBuf>,
    pub(super) speed: bool,
    pub(super) memory: bool,
    /// Hits, resident memory and waits of a cache.
    pub(super) cache: bool,
    /// Time at ten times the number of things.
    pub(super) growth: bool,
    /// Streams, geo, field expiry and publishing.
    pub(super) push: bool,
    /// Blocked clients.
    pub(super) blocked: bool,
    /// True to measure saving under write load.
    pub(super) persistence: bool,
    /// True to measure replication.
    pub(super) replication: bool,
    /// True to measure the latency of clients that share a worker.
    pub(super) latency: bool,
    /// True to measure the effect of a slow command on other clients.
    pub(super) stall: bool,
    /// True to measure forwarding to the primary, compared with HAProxy.
    pub(super) forward: bool,
    /// True to measure the effect of slot migration on clients.
    pub(super) resharding: bool,
    /// CPU time of idle nodes, and of a SET in a cluster.
    pub(super) cluster: bool,
    /// True to measure the overhead of more workers.
    pub(super) workers: bool,
    /// JSON documents.
    pub(super) json: bool,
    /// Bloom and cuckoo filters, count-min, top-k, t-digest.
    pub(super) sketches: bool,
    /// Vector sets.
    pub(super) vectors: bool,
    pub(super) search: bool,
    /// True to measure failover.
    pub(super) failover: bool,
    /// Number of faults of each kind.
    pub(super) rounds: usize,
}

impl BenchOptions {
    /// Reads the arguments.
    pub(super) fn parse(arguments: &[String]) -> Result<BenchOptions> {
        let mut options = BenchOptions {
            only: None,
            pipelines: vec![1, 16, 64],
            sizes: vec![16, 512, 16384],
            repeats: 5,
            peers: None,
            floor: false,
            keys: 1_000_000,
            scale: 1.0,
            server: None,
            speed: true,
            memory: true,
            cache: false,
            growth: true,
            push: true,
            blocked: true,
            persistence: true,
            replication: true,
            latency: true,
            stall: true,
            forward: true,
            resharding: true,
            cluster: true,
            workers: true,
            json: false,
            sketches: false,
            vectors: false,
            search: false,
            failover: false,
            rounds: 20,
        };
        let mut rest = arguments.iter();
        while let Some(name) = rest.next() {
            match name.as_str() {
                "--floor" => options.floor = true,
                "--growth" => options.choose("--growth-only"),
                "--speed-only" | "--memory-only" | "--latency-only" | "--stall-only" | "--push-only"
                | "--blocked-only" | "--persistence-only" | "--forward-only" | "--replication-only"
                | "--resharding-only" | "--workers-only" | "--failover-only" | "--cache"
                | "--growth-only" | "--cluster-only" | "--json" | "--sketches" | "--vectors" | "--search" => {
                    options.choose(name)
                }
                name => {
                    let value = rest.next().with_context(|| format!("{name} needs a value\n{USAGE}"))?;
                    options.set(name, value).with_context(|| format!("{name} {value}"))?;
                }
            }
        }
        Ok(options)
    }

    fn choose(&mut self, name: &str) {
        self.speed = name == "--speed-only";
        self.memory = name == "--memory-only";
        self.cache = name == "--cache";
        self.growth = name == "--growth-only";
        self.latency = name == "--latency-only";
        self.stall = name == "--stall-only";
        self.failover = name == "--failover-only";
        self.json = name == "--json";
        self.sketches = name == "--sketches";
        self.search = name == "--search";
        self.vectors = name == "--vectors";
        self.push = name == "--push-only";
        self.blocked = name == "--blocked-only";
        self.persistence = name == "--persistence-only";
        self.forward = name == "--forward-only";
        self.replication = name == "--replication-only";
        self.resharding = name == "--resharding-only";
        self.cluster = name == "--cluster-only";
        self.workers = name == "--workers-only";
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let words = || value.split(',').map(str::to_lowercase).collect::<Vec<_>>();
        let numbers = || value.split(',').map(|word| Ok(word.parse::<u64>()?)).collect::<Result<Vec<_>>>();
        match name {
            "--only" => self.only = Some(words()),
            "--pipeline" => self.pipelines = numbers()?,
            "--sizes" => self.sizes = numbers()?,
            "--repeats" => self.repeats = value.parse::<usize>()?.max(1),
            "--peers" => self.peers = Some(value.split(',').map(str::to_string).collect()),
            "--keys" => self.keys = value.parse::<u64>()?.max(1000),
            "--rounds" => self.rounds = value.parse::<usize>()?.max(1),
            "--scale" => self.scale = value.parse()?,
            // Servers run in a folder of their own.
            "--server" => self.server = Some(std::fs::canonicalize(value)?),
            _ => bail!("no such option\n{USAGE}"),
        }
        Ok(())
    }
}
