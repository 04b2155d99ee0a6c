//! Polling for a condition, and reading the text of INFO, which most conditions are about.

use std::time::{Duration, Instant};

/// The default timeout of all waits.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Waits for a condition.
#[track_caller]
pub fn until(what: &str, mut done: impl FnMut() -> bool) {
    until_some(what, || done().then_some(()));
}

/// Waits until `find` returns a value, and returns that.
#[track_caller]
pub fn until_some<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    let mut pause = Duration::from_millis(1);
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::sleep(pause);
        // Long waits ask less often, and leave the processors to the servers.
        pause = (pause + Duration::from_micros(500)).min(Duration::from_millis(20));
    }
}

/// The value of a field in a text that INFO has answered.
pub fn field_in<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}
