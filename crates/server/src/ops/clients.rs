//! CLIENT LIST, KILL and UNBLOCK: the commands about other clients. Where the nodes of a deployment are one server to their clients,
//! the list has those of all nodes, and an id reaches a client on any of them.

use super::ServerCall;
use super::client_filter::ClientFilter;
use redoubt_commands::operation::ClientOp;
use redoubt_commands::{Args, CommandError};
use redoubt_config::join_host_port;
use redoubt_engine::client::line::describe;
use redoubt_engine::client::{Client, Mail, flag};
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_forwarding::is_one_server;
use redoubt_locks::Mutex;
use redoubt_node::Ha;
use redoubt_replication::NodeCommand;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Time between two looks at a client whose call is ending on another node.
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// A parsed command about other clients.
enum ClientQuery<'a> {
    List(ClientFilter<'a>),
    Kill(ClientFilter<'a>),
    Unblock { id: i64, with_error: bool },
}

impl<'a> ClientQuery<'a> {
    fn parse(
        call: &ServerCall<'_, '_>,
        op: ClientOp,
        args: &'a Args<'a>,
    ) -> Result<ClientQuery<'a>, CommandError> {
        let filter = |skip_me, least, error| {
            ClientFilter::parse(
                args.cursor(2),
                &call.shared.acl.users(),
                skip_me,
                (least, CommandError::text(error)),
            )
        };
        let unblock = |with_error| Ok(ClientQuery::Unblock { id: args.int(2)?, with_error });
        match (op, args.len()) {
            (ClientOp::List, _) => filter(false, i64::MIN, "ERR Invalid client ID").map(ClientQuery::List),
            (ClientOp::Kill, 3) => Ok(ClientQuery::Kill(ClientFilter::at_address(args.get(2)))),
            (ClientOp::Kill, _) => {
                filter(true, 1, "ERR client-id should be greater than 0").map(ClientQuery::Kill)
            }
            (_, 3) => unblock(false),
            (_, 4) if args.is(3, "TIMEOUT") || args.is(3, "ERROR") => unblock(args.is(3, "ERROR")),
            (_, 4) => Err(CommandError::text("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
            _ => Err(CommandError::Syntax),
        }
    }

    /// True if clients of other nodes may be meant.
    fn reaches_beyond(&self, call: &ServerCall<'_, '_>) -> bool {
        let is_unknown = |id: i64| !call.shared.clients.contains_key(&(id as u64));
        match self {
            ClientQuery::List(filter) => filter.ids().next().is_none() || filter.ids().any(is_unknown),
            ClientQuery::Kill(filter) => filter.ids().any(is_unknown) || call.client().has(flag::ONE_SERVER),
            ClientQuery::Unblock { id, .. } => is_unknown(*id),
        }
    }

    /// Returns the clients of this node that it is about, in the order of the list.
    fn choose(&self, call: &ServerCall<'_, '_>) -> Vec<Arc<Client>> {
        let (shared, own, now_ms) = (call.shared, call.client().id, call.batch.ctx.now_ms());
        let by_id = |id: &i64| shared.clients.get(&(*id as u64)).map(|entry| Arc::clone(entry.value()));
        let mut chosen: Vec<Arc<Client>> = match self {
            ClientQuery::Unblock { id, .. } => {
                by_id(id).filter(|client| client.has(flag::BLOCKED)).into_iter().collect()
            }
            ClientQuery::List(filter) if filter.only_ids().is_some() => {
                filter.ids().filter_map(|id| by_id(&id)).collect()
            }
            ClientQuery::List(filter) | ClientQuery::Kill(filter) => {
                let fits =
                    |client: &Client| !(filter.skip_me && client.id == own) && filter.fits(client, now_ms);
                let all = shared.clients.iter().filter(|entry| fits(entry.value()));
                let mut all: Vec<Arc<Client>> = all.map(|entry| Arc::clone(entry.value())).collect();
                all.sort_unstable_by_key(|client| client.id);
                all
            }
        };
        // The server's clients and the Sentinel's do not see each other.
        chosen.retain(|client| call.session.is_sentinel() == client.has(flag::SENTINEL));
        chosen
    }

    /// Kills or unblocks these clients, but not the caller.
    fn act(&self, call: &ServerCall<'_, '_>, clients: &[Arc<Client>]) {
        for client in clients.iter().filter(|client| client.id != call.client().id) {
            match self {
                ClientQuery::List(_) => {}
                ClientQuery::Kill(_) => call.shared.kill(client),
                ClientQuery::Unblock { with_error, .. } => {
                    client.interrupt(Mail::Unblock { with_error: *with_error })
                }
            }
        }
    }
}

/// Clients whose calls block on another node, each with the bytes that it has been sent.
struct RemotelyBlocked(Vec<(Arc<Client>, u64)>);

impl RemotelyBlocked {
    /// Returns those among the clients of a KILL or UNBLOCK. A transaction cannot wait for them.
    fn of(call: &ServerCall<'_, '_>, query: &ClientQuery<'_>, clients: &[Arc<Client>]) -> RemotelyBlocked {
        let waits = call.batch.ctx.may_block && !matches!(query, ClientQuery::List(_));
        let is_it = |client: &&Arc<Client>| {
            waits
                && client.has(flag::NEEDS_PRIMARY)
                && client.has(flag::BLOCKED)
                && client.parked.lock().is_none()
        };
        RemotelyBlocked(
            clients
                .iter()
                .filter(is_it)
                .map(|client| (Arc::clone(client), client.net_out.load(Relaxed)))
                .collect(),
        )
    }

    fn clients(&self) -> Vec<Arc<Client>> {
        self.0.iter().map(|(client, _)| Arc::clone(client)).collect()
    }

    /// Blocks until the other nodes have ended these calls, so that no later write serves one. A silent node is left out.
    fn await_end(&self, ha: &Ha) {
        let end = Instant::now() + ha.view().answer_time();
        let waits = |(client, sent): &(Arc<Client>, u64)| {
            client.has(flag::BLOCKED) && client.net_out.load(Relaxed) == *sent
        };
        while self.0.iter().any(waits) && Instant::now() < end {
            std::thread::sleep(LOOK_AGAIN);
        }
    }
}

/// Runs CLIENT LIST, KILL or UNBLOCK. If other nodes have a part in it, it runs again with their answers.
pub(super) fn run(call: &mut ServerCall<'_, '_>, op: ClientOp) -> OpResult {
    let answers = call.forwarding.answers.take().map(|answers| std::mem::take(&mut *answers.lock()));
    call.session.job_done().transpose()?;
    let args = call.args;
    let query = ClientQuery::parse(call, op, args)?;
    let is_one = call.client().has(flag::ONE_SERVER)
        || (is_one_server(call.batch.values) && !call.session.is_sentinel());
    let mut clients = query.choose(call);
    if answers.is_none() {
        // A transaction cannot wait.
        let asks = is_one && call.batch.ctx.may_block && query.reaches_beyond(call);
        let blocked = RemotelyBlocked::of(call, &query, &clients);
        if asks || !blocked.0.is_empty() {
            let own = lines(call, &blocked.clients());
            query.act(call, &blocked.clients());
            return Ok(ask_others(call, asks, (blocked, own)));
        }
    } else if matches!(query, ClientQuery::Unblock { .. }) {
        // The client may be in its next call by now.
        clients.clear();
    }
    let answers = answers.unwrap_or_default().concat();
    if is_one {
        // Another node's connection stands for clients that are listed and killed there.
        clients.retain(|client| {
            !client.has(flag::NODE) || client.has(flag::REPLICA) || client.id == call.client().id
        });
    }
    let count = clients.len() + answers.iter().filter(|byte| **byte == b'\n').count();
    query.act(call, &clients);
    match query {
        ClientQuery::List(_) => {
            call.session.show_call(Some(args));
            let text = [lines(call, &clients).into_bytes(), answers].concat();
            call.session.show_call(None);
            call.reply().verbatim("txt", &text);
            return Ok(RunStatus::Done);
        }
        ClientQuery::Kill(_) if args.len() == 3 && count == 0 => {
            return Err(CommandError::text("ERR No such client"));
        }
        ClientQuery::Kill(_) if args.len() == 3 => call.reply().ok(),
        _ => call.reply().int(count as i64),
    }
    let kills_itself = clients.iter().any(|client| client.id == call.client().id);
    Ok(if kills_itself { RunStatus::Close } else { RunStatus::Done })
}

/// Has the call wait for the end of the `blocked` calls, whose clients have these `lines`, and if it `asks`, for the other nodes.
fn ask_others(
    call: &mut ServerCall<'_, '_>,
    asks: bool,
    (blocked, lines): (RemotelyBlocked, String),
) -> RunStatus {
    let (shared, answers) = (Arc::clone(call.shared), Arc::new(Mutex::new(vec![lines.into_bytes()])));
    let words: Vec<Box<[u8]>> = call.args.rest(1).iter().map(|word| Box::from(*word)).collect();
    call.forwarding.answers = Some(Arc::clone(&answers));
    let needs_all = call.client().has(flag::ONE_SERVER) && !call.args.is(1, "LIST");
    call.session.wait_for("clients", move || {
        let Some(ha) = &shared.ha else { return Ok(()) };
        let request = ha.node_request(NodeCommand::Client, &Vec::from_iter(words.iter().map(|word| &**word)));
        blocked.await_end(ha);
        let others = match needs_all {
            _ if !asks => Vec::new(),
            true => ha
                .ask_all(&request, false, super::patience::deadline(&ha.view()))
                .map_err(CommandError::owned)?,
            false => ha.ask_some(|_| true, &request),
        };
        answers.lock().extend(others);
        Ok(())
    })
}

/// Runs the command of another node's client, whose subcommand follows the word at index `at`. Answers with the lines of the
/// clients that it has concerned.
pub(super) fn run_for_node(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    if let Some(outcome) = call.session.job_done() {
        let text = call.forwarding.answers.take().map(|answers| answers.lock().concat());
        return outcome.map(|()| call.reply().bulk(&text.unwrap_or_default())).map(|()| RunStatus::Done);
    }
    let args = Args::new(call.args.rest(at));
    let known = [("LIST", ClientOp::List), ("KILL", ClientOp::Kill), ("UNBLOCK", ClientOp::Unblock)];
    let (_, op) = known.into_iter().find(|(name, _)| args.is(1, name)).ok_or(CommandError::Syntax)?;
    let query = ClientQuery::parse(call, op, &args)?;
    let mut clients = query.choose(call);
    clients.retain(|client| ![flag::NODE, flag::REPLICA, flag::PRIMARY].iter().any(|kind| client.has(*kind)));
    let (text, blocked) = (lines(call, &clients), RemotelyBlocked::of(call, &query, &clients));
    query.act(call, &clients);
    if !blocked.0.is_empty() {
        return Ok(ask_others(call, false, (blocked, text)));
    }
    call.reply().bulk(text.as_bytes());
    Ok(RunStatus::Done)
}

/// Returns the lines of CLIENT LIST for clients of this node. In a deployment each ends with the node's address.
fn lines(call: &ServerCall<'_, '_>, clients: &[Arc<Client>]) -> String {
    let node = call.shared.ha.as_ref().filter(|_| !call.session.is_sentinel()).map(|ha| {
        let view = ha.view();
        let own = view.endpoint(view.me.node).map(|own| join_host_port(&own.host, own.port));
        format!(" node={}", own.unwrap_or_default())
    });
    clients.iter().fold(String::new(), |mut text, client| {
        let _ = writeln!(
            text,
            "{}{}",
            describe(client, call.batch.ctx.now_ms()),
            node.as_deref().unwrap_or_default()
        );
        text
    })
}
