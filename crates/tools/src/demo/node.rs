//! A node of the demo: a process of its own.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Name, port, folder and settings with which a node is started.
#[derive(Debug)]
pub(super) struct DemoNodeConfig {
    pub(super) name: String,
    pub(super) port: u16,
    pub(super) folder: PathBuf,
    pub(super) settings: Vec<String>,
}

/// One node of the demo, running as a process of its own. Dropping it ends the process.
#[derive(Debug)]
pub(super) struct DemoNode {
    plan: DemoNodeConfig,
    process: Child,
    /// True once the process has answered.
    has_answered: bool,
    down_since: Option<Instant>,
}

impl DemoNode {
    pub(super) fn start(plan: DemoNodeConfig) -> Result<DemoNode, String> {
        fs::create_dir_all(&plan.folder).map_err(|error| format!("{}: {error}", plan.folder.display()))?;
        let process = spawn(&plan)?;
        Ok(DemoNode { plan, process, has_answered: false, down_since: None })
    }

    pub(super) fn name(&self) -> &str {
        &self.plan.name
    }

    pub(super) fn port(&self) -> u16 {
        self.plan.port
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn answered(&mut self) {
        self.has_answered = true;
    }

    /// Checks whether the process has ended, and restarts it once it has been down for `rest`. Returns a line to print
    /// if either has just happened.
    ///
    /// # Errors
    /// Returns why the node cannot start.
    pub(super) fn supervise(&mut self, rest: Duration) -> Result<Option<String>, String> {
        let Some(since) = self.down_since else {
            let ended = self.process.try_wait().map_err(|error| error.to_string())?;
            if ended.is_some_and(|status| !self.has_answered && status.code().is_some()) {
                return Err(format!("{} cannot start: {}", self.plan.name, self.last_words()));
            }
            return Ok(ended.map(|status| {
                self.down_since = Some(Instant::now());
                format!("{} ended ({status}); it comes back in {} s", self.plan.name, rest.as_secs())
            }));
        };
        if since.elapsed() < rest {
            return Ok(None);
        }
        self.process = spawn(&self.plan)?;
        (self.has_answered, self.down_since) = (false, None);
        Ok(Some(format!("{} is started again (pid {})", self.plan.name, self.pid())))
    }

    /// Returns the last lines that the process wrote, from its last error on.
    fn last_words(&self) -> String {
        let log = fs::read_to_string(self.plan.folder.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
        let first =
            lines.iter().rposition(|line| line.contains("FATAL")).unwrap_or(lines.len().saturating_sub(1));
        lines[first.min(lines.len())..].join("\n")
    }

    /// Kills the process without waiting for it. It hands nothing over, since all nodes end.
    pub(super) fn ask_to_end(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
    }
}

impl Drop for DemoNode {
    fn drop(&mut self) {
        self.ask_to_end();
        let _ = self.process.wait();
    }
}

fn spawn(plan: &DemoNodeConfig) -> Result<Child, String> {
    let named = |error: std::io::Error| format!("{} could not be started: {error}", plan.name);
    let program = std::env::current_exe().map_err(named)?;
    let log = File::options().create(true).append(true).open(plan.folder.join("log")).map_err(named)?;
    let errors = log.try_clone().map_err(named)?;
    Command::new(program)
        .args(&plan.settings)
        .arg("--dir")
        .arg(&plan.folder)
        .stdin(Stdio::null())
        .stdout(log)
        .stderr(errors)
        .spawn()
        .map_err(named)
}
