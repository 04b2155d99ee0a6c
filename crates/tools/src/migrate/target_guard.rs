//! A copy that does not end leaves its target fenced. So clients cannot write to a part of the data, and the next run may replace that part.
//!
//! A killed program sets no fence. A second process does it, when its standard input ends without the word that releases it.

use super::fence::{MIN_REPLICAS, fence};
use crate::connection::{RETRY, RemoteServer};
use redoubt_config::Source;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The line after which the second process changes nothing. Each other line has a mark and an address.
const RELEASE: &str = "release";
/// Time for a target to restart or to fail over.
const PATIENCE: Duration = Duration::from_secs(10);

/// The second process, once there is a server to guard. Dropping this waits until the process has set the fences.
#[derive(Default)]
pub(super) struct TargetGuard(Option<Child>);

impl TargetGuard {
    /// Makes sure that the server gets the fence with this mark, unless `release` is called. Replaces an earlier mark.
    pub(super) fn watch(&mut self, server: &RemoteServer, mark: &str) -> Result<(), String> {
        self.tell(&format!("{mark} {}", server.address))
    }

    /// Leaves the servers as they are.
    pub(super) fn release(mut self) -> Result<(), String> {
        if self.0.is_some() { self.tell(RELEASE) } else { Ok(()) }
    }

    fn tell(&mut self, line: &str) -> Result<(), String> {
        let failed =
            |error| format!("the process that fences the target of an unfinished copy does not run: {error}");
        let process = self.0.take().map_or_else(start, Ok).map_err(failed)?;
        let input = self.0.insert(process).stdin.as_mut().expect("its input is a pipe");
        input.write_all(format!("{line}\n").as_bytes()).map_err(failed)
    }
}

impl Drop for TargetGuard {
    fn drop(&mut self) {
        // `wait` closes the input first.
        if self.0.as_mut().is_some_and(|process| !process.wait().is_ok_and(|status| status.success())) {
            println!(
                "WARNING: both servers may take writes, because the process that fences the target has failed."
            );
        }
    }
}

/// Starts this program with the same options. It has a process group of its own, which Ctrl-C does not reach.
fn start() -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(&redoubt_os::process::arguments()[1..])
        .arg("--guard-target")
        .stdin(Stdio::piped())
        .process_group(0)
        .spawn()
}

/// Runs the second process.
pub(super) fn serve() {
    let mut marks = BTreeMap::new();
    for line in io::stdin().lines().map_while(Result::ok) {
        match line.split_once(' ') {
            Some((mark, address)) => drop(marks.insert(address.to_owned(), mark.to_owned())),
            None => marks.retain(|_, _| line != RELEASE),
        }
    }
    let end = Instant::now() + PATIENCE;
    for (address, mark) in marks {
        let (Ok(address), Ok(mark)) = (address.parse::<Source>(), mark.parse()) else { continue };
        let (mut server, shown) = (RemoteServer::new(&address), address.shown());
        let report = loop {
            match fence(&mut server, mark).map_err(String::from).and_then(|()| server.keep_settings()) {
                Ok(_) => {
                    break format!(
                        "{shown} refuses writes until a copy has ended, or {MIN_REPLICAS} is set back there."
                    );
                }
                Err(_) if Instant::now() < end => std::thread::sleep(RETRY),
                Err(why) => {
                    break format!(
                        "WARNING: both servers may take writes, because {shown} cannot be fenced: {why}"
                    );
                }
            }
        };
        // The reader may have ended with the first process.
        let _ = writeln!(io::stdout(), "{report}");
    }
}
