//! The thread that writes the log, and the filter that limits repeated lines on their way to it.

use super::queue::LineQueue;
use super::repeats::RepeatedLines;
use redoubt_locks::Mutex;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The longest time for which the end of the process waits for its last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static QUEUE: LazyLock<LineQueue> = LazyLock::new(LineQueue::default);
static REPEATS: LazyLock<Mutex<RepeatedLines>> = LazyLock::new(Mutex::default);

/// Waits up to a second until all lines are written. Call it before the process ends. Returns false if the log is stuck.
pub fn flush() -> bool {
    QUEUE.flush(FLUSH_TIMEOUT)
}

/// Returns the number of lines that were lost because the log did not take them.
#[must_use]
pub fn dropped_lines() -> u64 {
    QUEUE.dropped()
}

pub(super) fn queue() -> &'static LineQueue {
    &QUEUE
}

/// The destination of the lines.
pub(super) enum LogTarget {
    StandardOutput,
    /// A path, and the file that it named when it could last be opened.
    File(PathBuf, File),
}

impl LogTarget {
    pub(super) fn new(path: Option<PathBuf>) -> io::Result<LogTarget> {
        let Some(path) = path else { return Ok(LogTarget::StandardOutput) };
        let file = open(&path)?;
        Ok(LogTarget::File(path, file))
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

impl Write for LogTarget {
    /// Opens the file for every line, as Redis does, so that a rotated log is followed at once. A process without descriptors goes on with
    /// the file that it has.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            LogTarget::StandardOutput => io::stdout().write(bytes),
            LogTarget::File(path, file) => {
                open(path).into_iter().for_each(|opened| *file = opened);
                file.write(bytes)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the thread, which runs until the process ends.
pub(super) fn start(mut target: LogTarget) -> io::Result<()> {
    let write_lines = move || {
        let mut reported = 0;
        loop {
            let (repeated, window_left) = REPEATS.lock().take_report(Instant::now());
            for (text, count) in repeated {
                tracing::warn!("This line was repeated {count} more times: {text}");
            }
            if QUEUE.write_next(&mut target, window_left) && QUEUE.dropped() > reported {
                let count = QUEUE.dropped() - std::mem::replace(&mut reported, QUEUE.dropped());
                tracing::warn!("{count} lines were dropped, because the log did not take them");
            }
        }
    };
    redoubt_threads::spawn("log", write_lines).map(drop)
}

/// Leaves out notices and warnings that have been logged too often lately.
pub(super) struct RepeatFilter;

impl<S: Subscriber> Layer<S> for RepeatFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let level = *event.metadata().level();
        if level > Level::INFO {
            return true;
        }
        let mut text = String::new();
        event.record(&mut |_: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            let _ = write!(text, "{}{value:?}", if text.is_empty() { "" } else { " " });
        });
        REPEATS.lock().admit(Instant::now(), text, level < Level::INFO)
    }
}
