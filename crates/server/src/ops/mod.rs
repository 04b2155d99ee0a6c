//! Server commands: what the server does at a client's wish beside running commands on data. One file for each group, and `run` is
//! the only list of the groups.

mod acl;
mod all_nodes;
pub(crate) mod backup;
mod client;
mod client_filter;
mod client_tracking;
mod clients;
mod cluster;
pub(crate) mod config;
mod connection;
mod debug;
mod failover;
#[cfg(debug_assertions)]
mod hold;
mod hotkeys;
mod info;
mod introspect;
mod latency;
mod memory;
mod migrate;
mod module;
mod parts;
mod patience;
mod persistence;
mod pubsub;
mod replication;
pub(crate) mod script_search;
mod sentinel;
mod slowlog;

use crate::state::Shared;
use redoubt_commands::operation::ServerOp;
use redoubt_commands::{Args, CommandError};
use redoubt_engine::client::Client;
use redoubt_engine::commit::permit::Permit;
use redoubt_engine::pubsub::gets_foreign;
use redoubt_engine::session::{Batch, OpResult, RunStatus, Session};
use redoubt_forwarding::ForwardingState;
use redoubt_forwarding::listening::NodeNews;
use redoubt_replicator::ReplicaState;
use redoubt_resp::Reply;
use std::sync::Arc;

/// The context passed to the handler of a server command: its arguments, the server's shared state, the client's
/// session, replication and forwarding state, and the current batch.
pub(crate) struct ServerCall<'r, 'b> {
    pub(crate) shared: &'r Arc<Shared>,
    pub(crate) replica: &'r mut ReplicaState,
    pub(crate) forwarding: &'r mut ForwardingState,
    pub(crate) backup: &'r mut backup::BackupState,
    pub(crate) session: &'r mut Session,
    pub(crate) args: &'r Args<'r>,
    pub(crate) permit: &'r Permit,
    pub(crate) batch: &'r mut Batch<'b>,
}

impl ServerCall<'_, '_> {
    /// Fails unless the client may send the commands and options that exist for nodes.
    fn require_node(&self) -> Result<(), CommandError> {
        self.forwarding.is_node.then_some(()).ok_or(CommandError::ONLY_NODES)
    }

    /// Returns the RESP writer for this call's reply.
    fn reply(&mut self) -> Reply<'_> {
        self.session.reply(self.batch)
    }

    /// The client that has sent the command.
    fn client(&self) -> &Arc<Client> {
        self.session.client()
    }

    /// Has a client that sees one server, or a subscriber of a witness, wait for this kind of news from the other nodes, before it gets its reply.
    fn await_news(&mut self, kind: NodeNews) {
        let has_sources = kind == NodeNews::Calls || self.shared.slots.is_some();
        let is_for_witness =
            kind == NodeNews::Messages && self.batch.values.ha.is_witness && !self.session.is_sentinel();
        let is_due = is_for_witness || (has_sources && gets_foreign(self.client()));
        if is_due && !self.forwarding.awaited_news.contains(&kind) {
            self.forwarding.awaited_news.push(kind);
        }
    }

    /// Returns the result of this command's background job, and replies OK if it succeeded; `None` if no job has finished.
    fn job_answered(&mut self) -> Option<OpResult> {
        let outcome = self.session.job_done()?;
        Some(outcome.map(|()| {
            self.reply().ok();
            RunStatus::Done
        }))
    }
}

/// Runs a server command.
pub(crate) fn run(op: ServerOp, call: &mut ServerCall<'_, '_>) -> OpResult {
    if all_nodes::is_due(call, op) { all_nodes::run(call, op) } else { run_here(op, call) }
}

/// Runs a server command on this node alone.
fn run_here(op: ServerOp, call: &mut ServerCall<'_, '_>) -> OpResult {
    let (shared, args, is_part) = (call.shared, call.args, call.forwarding.is_part);
    let values = call.batch.values;
    let outcome: Result<(), CommandError> = match op {
        ServerOp::Acl(op) => return acl::run(call, op),
        ServerOp::Client(op) => return client::run(call, op),
        ServerOp::Cluster(op) => return cluster::run(call, op),
        ServerOp::Command(op) => {
            let call_bytes = call.batch.ctx.call_bytes;
            introspect::run(call.session.seen(), op, args, (&mut call.reply(), call_bytes))
        }
        ServerOp::CommandLog(op) => slowlog::run_kinds(shared, op, (args, is_part), &mut call.reply()),
        ServerOp::Config(op) => return config::run(call, op),
        ServerOp::Connection(op) => return connection::run(call, op),
        ServerOp::Debug => return debug::run(call),
        ServerOp::Hotkeys(op) => hotkeys::run(call, op),
        ServerOp::Info => return Ok(info::run(call)),
        ServerOp::Latency(op) => latency::run(shared, values, op, (args, is_part), &mut call.reply()),
        ServerOp::Lolwut => debug::lolwut(call),
        ServerOp::Memory(op) => {
            return Ok(memory::run(call, op).map_or_else(|status| status, |()| RunStatus::Done));
        }
        ServerOp::Migrate => return migrate::run(call),
        ServerOp::Module(op) => module::run(op, &mut call.reply()),
        ServerOp::Persistence(op) => return persistence::run(call, op),
        ServerOp::Pubsub(op) => pubsub::run(call, op),
        ServerOp::Replication(op) => return replication::run(call, op),
        ServerOp::Sentinel(op) => return sentinel::run(call, op),
        ServerOp::Slowlog(op) => slowlog::run(&shared.slowlog, op, (args, is_part), &mut call.reply()),
        ServerOp::Time => connection::time(call.permit.time(), &mut call.reply()),
    };
    outcome.map(|()| RunStatus::Done)
}

/// True if a server command reads keys, and so has to wait for a script that has locked them.
pub(crate) fn looks_at_keys(op: ServerOp, args: &Args<'_>) -> bool {
    !matches!(op, ServerOp::Info) || crate::info::counts_keys(args.rest(1))
}
