//! One server process, across restarts. Single servers and the nodes of all deployments are of this type.

use crate::client::TestClient;
use crate::poll::{PATIENCE, field_in};
use crate::ports::SENTINEL_PORT;
use crate::process::{ChildGuard, signal};
use crate::reply::TestReply;
use anyhow::{Context, Result, ensure};
use std::ffi::OsString;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A server's address, folder and settings, and its process while it runs. The process is killed on drop.
#[derive(Debug)]
pub struct TestNode {
    child: Option<ChildGuard>,
    is_suspended: AtomicBool,
    /// The address that it listens on.
    pub ip: Ipv4Addr,
    /// Its port for clients.
    pub port: u16,
    /// Its data folder.
    pub dir: PathBuf,
    /// The file with its stdout and stderr, across restarts.
    pub log_file: PathBuf,
    /// The program, after any that it runs in, such as `ip netns exec`.
    pub program: Vec<OsString>,
    /// Further variables of its environment.
    pub environment: Vec<(&'static str, PathBuf)>,
    /// True unless a benchmark wants the product's defaults instead of the settings that all tests get.
    pub has_test_settings: bool,
    arguments: Vec<String>,
}

impl TestNode {
    /// Prepares a server that saves no snapshots by itself, and creates its folder.
    ///
    /// # Panics
    /// When the folder cannot be made.
    pub fn new(program: &Path, (ip, port): (Ipv4Addr, u16), dir: PathBuf) -> TestNode {
        fs::create_dir_all(&dir).expect("a folder can be made");
        let (port_text, ip_text, dir_text) = (port.to_string(), ip.to_string(), dir.display().to_string());
        let arguments = ["--port", &port_text, "--bind", &ip_text, "--dir", &dir_text, "--save", ""];
        TestNode {
            child: None,
            is_suspended: AtomicBool::new(false),
            ip,
            port,
            log_file: dir.join("server.log"),
            dir,
            program: vec![program.into()],
            environment: Vec::new(),
            has_test_settings: true,
            arguments: arguments.map(str::to_owned).into(),
        }
    }

    /// Adds a setting for all later starts.
    pub fn set(&mut self, name: &str, value: &str) {
        self.arguments.extend([format!("--{name}"), value.to_owned()]);
    }

    /// Removes a setting with one value for all later starts, so that its default holds.
    pub fn unset(&mut self, name: &str) {
        while let Some(at) = self.arguments.iter().position(|word| word.strip_prefix("--") == Some(name)) {
            self.arguments.drain(at..at + 2);
        }
    }

    /// Adds settings for all later starts, each value split at blanks.
    pub fn set_all(&mut self, settings: &[(&str, &str)]) {
        for (name, value) in settings {
            self.arguments.push(format!("--{name}"));
            self.arguments.extend(value.split(' ').map(str::to_owned));
        }
    }

    /// Gives it a configuration file, which CONFIG REWRITE needs.
    pub fn keep_settings(&mut self) {
        let path = self.dir.join("redis.conf");
        fs::write(&path, "").expect("a file");
        self.arguments.insert(0, path.display().to_string());
    }

    /// Changes its address for all later starts.
    pub(crate) fn move_to(&mut self, ip: Ipv4Addr) {
        let old = std::mem::replace(&mut self.ip, ip).to_string();
        self.arguments.iter_mut().filter(|text| **text == old).for_each(|text| *text = ip.to_string());
    }

    /// Starts the process, for the first time or again. Does not wait for it to listen.
    ///
    /// # Panics
    /// When the program cannot be run.
    pub fn start(&mut self) {
        let mut command = Command::new(&self.program[0]);
        command.args(&self.program[1..]);
        self.spawn(command);
    }

    /// Starts another program this once, such as the released server.
    ///
    /// # Panics
    /// When the program cannot be run.
    pub fn start_program(&mut self, program: &Path) {
        self.spawn(Command::new(program));
    }

    fn spawn(&mut self, mut command: Command) {
        assert!(self.has_ended(), "{} is running already", self.address());
        let log = File::options().create(true).append(true).open(&self.log_file).expect("a log");
        command.args(&self.arguments).envs(self.environment.iter().cloned()).stdin(Stdio::null());
        if self.has_test_settings {
            self.add_test_settings(&mut command);
        }
        command.stdout(log.try_clone().expect("a second handle of the log")).stderr(log);
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        self.child = Some(ChildGuard(child));
        self.is_suspended.store(false, Relaxed);
    }

    fn add_test_settings(&self, command: &mut Command) {
        let setting =
            |name: &str| self.arguments.windows(2).rfind(|pair| pair[0] == name).map(|pair| &pair[1]);
        // Beside other tests any replica is slow now and then. A test that wants it removed then sets this to 0, the default.
        if setting("--ha-peers").is_some() && setting("--ha-replica-timeout").is_none() {
            let node_timeout: u64 =
                setting("--ha-node-timeout").and_then(|ms| ms.parse().ok()).unwrap_or(500);
            command.args(["--ha-replica-timeout", &(2 * node_timeout).min(600_000).to_string()]);
        }
        // On two cores the default is one worker, which would hide the races between workers.
        if self.program.iter().any(|word| Path::new(word).ends_with("redoubt-server"))
            && setting("--io-threads").is_none()
        {
            command.args(["--io-threads", "2"]);
        }
    }

    /// Ends the process with SIGKILL, as a crash does, and waits until it is gone.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Stops the process with SIGTERM, and waits until it is gone.
    ///
    /// # Panics
    /// When it does not exit with code 0.
    #[track_caller]
    pub fn stop(&mut self) {
        self.signal("TERM");
        assert_eq!(self.wait_exit(PATIENCE).ok(), Some(Some(0)), "{}", self.log_tail(20));
    }

    /// Stops the process for `off` and lets it run for `on`, as a CPU quota does, until `time` has passed.
    pub fn throttle(&self, off: Duration, on: Duration, time: Duration) {
        let began = std::time::Instant::now();
        while began.elapsed() < time {
            for (signal, length) in [("STOP", off), ("CONT", on)] {
                self.signal(signal);
                std::thread::sleep(length);
            }
        }
    }

    /// Sends the process a [`signal`].
    ///
    /// # Panics
    /// When it does not run.
    pub fn signal(&self, name: &str) {
        signal(self.pid(), name);
        if name == "STOP" || name == "CONT" {
            self.is_suspended.store(name == "STOP", Relaxed);
        }
    }

    /// Waits until the process ends by itself. Returns its exit code, or `None` if a signal ended it.
    ///
    /// # Errors
    /// When it was not started, or still runs after `timeout`.
    pub fn wait_exit(&mut self, timeout: Duration) -> Result<Option<i32>> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.as_mut().context("it does not run")?.0.try_wait()? {
                self.child = None;
                return Ok(status.code());
            }
            ensure!(Instant::now() < deadline, "{} is still running after {timeout:?}", self.address());
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Returns the process id.
    ///
    /// # Panics
    /// When it does not run.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").0.id()
    }

    /// True if there is no process: it has ended by itself, was killed, or was never started.
    pub fn has_ended(&mut self) -> bool {
        self.child.as_mut().is_none_or(|child| !matches!(child.0.try_wait(), Ok(None)))
    }

    /// True if the test has started the process and has not ended it. It may be suspended.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// True if the process is running and not suspended.
    pub fn is_up(&self) -> bool {
        self.is_running() && !self.is_suspended.load(Relaxed)
    }

    /// Deletes everything in its folder, as if it had got a new disk. The folder itself may be a mount point, and stays.
    ///
    /// # Panics
    /// When it is running, or a file cannot be deleted.
    pub fn empty(&self) {
        assert!(!self.is_running(), "{} is running", self.address());
        for entry in fs::read_dir(&self.dir).expect("its folder exists") {
            let path = entry.expect("an entry").path();
            let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.expect("its files can be deleted");
        }
    }

    /// Returns the client address.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((self.ip, self.port))
    }

    /// Returns the standard address of the Sentinel API.
    pub fn sentinel_address(&self) -> SocketAddr {
        SocketAddr::from((self.ip, SENTINEL_PORT))
    }

    /// Opens a connection to the client port, in RESP2.
    ///
    /// # Panics
    /// When the server does not accept it.
    #[track_caller]
    pub fn client(&self) -> TestClient {
        self.connect(self.address())
    }

    /// Opens a connection to the Sentinel port.
    ///
    /// # Panics
    /// When the server does not accept it.
    #[track_caller]
    pub fn sentinel(&self) -> TestClient {
        self.connect(self.sentinel_address())
    }

    #[track_caller]
    fn connect(&self, address: SocketAddr) -> TestClient {
        match TestClient::connect(address) {
            Ok(client) => client,
            Err(error) => panic!("connecting to {address}: {error:#}\n{}", self.log()),
        }
    }

    /// Sends one call on a new connection and returns the reply, if any.
    pub fn ask(&self, line: &str) -> Option<TestReply> {
        let words: Vec<&str> = line.split(' ').collect();
        TestClient::connect(self.address()).ok()?.try_call(&words).ok()
    }

    /// Returns a field of INFO, or an empty text if the field or the answer is missing. For comparing with an expected value; every
    /// other check needs [`crate::wait::field`], which fails in these cases.
    pub fn field(&self, section: &str, name: &str) -> String {
        let Some(info) = self.ask(&format!("INFO {section}")) else { return String::new() };
        field_in(&info.text(), name).unwrap_or_default().to_owned()
    }

    /// Returns the output of its processes so far.
    ///
    /// # Panics
    /// When it is running and the file is gone.
    pub fn log(&self) -> String {
        match fs::read(&self.log_file) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(_) if !self.is_running() || std::thread::panicking() => String::new(),
            Err(error) => panic!("{}: {error}", self.log_file.display()),
        }
    }

    /// Returns the last lines of its log, indented.
    pub fn log_tail(&self, lines: usize) -> String {
        let log = self.log();
        let first = log.lines().count().saturating_sub(lines);
        log.lines().skip(first).map(|line| format!("    {line}\n")).collect()
    }
}
