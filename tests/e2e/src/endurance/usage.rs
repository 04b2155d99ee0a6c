//! Samples of the resources that each node uses, and the rule by which their use has levelled off.

use redoubt_tests::node::TestNode;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const MEGABYTE: f64 = (1 << 20) as f64;

/// A resource of a node.
struct Resource {
    name: &'static str,
    measure: fn(&TestNode) -> Option<f64>,
    /// The factor and then the amount by which its use may differ without a trend.
    noise: (f64, f64),
}

const RESOURCES: [Resource; 6] = [
    Resource {
        name: "resident MB",
        measure: |node| Some(status(node, "VmRSS:")? / 1024.0),
        noise: (1.03, 8.0),
    },
    // Under `maxmemory` a leak evicts keys, and the process keeps its size.
    Resource { name: "bytes per key", measure: bytes_per_key, noise: (1.03, 0.0) },
    // The files grow by half between two rewrites.
    Resource {
        name: "MB of files",
        measure: |node| Some(file_sizes(&node.dir).iter().sum::<u64>() as f64 / MEGABYTE),
        noise: (1.25, 8.0),
    },
    Resource { name: "files", measure: |node| Some(file_sizes(&node.dir).len() as f64), noise: (1.0, 2.0) },
    Resource {
        name: "descriptors",
        measure: |node| Some(fs::read_dir(format!("/proc/{}/fd", node.pid())).ok()?.count() as f64),
        // A primary has more links than a replica.
        noise: (1.0, 8.0),
    },
    Resource { name: "threads", measure: |node| status(node, "Threads:"), noise: (1.0, 3.0) },
];

fn status(node: &TestNode, field: &str) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).ok()?;
    status.split_once(field)?.1.split_whitespace().next()?.parse().ok()
}

fn bytes_per_key(node: &TestNode) -> Option<f64> {
    let number = |text: &str| text.parse::<f64>().ok();
    let keys = number(node.field("keyspace", "db0").strip_prefix("keys=")?.split(',').next()?)?;
    let memory = |name| number(&node.field("memory", name));
    Some((memory("used_memory")? - memory("mem_not_counted_for_evict")?) / keys)
}

fn file_sizes(folder: &Path) -> Vec<u64> {
    let sizes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_file() => vec![file.len()],
        _ => file_sizes(&entry.path()),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().flat_map(sizes).collect()
}

/// The samples of a run, by the index of their resource and by node.
#[derive(Default)]
pub(super) struct UsageHistory(BTreeMap<(usize, usize), Vec<f64>>);

impl UsageHistory {
    pub(super) fn sample(&mut self, nodes: &[TestNode]) {
        for (index, resource) in RESOURCES.iter().enumerate() {
            for (number, node) in nodes.iter().enumerate() {
                self.0.entry((index, number)).or_default().extend((resource.measure)(node));
            }
        }
    }

    /// Returns one line of samples for each resource and node.
    pub(super) fn lines(&self) -> String {
        let line = |((index, node), samples): (&(usize, usize), &Vec<f64>)| {
            format!("node {node}, {}: {samples:.0?}\n", RESOURCES[*index].name)
        };
        self.0.iter().map(line).collect()
    }

    /// Returns a table of the levels in each third of the run, and the resources that are higher in the last than in the second.
    pub(super) fn judge(&self) -> (String, Vec<String>) {
        let (mut table, mut growing) =
            ("lower quartile in each third of the run; highest".to_owned(), Vec::new());
        for ((index, node), samples) in &self.0 {
            let Resource { name, noise: (factor, amount), .. } = RESOURCES[*index];
            let [first, second, last] = [0, 1, 2].map(|third| level(samples, third));
            let highest = samples.iter().copied().fold(0.0, f64::max);
            table += &format!("\nnode {node}, {name:<14}{first:>8.0}{second:>8.0}{last:>8.0};{highest:>8.0}");
            // A resource without samples has not been shown to level off.
            if last.partial_cmp(&(second * factor + amount)).is_none_or(|order| order.is_gt()) {
                growing.push(format!("{name} of node {node}"));
            }
        }
        (table, growing)
    }
}

/// Returns the lower quartile of a third of the samples, which leaves out the peaks of saves and syncs. NaN if there are none.
fn level(samples: &[f64], third: usize) -> f64 {
    let mut part = samples[samples.len() * third / 3..samples.len() * (third + 1) / 3].to_vec();
    part.sort_by(f64::total_cmp);
    part.get(part.len() / 4).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grows(resource: &str, count: u32, sample: impl Fn(f64) -> f64) -> bool {
        let index = RESOURCES.iter().position(|known| known.name == resource).unwrap();
        let samples = (0..count).map(|at| sample(f64::from(at) / f64::from(count))).collect();
        !UsageHistory([((index, 0), samples)].into()).judge().1.is_empty()
    }

    #[test]
    fn a_trend_fails_and_a_warm_up_or_a_cycle_passes() {
        assert!(grows("resident MB", 900, |time| 1200.0 + 200.0 * time));
        assert!(grows("descriptors", 900, |time| 30.0 + 40.0 * time));
        assert!(grows("MB of files", 900, |time| 2000.0 + 4000.0 * time));
        assert!(grows("threads", 0, |_| 0.0));
        assert!(!grows("resident MB", 900, |time| 1200.0 + 600.0 * time.min(0.3)));
        assert!(!grows("MB of files", 900, |time| 2000.0 + 1000.0 * (3.7 * time).fract()));
    }
}
