//! Threads that sample the memory, the disk, the log, the snapshots and the waits for a processor of each node.

use super::observations::{NODES, NodeUsage, SnapshotSample, now};
use crate::facts::InfoHa;
use anyhow::Result;
use redoubt_tests::TestClient;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// The time between two samples. The kernel keeps the peak of memory, so only the last moments of a process can be missed.
const INTERVAL: Duration = Duration::from_millis(25);

/// The time between two looks at all threads of a node.
const THREADS_INTERVAL: Duration = Duration::from_millis(200);
/// The time between two requests for a node's INFO.
const INFO_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for its reply.
const INFO_TIMEOUT: Duration = Duration::from_secs(5);

/// The gauges of one node.
#[derive(Debug)]
pub struct Gauge {
    process: Option<u32>,
    disk: PathBuf,
    /// The free space of the empty disk.
    disk_bytes: u64,
    log: BufReader<File>,
    unfinished_line: Vec<u8>,
    /// The time of the last look at the threads, and the time for which each had then waited for a processor in all.
    thread_waits: (Duration, BTreeMap<PathBuf, Duration>),
    usage: NodeUsage,
}

impl Gauge {
    /// Prepares to watch an empty disk and a log, which it creates.
    ///
    /// # Errors
    /// When the log cannot be created.
    pub fn new(disk: &Path, log: &Path) -> std::io::Result<Gauge> {
        let log = BufReader::new(File::create_new(log)?);
        let (disk_bytes, disk) = (free_bytes(disk), disk.to_owned());
        Ok(Gauge {
            process: None,
            disk,
            disk_bytes,
            log,
            unfinished_line: Vec::new(),
            thread_waits: Default::default(),
            usage: NodeUsage::default(),
        })
    }

    fn sample(&mut self) {
        let usage = &mut self.usage;
        usage.peak_bytes = usage.peak_bytes.max(self.process.and_then(peak_bytes).unwrap_or(0));
        usage.disk_bytes = self.disk_bytes;
        usage.disk_peak_bytes =
            usage.disk_peak_bytes.max(self.disk_bytes.saturating_sub(free_bytes(&self.disk)));
        let line = &mut self.unfinished_line;
        while self.log.read_until(b'\n', line).is_ok() && line.ends_with(b"\n") {
            usage.log.push((now(), String::from_utf8_lossy(line).trim_end().to_owned()));
            line.clear();
        }
        if now() > self.thread_waits.0 + THREADS_INTERVAL {
            let present = (now(), self.process.map(thread_waits).unwrap_or_default());
            let (_, before) = std::mem::replace(&mut self.thread_waits, present);
            let since = |(thread, wait): (&PathBuf, &Duration)| {
                wait.saturating_sub(before.get(thread).copied().unwrap_or_default())
            };
            usage
                .processor_waits
                .extend(self.thread_waits.1.iter().map(since).max().map(|wait| (now(), wait)));
        }
    }
}

/// The gauges of all nodes. Their threads end when they are dropped.
#[derive(Debug)]
pub struct Gauges(Arc<Mutex<Vec<Gauge>>>);

impl Gauges {
    /// Begins to sample.
    pub fn start(gauges: Vec<Gauge>) -> Gauges {
        let gauges = Gauges(Arc::new(Mutex::new(gauges)));
        let shared = Arc::downgrade(&gauges.0);
        std::thread::spawn(move || {
            while Weak::upgrade(&shared).map(|all| drop(Gauges(all).sample())).is_some() {
                std::thread::sleep(INTERVAL);
            }
        });
        gauges
    }

    /// Begins to ask a node whether it writes a snapshot. That takes a thread for each node, because a sick one may not answer.
    pub fn watch_snapshots(&self, node: usize, log_in: impl Fn() -> Result<TestClient> + Send + 'static) {
        let (shared, mut link) = (Arc::downgrade(&self.0), None);
        std::thread::spawn(move || {
            loop {
                let sample = ask_for_snapshot(&mut link, &log_in).unwrap_or_default();
                let Some(all) = Weak::upgrade(&shared) else { return };
                all.lock().expect("sampling does not panic")[node].usage.snapshots.extend(sample);
                drop(all);
                std::thread::sleep(INFO_INTERVAL);
            }
        });
    }

    /// Takes a last sample of a node's process, and watches this one from now on.
    pub fn watch(&self, node: usize, process: Option<u32>) {
        self.sample()[node].process = process;
    }

    /// Takes no samples during this work.
    pub fn suspended<T>(&self, work: impl FnOnce() -> T) -> T {
        let _gauges = self.sample();
        work()
    }

    /// Returns the usage since the last call.
    pub fn take(&self) -> [NodeUsage; NODES] {
        let mut gauges = self.sample();
        for process in gauges.iter().filter_map(|gauge| gauge.process) {
            // Resets VmHWM. A process that has ended has none.
            let _ = fs::write(format!("/proc/{process}/clear_refs"), "5");
        }
        std::array::from_fn(|node| std::mem::take(&mut gauges[node].usage))
    }

    fn sample(&self) -> MutexGuard<'_, Vec<Gauge>> {
        let mut gauges = self.0.lock().expect("sampling does not panic");
        gauges.iter_mut().for_each(Gauge::sample);
        gauges
    }
}

/// Returns a sample if the node writes a snapshot. Connects if there is no `link`, and leaves none after an error.
fn ask_for_snapshot(
    link: &mut Option<TestClient>,
    log_in: impl Fn() -> Result<TestClient>,
) -> Result<Option<SnapshotSample>> {
    let mut client = link.take().map_or_else(log_in, Ok)?;
    let asked = now();
    let info = InfoHa::read(&client.call_within(&["INFO", "memory", "persistence"], INFO_TIMEOUT)?)?;
    *link = Some(client);
    // The first field covers all snapshots but rewrites.
    let is_running =
        ["rdb_bgsave_in_progress", "aof_rewrite_in_progress"].iter().any(|name| info.get(name) == "1");
    Ok(is_running.then(|| SnapshotSample { time: asked..now(), used_bytes: info.number("used_memory") }))
}

/// Returns the free space of the file system that has this path, or 0 if that is gone.
pub fn free_bytes(path: &Path) -> u64 {
    rustix::fs::statvfs(path).map_or(0, |disk| disk.f_bavail * disk.f_frsize)
}

/// Returns the time for which each thread of a process has been ready to run, and has had no processor.
fn thread_waits(process: u32) -> BTreeMap<PathBuf, Duration> {
    let wait = |thread: PathBuf| {
        let nanoseconds =
            fs::read_to_string(thread.join("schedstat")).ok()?.split(' ').nth(1)?.parse().ok()?;
        Some((thread, Duration::from_nanos(nanoseconds)))
    };
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| wait(thread.path())).collect()
}

/// Returns the peak of a process's resident memory without the pages of files, which the kernel can drop.
fn peak_bytes(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kilobytes =
        |name| redoubt_tests::wait::field_in(&status, name)?.strip_suffix(" kB")?.parse::<u64>().ok();
    Some(kilobytes("VmHWM")?.saturating_sub(kilobytes("RssFile")?) << 10)
}
