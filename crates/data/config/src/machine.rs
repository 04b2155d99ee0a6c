//! Memory available to this process: that of the machine, or its cgroup limit.

use std::fs;
use std::path::Path;

/// Returns the memory available to this process in bytes; `None` if the system does not report it.
#[must_use]
pub fn memory() -> Option<u64> {
    static PHYSICAL: std::sync::LazyLock<Option<u64>> = std::sync::LazyLock::new(physical_memory);
    memory_below(Path::new("/")).or_else(|| *PHYSICAL)
}

/// Returns the machine's memory on systems without `/proc`, such as macOS.
fn physical_memory() -> Option<u64> {
    let output = std::process::Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output().ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}

/// Like `memory`, reading the system's files below `root`.
fn memory_below(root: &Path) -> Option<u64> {
    let number = |path: &str| fs::read_to_string(root.join(path)).ok()?.trim().parse::<u64>().ok();
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut limits = Vec::new();
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
        let (folder, file) = match controllers {
            "" => ("sys/fs/cgroup", "memory.max"),
            list if list.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        // Every group above may allow less. In a container the top one is its own.
        let mut group = group;
        loop {
            limits.extend(number(&format!("{folder}/{}/{file}", group.trim_matches('/'))));
            match group.rfind('/') {
                Some(end) if !group.trim_matches('/').is_empty() => group = &group[..end],
                _ => break,
            }
        }
    }
    let total = fs::read_to_string(root.join("proc/meminfo")).ok().and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
    });
    limits.into_iter().chain(total).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_limit_counts() {
        let root = std::env::temp_dir().join(format!("redoubt-machine-{}", std::process::id()));
        let write = |path: &str, text: &str| {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        assert_eq!(memory_below(&root), None);
        write("proc/meminfo", "MemTotal:        2048 kB\nMemFree: 1 kB\n");
        write("proc/self/cgroup", "0::/pod/one\n");
        write("sys/fs/cgroup/pod/one/memory.max", "max\n");
        assert_eq!(memory_below(&root), Some(2048 * 1024));
        write("sys/fs/cgroup/pod/memory.max", "1000000\n");
        assert_eq!(memory_below(&root), Some(1_000_000));
        write("proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/docker/abc\n");
        write("sys/fs/cgroup/memory/memory.limit_in_bytes", "500000\n");
        assert_eq!(memory_below(&root), Some(500_000));
        fs::remove_dir_all(root).unwrap();
    }
}
