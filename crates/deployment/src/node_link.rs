//! Connections to the client port of another node, for the tasks of a runtime.

use crate::Shared;
use crate::ha::Endpoint;
use redoubt_engine::admission::errors::TOO_MANY;
use redoubt_os::socket::Socket;
use redoubt_replication::{NodeCommand, error_text};
use redoubt_replicator::NodeCredentials;
use redoubt_resp::{ReplyScanner, write_request};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Connects, logs in with the first credentials that the node accepts, and sends `command` with the id of the deployment. Also
/// returns the bytes that came after the replies.
pub(crate) async fn connect(
    shared: &Shared,
    to: &Endpoint,
    command: NodeCommand,
) -> io::Result<(Socket, Vec<u8>)> {
    let mut logins = shared.replication.nodes().all(to.node, &shared.values().replication).into_iter();
    let mut outcome = connect_as(shared, to, command, logins.next()).await;
    for login in logins {
        if outcome.as_ref().is_err_and(|error| is_about_login(&error.to_string())) {
            outcome = connect_as(shared, to, command, Some(login)).await;
        }
    }
    outcome
}

async fn connect_as(
    shared: &Shared,
    to: &Endpoint,
    command: NodeCommand,
    login: Option<NodeCredentials>,
) -> io::Result<(Socket, Vec<u8>)> {
    let (mut socket, mut greeting) = (shared.dial_node(&to.host, to.port).await?, Vec::new());
    if let Some(NodeCredentials { user, password }) = &login {
        write_request(&mut greeting, &[renamed(shared, b"AUTH"), user.as_bytes(), password.as_bytes()]);
    }
    add_request(&mut greeting, shared, command, &[]);
    socket.write_all(&greeting).await?;
    let rest = read_replies(&mut socket, 1 + usize::from(login.is_some())).await?;
    Ok((socket, rest))
}

/// True if this error rejects the login of this node, so that another one may be tried.
pub(crate) fn is_about_login(error: &str) -> bool {
    ["NOAUTH", "WRONGPASS", "NOPERM"].iter().any(|code| error.starts_with(code))
        || error == TOO_MANY.to_string()
}

/// Returns the name that `rename-command` has given a command, which is the same on all nodes.
pub(crate) fn renamed<'s>(shared: &'s Shared, name: &'static [u8]) -> &'s [u8] {
    shared.renamed.as_ref().and_then(|renames| renames.name_of(name)).unwrap_or(name)
}

/// Adds a command between nodes whose first argument is the id of the deployment.
pub(crate) fn add_request(out: &mut Vec<u8>, shared: &Shared, command: NodeCommand, more: &[&[u8]]) {
    let id = format!("{:032x}", shared.ha.as_ref().and_then(|ha| ha.view().cluster).unwrap_or_default());
    let mut words = command.request(&[&[id.as_bytes()], more].concat());
    words[0] = renamed(shared, b"REPLCONF");
    write_request(out, &words);
}

/// Reads so many replies, and fails with the text of one that is an error. Returns the bytes that came after them.
pub(crate) async fn read_replies(socket: &mut Socket, mut count: usize) -> io::Result<Vec<u8>> {
    let (mut scanner, mut buffer, mut from) = (ReplyScanner::default(), Vec::new(), 0);
    while count > 0 {
        match scanner.next(&buffer).map_err(|_| io::ErrorKind::InvalidData)? {
            Some(end) if buffer[from] == b'-' => {
                return Err(io::Error::other(error_text(&buffer[from + 1..end])));
            }
            Some(end) => (from, count) = (end, count - 1),
            None if socket.read_buf(&mut buffer).await? == 0 => {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            None => {}
        }
    }
    Ok(buffer.split_off(from))
}

/// Runs a task on a thread of its own until the server stops. `lost` says in the log what does not work if that fails.
pub(crate) fn spawn<F: Future<Output = ()>>(
    shared: &Arc<Shared>,
    (name, lost): (&str, &'static str),
    task: impl FnOnce(Arc<Shared>) -> F + Send + 'static,
) {
    let (shared, mut stop) = (Arc::clone(shared), shared.stop.subscribe());
    let work = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => tokio::task::LocalSet::new().block_on(&runtime, async {
            tokio::select! {
                () = task(shared) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        }),
        Err(error) => tracing::error!("{lost}: {error}"),
    };
    if let Err(error) = redoubt_threads::spawn(name, work) {
        tracing::error!("{lost}: {error}");
    }
}
