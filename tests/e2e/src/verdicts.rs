//! Compares the verdict of `status` with what clients see, whenever a state has lasted a few seconds.

use anyhow::{Result, bail};
use redoubt_tests::TestClient;
use redoubt_tests::process::printed;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Time for which a state must last before it is judged, and for which a verdict must then contradict it.
const LASTING: Duration = Duration::from_secs(2);
/// Least number of wrong verdicts in a row. Beside a frozen node one look takes seconds, so two may meet two different failovers.
const WRONG_VERDICTS_MIN: usize = 4;
/// Time for a connection, and for a write.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two looks.
const LOOK: Duration = Duration::from_millis(300);
/// A key in each third of the slots. None exists, so SET XX is admitted as a write and changes nothing.
const KEYS: [&str; 3] = ["{a}:verdict", "{b}:verdict", "{c}:verdict"];

/// Verdicts that were compared while writes ran, and while they failed.
static COMPARED: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];
static HAS_CHANGED: AtomicBool = AtomicBool::new(false);
static ALARM: OnceLock<String> = OnceLock::new();

/// The fate of a write, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WriteFate {
    /// A node runs it.
    Runs,
    /// No node runs it, and one does not answer. The tool may be just as far from that node.
    Unanswered,
    /// Every node answers with an error.
    Refused,
}

fn try_write(key: &str, node: &SocketAddr) -> WriteFate {
    let reply = TestClient::connect_within(*node, TIMEOUT)
        .and_then(|mut client| client.call_within(&["SET", key, "", "XX"], TIMEOUT));
    reply.map_or(
        WriteFate::Unanswered,
        |reply| if reply.is_error() { WriteFate::Refused } else { WriteFate::Runs },
    )
}

/// Returns the fate of the key that fares worst.
fn try_writes(nodes: &[SocketAddr]) -> WriteFate {
    let of_key = |key: &str| {
        let mut best = WriteFate::Refused;
        for node in nodes {
            best = best.min(try_write(key, node));
            if best == WriteFate::Runs {
                break;
            }
        }
        best
    };
    KEYS.map(of_key).into_iter().max().unwrap_or(WriteFate::Runs)
}

/// True if `status` at this node may exit with this code and text while writes have this fate.
fn fits(fate: WriteFate, node: &SocketAddr, code: Option<i32>, text: &str) -> bool {
    match fate {
        WriteFate::Runs => {
            // A former primary that is cut off does refuse the writes of its own clients, whichever node reports that.
            let is_cut_off =
                |node: &SocketAddr| KEYS.iter().all(|key| try_write(key, node) != WriteFate::Runs);
            let is_true = |(before, _): (&str, &str)| {
                let named = before.rsplit(' ').next().and_then(|address| address.parse().ok());
                named.iter().chain([node]).any(is_cut_off)
            };
            let claim = |line| {
                [" refuses writes", " makes writes wait"]
                    .into_iter()
                    .find_map(|words| str::split_once(line, words))
            };
            // A mere warning is about a short wait, which a write survives.
            text.lines().filter(|line| !line.starts_with("[warning]")).filter_map(claim).all(is_true)
        }
        WriteFate::Unanswered => code != Some(0),
        // In some rounds the nodes have names that only they can resolve.
        WriteFate::Refused => code == Some(1) || (code == Some(2) && text.contains("could not be asked")),
    }
}

fn watch(program: &Path, nodes: &[SocketAddr], is_over: &AtomicBool) {
    let (mut state, mut wrong_at) = ((WriteFate::Unanswered, Instant::now()), Vec::new());
    let mut asked = nodes.iter().cycle().peekable();
    while let Some(node) = asked.peek().filter(|_| !is_over.load(Relaxed)) {
        std::thread::sleep(LOOK);
        let address = ["-h", &node.ip().to_string(), "-p", &node.port().to_string(), "-t", "1"];
        let verdict =
            (state.1.elapsed() > LASTING).then(|| Command::new(program).arg("status").args(address).output());
        let fate = try_writes(nodes);
        if HAS_CHANGED.swap(false, Relaxed) || fate != state.0 {
            (state, wrong_at) = ((fate, Instant::now()), Vec::new());
        } else if let Some(output) = verdict.map(|output| output.expect("the program can be run")) {
            let (code, text) = (output.status.code(), printed(&output));
            if fits(fate, node, code, &text) {
                COMPARED[usize::from(fate != WriteFate::Runs)].fetch_add(1, Relaxed);
                wrong_at.clear();
                asked.next();
                continue;
            }
            // A single verdict may have met a short change between two writes, so the same node is asked again.
            wrong_at.push(Instant::now());
            if wrong_at.len() >= WRONG_VERDICTS_MIN && wrong_at[0].elapsed() > LASTING {
                ALARM.get_or_init(|| {
                    format!(
                        "writes are {fate:?} for {:?}, and status at {node} exits with {code:?}:\n{text}",
                        state.1.elapsed()
                    )
                });
            }
        }
    }
}

/// Suspends the comparison of verdicts for `LASTING`, because the probing writes may miss a short fault.
pub(crate) fn note_change() {
    HAS_CHANGED.store(true, Relaxed);
}

/// A thread that compares verdicts until it is dropped.
#[derive(Debug)]
pub struct VerdictWatch(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl VerdictWatch {
    /// Begins to watch these nodes with this program's `status`.
    pub fn start(program: PathBuf, nodes: Vec<SocketAddr>) -> VerdictWatch {
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&is_over);
        VerdictWatch(is_over, Some(std::thread::spawn(move || watch(&program, &nodes, &ends))))
    }
}

impl Drop for VerdictWatch {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
        self.1.take().into_iter().for_each(|thread| drop(thread.join()));
    }
}

/// Returns the numbers of right verdicts so far: while writes ran, and while they failed.
///
/// # Errors
/// Returns the first verdict that has contradicted what clients saw.
pub fn compared() -> Result<[usize; 2]> {
    match ALARM.get() {
        Some(text) => bail!("{text}"),
        None => Ok([0, 1].map(|at| COMPARED[at].load(Relaxed))),
    }
}
