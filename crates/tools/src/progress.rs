//! Progress of long work.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// Prints progress to standard error: in place on a terminal, every ten seconds otherwise.
pub(crate) struct ProgressLine {
    told: Instant,
    is_terminal: bool,
}

impl ProgressLine {
    pub(crate) fn new() -> ProgressLine {
        ProgressLine { told: Instant::now(), is_terminal: std::io::stderr().is_terminal() }
    }

    pub(crate) fn tell(&mut self, text: impl FnOnce() -> String) {
        let every = if self.is_terminal { Duration::from_millis(200) } else { Duration::from_secs(10) };
        if self.told.elapsed() >= every {
            self.told = Instant::now();
            let end = if self.is_terminal { "\r" } else { "\n" };
            eprint!("{}{end}", text());
            let _ = std::io::stderr().flush();
        }
    }

    pub(crate) fn end(&self, text: &str) {
        eprintln!("{text}{}", if self.is_terminal { "          " } else { "" });
    }
}

pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_terminal {
            eprint!("\x1b[K");
        }
    }
}
