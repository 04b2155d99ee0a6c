//! The configuration and the sizes that the manual prescribes.

use redoubt_tests::manual::blocks;

/// The size of a disk, as a multiple of the data. `docs/sizing.md` states it.
const DISK_FACTOR: u64 = 4;
/// The default of `auto-aof-rewrite-min-size`. The append-only file reaches it however small the data are.
const SMALLEST_REWRITE: u64 = 64 << 20;

/// Returns the settings of `docs/production.md`.
pub fn production_settings() -> Vec<(String, String)> {
    let block = blocks("docs/production.md").into_iter().find(|block| block.language == "conf");
    let text = block.expect("the page has a configuration").text;
    let pairs = text.lines().map(|line| line.split_once(' ').expect("a setting has a value"));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Returns the value of one of these settings.
pub fn production_setting(name: &str) -> String {
    let found = production_settings().into_iter().find(|(own, _)| own == name);
    found.unwrap_or_else(|| panic!("docs/production.md sets no {name}")).1
}

/// Returns the `maxmemory` of a node on a machine with so many bytes.
pub fn maxmemory(machine_bytes: u64) -> u64 {
    let percent = production_setting("maxmemory").strip_suffix('%').and_then(|text| text.parse::<u64>().ok());
    machine_bytes / 100 * percent.expect("maxmemory is a share of the machine")
}

/// Returns the ceiling of sizing.md for a machine with so much memory.
pub fn ceiling(machine_bytes: u64) -> u64 {
    maxmemory(machine_bytes).midpoint(machine_bytes).max(machine_bytes / 8 * 7)
}

/// Returns the size of the disk for so many bytes of data.
pub fn disk_bytes(data_bytes: u64) -> u64 {
    DISK_FACTOR * data_bytes.max(SMALLEST_REWRITE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_have_the_size_that_the_manual_prescribes() {
        let factor = ["three", "four", "five", "six", "seven", "eight"][DISK_FACTOR as usize - 3];
        for (page, words) in [
            ("docs/sizing.md", format!("{factor} times with the append-only file")),
            ("docs/production.md", format!("{factor} times the size of the data")),
        ] {
            let text = std::fs::read_to_string(redoubt_tests::manual::root().join(page)).unwrap();
            assert!(text.contains(&words), "{page} does not say '{words}'");
        }
    }
}
