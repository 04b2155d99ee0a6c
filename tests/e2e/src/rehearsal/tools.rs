//! The operator's programs: the commands of `redoubt-server`, and single servers outside of the deployment.

use super::machines::{PASSWORD, log_in};
use anyhow::{Context, Result};
use redoubt_tests::TestClient;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::until_some;
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;

/// A running command of `redoubt-server`. It is killed on drop.
#[derive(Debug)]
pub struct Tool {
    /// Its arguments.
    pub line: String,
    child: ChildGuard,
    output: PathBuf,
    /// The thread that reads its standard output, if that is a pipe.
    reader: Option<JoinHandle<()>>,
}

impl Tool {
    /// Starts a command in a folder.
    ///
    /// # Errors
    /// When the program cannot be run.
    pub fn start(folder: &Path, line: &str) -> Result<Tool> {
        Tool::spawn(folder, line, None)
    }

    /// Like `start`, and copies its standard output into a file of the folder, at a limited rate.
    ///
    /// # Errors
    /// When the program cannot be run.
    pub fn start_into(folder: &Path, line: &str, name: &str, bytes_per_second: u64) -> Result<Tool> {
        let ((mut pipe, input), mut file) = (io::pipe()?, File::create(folder.join(name))?);
        let mut tool = Tool::spawn(folder, line, Some(input.into()))?;
        tool.reader = Some(std::thread::spawn(move || {
            while io::copy(&mut pipe.by_ref().take(bytes_per_second / 20), &mut file)
                .is_ok_and(|bytes| bytes > 0)
            {
                std::thread::sleep(Duration::from_millis(50));
            }
        }));
        Ok(tool)
    }

    fn spawn(folder: &Path, line: &str, stdout: Option<Stdio>) -> Result<Tool> {
        let output = folder.join(format!("tool-{:x}.output", fastrand::u64(..)));
        let file = File::create(&output)?;
        let mut command = Command::new(our_program());
        command.args(line.split(' ')).current_dir(folder).env("TMPDIR", folder).stdin(Stdio::null());
        let child = command
            .stdout(stdout.unwrap_or(file.try_clone()?.into()))
            .stderr(file)
            .spawn()
            .context("running a command")?;
        Ok(Tool { line: line.to_owned(), child: ChildGuard(child), output, reader: None })
    }

    /// Returns whether it has succeeded, once it has ended.
    pub fn outcome(&mut self) -> Option<bool> {
        let status = self.child.0.try_wait().expect("the process is ours")?;
        self.reader.as_ref().is_none_or(JoinHandle::is_finished).then(|| status.success())
    }

    /// Returns all that it has printed.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.output).unwrap_or_default()).trim().to_owned()
    }
}

/// Returns the options with which a command reaches a node.
pub fn options_for(node: SocketAddr) -> String {
    format!("-h {} -p {} -a {}", node.ip(), node.port(), *PASSWORD)
}

/// Returns a server's address as `backup` and `restore` take it.
pub fn url(server: SocketAddr) -> String {
    format!("redis://:{}@{server}", *PASSWORD)
}

/// Starts a server on the loopback with its files in this folder, and returns it with a client once it takes writes.
pub fn start_other_server(folder: &Path, log: &Path, settings: &[(&str, &str)]) -> (TestNode, TestClient) {
    let mut server = TestNode::new(&our_program(), (Ipv4Addr::LOCALHOST, free_port()), folder.to_owned());
    server.log_file = log.to_owned();
    server.set("requirepass", &PASSWORD);
    server.set_all(settings);
    server.start();
    let client = until_some("the other server takes writes", || {
        assert!(!server.has_ended(), "the other server has ended:\n{}", server.log_tail(20));
        let mut client = log_in(server.address()).ok()?;
        (!client.try_call(&["DEL", "nothing"]).ok()?.is_error()).then_some(client)
    });
    (server, client)
}
