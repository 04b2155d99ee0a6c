//! Processes and threads that a test starts by itself, such as servers from a package, in another root or under an emulator.

use crate::client::TestClient;
use crate::poll::until_some;
use crate::ports::free_port;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A child process that is killed with SIGKILL on drop.
#[derive(Debug)]
pub struct ChildGuard(pub Child);

impl ChildGuard {
    /// Starts it. Nobody reads what it writes to stdout; errors go where the test's go.
    ///
    /// # Panics
    /// When there is no such program.
    pub fn start(command: &mut Command) -> ChildGuard {
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        ChildGuard(child.unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    /// A client of a server, once it takes writes.
    ///
    /// # Panics
    /// When the process ends, or after a minute.
    pub fn client(&mut self, port: u16) -> TestClient {
        until_some("it takes a write", || {
            let ended = self.0.try_wait().expect("the process is ours");
            assert!(ended.is_none(), "it has ended: {ended:?}");
            let mut client = TestClient::connect(([127, 0, 0, 1], port).into()).ok()?;
            let reply = client.try_call(&["SET", "ready", "yes"]).ok()?;
            (!reply.is_error()).then_some(client)
        })
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // Failures here mean that the process is already gone, which is the aim.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a child process a signal: STOP, CONT, INT, TERM or KILL. After STOP, waits until none of its threads runs any more.
///
/// # Panics
/// When there is no such process.
pub fn signal(pid: u32, name: &str) {
    let signal = match name {
        "STOP" => Signal::STOP,
        "CONT" => Signal::CONT,
        "INT" => Signal::INT,
        "TERM" => Signal::TERM,
        "KILL" => Signal::KILL,
        _ => panic!("unknown signal {name}"),
    };
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a process id");
    kill_process(process, signal).expect("a child takes signals until it is waited for");
    // A thread that waits for a disk stops before it runs the program's code again.
    while signal == Signal::STOP && has_thread_in_state(pid, ['R', 'S']) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// True if no thread of the process runs, waits for a processor or waits for a disk.
pub(crate) fn is_idle(pid: u32) -> bool {
    assert!(
        fs::exists(format!("/proc/{pid}/task")).is_ok_and(|exists| exists),
        "process {pid} has no threads"
    );
    !has_thread_in_state(pid, ['R', 'D'])
}

/// True if a thread of the process is in one of these states, which are the letters of proc(5).
fn has_thread_in_state(pid: u32, states: [char; 2]) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    threads.flatten().any(|thread| {
        let status = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state comes after the name, which may hold anything.
        status.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with(states))
    })
}

/// Sets a flag on drop, so that threads which watch it end even when the test fails.
pub struct StopGuard<'f>(pub &'f AtomicBool);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns a program's stdout and stderr, without blank space around them.
pub fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).trim().to_owned()
}

/// Starts a server that must end with exit code 1, and returns what it has printed.
///
/// # Panics
/// When it goes on running, or ends in another way.
pub fn refused_start(command: &mut Command) -> String {
    let folder = crate::data::TestDir::empty();
    let path = folder.0.join("printed");
    let file = std::fs::File::create(&path).expect("the folder is the test's");
    command.stdin(Stdio::null()).stdout(file.try_clone().expect("a descriptor is free")).stderr(file);
    let mut server = ChildGuard(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")));
    let status = until_some("the start is refused", || server.0.try_wait().expect("the process is ours"));
    let printed = std::fs::read_to_string(path).expect("the server prints text");
    assert_eq!(status.code(), Some(1), "{printed}");
    printed
}

/// Starts a server, writes, kills it, starts it again and reads. The command gets options; `folder` is where its data go, as it sees it.
///
/// # Panics
/// When it does not start, or has lost the write.
pub fn keeps_data(command: impl Fn() -> Command, folder: &str) {
    let port = free_port();
    let start = || {
        let mut server = command();
        server.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir", folder]);
        ChildGuard::start(server.args(["--appendonly", "yes", "--appendfsync", "always"]))
    };
    let mut server = start();
    let mut client = server.client(port);
    client.call(&["SET", "greeting", "hello"]);
    assert_eq!(client.call(&["GET", "greeting"]).text(), "hello");
    drop(server);
    assert_eq!(start().client(port).call(&["GET", "greeting"]).text(), "hello");
}
