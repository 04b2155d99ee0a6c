//! Server processes: ours and the reference ones, each on a free port in a folder of its own.

use crate::client::TestClient;
use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Attempts at finding a port nobody takes between our asking for it and the server's binding it.
const PORT_ATTEMPTS: u32 = 8;
/// Timeout for a starting server to answer PING.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The server to start: ours or a reference version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ServerKind {
    /// The server under test: `REDOUBT_SERVER`, or `redoubt-server` of the same cargo profile.
    Ours,
    /// `redis-server` 7.0 from `PATH`.
    Redis7,
    /// redis 6.0, in the same place as the next.
    Redis6,
    /// redis 8.0 in `REDOUBT_PEERS` or `target/peers`, where `cargo xtask peers` puts it.
    Redis8,
    /// redis 8.2 with its modules, in the same place.
    Redis8Modules,
    /// redis 8.8, in the same place.
    Redis88,
    /// valkey 9, in the same place.
    Valkey9,
}

impl ServerKind {
    /// Returns the name used in messages.
    pub fn name(self) -> &'static str {
        match self {
            ServerKind::Ours => "redoubt-server",
            ServerKind::Redis7 => "redis-server 7.0",
            ServerKind::Redis6 => "redis-server 6.0",
            ServerKind::Redis8 => "redis-server 8.0",
            ServerKind::Redis8Modules => "redis-server 8.2 with modules",
            ServerKind::Redis88 => "redis-server 8.8",
            ServerKind::Valkey9 => "valkey-server 9",
        }
    }

    /// Its program, or None if it is not on this machine.
    ///
    /// # Panics
    /// When ours is missing (nothing can be tested), or when `CI` is set and the reference of `PATH` is missing.
    pub fn program(self) -> Option<PathBuf> {
        match self {
            ServerKind::Ours => Some(our_program()),
            ServerKind::Redis7 => {
                let program = in_path("redis-server");
                let required = std::env::var_os("CI").is_some();
                assert!(
                    program.is_some() || !required,
                    "CI needs redis-server in PATH: install the package redis-server"
                );
                program
            }
            ServerKind::Redis6 => peer("redis6/redis-server"),
            ServerKind::Redis8 => peer("redis8/redis-server"),
            ServerKind::Redis8Modules => peer("redis8-modules/redis-server"),
            ServerKind::Redis88 => peer("redis8.8/bin/redis-server"),
            ServerKind::Valkey9 => peer("valkey9/valkey-server"),
        }
    }
}

/// A running server; killed when dropped.
pub struct TestServer {
    child: Child,
    /// The kind of server.
    pub kind: ServerKind,
    /// Its TCP port on 127.0.0.1.
    pub port: u16,
    /// Its working folder, removed when dropped.
    pub dir: PathBuf,
}

impl TestServer {
    /// Starts a server and waits until it answers PING. `options` follow as `--name value...`, each value split at
    /// blanks. None if that server is not on this machine; a line on stderr says so.
    ///
    /// # Panics
    /// When it does not come up; the message holds its log.
    pub fn start(kind: ServerKind, options: &[(&str, &str)]) -> Option<TestServer> {
        let Some(program) = kind.program() else {
            eprintln!("skipped: {} is not on this machine", kind.name());
            return None;
        };
        match start_somewhere(kind, &program, options) {
            Ok(server) => Some(server),
            Err(error) => panic!("starting {}: {error:#}", program.display()),
        }
    }

    /// Starts the server under test.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn ours(options: &[(&str, &str)]) -> TestServer {
        TestServer::start(ServerKind::Ours, options)
            .expect("our own program exists or program() has panicked")
    }

    /// Starts a server on this port.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn start_at(kind: ServerKind, port: u16, options: &[(&str, &str)]) -> TestServer {
        let program = kind.program().expect("the caller knows that it is here");
        let mut server = match spawn(kind, &program, port, options) {
            Ok(server) => server,
            Err(error) => panic!("starting {}: {error:#}", program.display()),
        };
        match wait_ready(&mut server) {
            Ok(true) => server,
            other => panic!("{} on port {port}: {other:?}\n{}", kind.name(), server.log()),
        }
    }

    /// Returns the listening address.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))
    }

    /// A new connection in RESP2.
    ///
    /// # Panics
    /// When the server does not accept it.
    #[track_caller]
    pub fn client(&self) -> TestClient {
        match TestClient::connect(self.address()) {
            Ok(client) => client,
            Err(error) => panic!("connecting to {}: {error:#}\n{}", self.kind.name(), self.log()),
        }
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends its process a signal: STOP, CONT, TERM, KILL.
    ///
    /// # Panics
    /// When it does not run.
    pub fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    /// Returns the server's stdout and stderr so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("server.log")).unwrap_or_default()
    }

    /// Waits until the process ends by itself; its exit code, None for a signal.
    ///
    /// # Errors
    /// When it is still there after `timeout`.
    pub fn wait_exit(&mut self, timeout: Duration) -> Result<Option<i32>> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status.code());
            }
            if Instant::now() > deadline {
                bail!("{} is still running after {timeout:?}", self.kind.name());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Sends a process a signal. After STOP it does nothing more once this returns: `kill` itself returns while threads still run.
pub(crate) fn signal(pid: u32, name: &str) {
    let sent = Command::new("kill").args([&format!("-{name}"), &pid.to_string()]).status();
    assert!(sent.is_ok_and(|status| status.success()), "kill -{name} {pid}");
    while name == "STOP" && !is_stopped(pid) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Runs a test on Redoubt, and then on the `reference` server if that is installed.
pub fn on_ours_and(reference: ServerKind, options: &[(&str, &str)], test: impl Fn(&TestServer)) {
    for kind in [ServerKind::Ours, reference] {
        if let Some(server) = TestServer::start(kind, options) {
            test(&server);
        }
    }
}

/// Runs a test on Redoubt and on Redis 7.
pub fn on_both(options: &[(&str, &str)], test: impl Fn(&TestServer)) {
    on_ours_and(ServerKind::Redis7, options, test);
}

impl Drop for TestServer {
    fn drop(&mut self) {
        // Failures here mean the process is already gone, which is the aim.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.dir);
    }
}

fn start_somewhere(kind: ServerKind, program: &Path, options: &[(&str, &str)]) -> Result<TestServer> {
    for _ in 0..PORT_ATTEMPTS {
        let mut server = spawn(kind, program, any_port(), options)?;
        if wait_ready(&mut server)? {
            return Ok(server);
        }
        let ended = server.child.try_wait()?.is_some();
        let log = server.log();
        if ended && !log.contains("ddress already in use") && !log.contains("ddress in use") {
            bail!("it ended at once; its log:\n{log}");
        }
    }
    bail!("no free port after {PORT_ATTEMPTS} attempts")
}

fn spawn(kind: ServerKind, program: &Path, port: u16, options: &[(&str, &str)]) -> Result<TestServer> {
    let dir = fresh_dir()?;
    let log = fs::File::create(dir.join("server.log"))?;
    let mut command = Command::new(program);
    command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]);
    command.arg("--dir").arg(&dir);
    for (name, value) in options {
        command.arg(format!("--{name}"));
        match *value {
            "" => command.arg(""),
            value => command.args(value.split(' ')),
        };
    }
    let child = command
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("running {}", program.display()))?;
    Ok(TestServer { child, kind, port, dir })
}

/// False when the process ended before it answered, or somebody else has its port.
fn wait_ready(server: &mut TestServer) -> Result<bool> {
    let deadline = Instant::now() + START_TIMEOUT;
    while Instant::now() < deadline {
        if server.child.try_wait()?.is_some() {
            return Ok(false);
        }
        match answering_process(server) {
            Some(pid) if pid == server.pid() => return Ok(true),
            // Another test's server took the port first; ours is about to fail.
            Some(_) => return Ok(false),
            None => {}
        }
        std::thread::sleep(Duration::from_millis(3));
    }
    bail!("no answer to PING within {START_TIMEOUT:?}; its log:\n{}", server.log())
}

/// The process id of whoever answers on the server's port, once its data is loaded. One that asks for a password is taken to be ours.
fn answering_process(server: &TestServer) -> Option<u32> {
    let mut client = TestClient::connect(server.address()).ok()?;
    let info = client.try_call(&["INFO", "server", "persistence"]).ok()?;
    if info.is_error() {
        return Some(server.pid());
    }
    let info = info.text();
    if info.contains("\r\nloading:1\r\n") {
        return None;
    }
    let pid = info.lines().find_map(|line| line.strip_prefix("process_id:"))?;
    pid.trim().parse().ok()
}

/// A free port that the system chooses, and that this process has not been given before.
///
/// # Panics
/// When there is none.
pub fn any_port() -> u16 {
    static GIVEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    loop {
        let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
        let port = address.expect("a free port").port();
        if GIVEN.lock().unwrap_or_else(PoisonError::into_inner).insert(port) {
            return port;
        }
    }
}

fn fresh_dir() -> Result<PathBuf> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let name = format!("redoubt-test-{}-{number}-{:08x}", std::process::id(), fastrand::u32(..));
    let dir = std::env::temp_dir().join(name);
    fs::create_dir_all(&dir).with_context(|| format!("creating {}", dir.display()))?;
    Ok(dir)
}

fn our_program() -> PathBuf {
    if let Some(path) = std::env::var_os("REDOUBT_SERVER") {
        return PathBuf::from(path);
    }
    let path = profile_dir().join("redoubt-server");
    assert!(
        path.exists(),
        "{} is missing: run the tests with `cargo xtask test`, which builds it, or set REDOUBT_SERVER",
        path.display()
    );
    path
}

/// A program that `cargo xtask peers` has fetched.
fn peer(program: &str) -> Option<PathBuf> {
    let folder = std::env::var_os("REDOUBT_PEERS")
        .map_or_else(|| profile_dir().with_file_name("peers"), PathBuf::from);
    Some(folder.join(program)).filter(|path| path.exists())
}

/// `target/<profile>`: test programs live in its `deps`.
fn profile_dir() -> PathBuf {
    let program = std::env::current_exe().expect("a test knows its own path");
    let dir = program.parent().expect("a program is in a folder");
    if dir.ends_with("deps") { dir.parent().expect("deps is in a profile folder").into() } else { dir.into() }
}

fn in_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|path| path.is_file())
}

/// True if every thread of the process is stopped, or the process does not exist.
fn is_stopped(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return true };
    threads.flatten().all(|thread| {
        let status = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state comes after the name, which may hold anything.
        status.rsplit(')').next().is_none_or(|rest| !rest.trim_start().starts_with(['R', 'S', 'D']))
    })
}
