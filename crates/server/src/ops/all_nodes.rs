//! Server commands that concern every node of a deployment, on the service port (docs/decisions/0056-one-server.md).
//!
//! Each node runs its part, this one too, and `parts` merges the replies.

use super::ServerCall;
use super::parts::{self, NodePart};
use super::patience::{ASK_AGAIN, deadline};
use redoubt_client::PeerError;
use redoubt_commands::operation::{AclOp, ClientOp, CommandLogOp, ConfigOp, LatencyOp, ServerOp, SlowlogOp};
use redoubt_commands::spec::Run;
use redoubt_commands::table::{self, Command};
use redoubt_commands::{Args, CommandError};
use redoubt_engine::client::flag;
use redoubt_engine::session::{OpResult, RunStatus, TrackingMode, TrackingState};
use redoubt_forwarding::listening::{NodeNews, WITNESS_MESSAGES};
use redoubt_ha::NodeId;
use redoubt_ha::topology::Shard;
use redoubt_node::{Ha, View};
use redoubt_replication::NodeCommand;
use std::sync::Arc;
use std::time::Instant;

const PAUSE_IN_MULTI: CommandError = CommandError::text(
    "ERR On the service port this command concerns all nodes, so it cannot be part of a transaction",
);

fn is_pause(op: ServerOp) -> bool {
    matches!(op, ServerOp::Client(ClientOp::Pause | ClientOp::Unpause))
}

/// True for a command of which each node has a part.
fn has_parts(op: ServerOp) -> bool {
    use ServerOp::{Acl, CommandLog, Config, Info, Latency, Slowlog};
    is_pause(op)
        || matches!(
            op,
            Acl(AclOp::Log) | CommandLog(_) | Config(ConfigOp::Resetstat) | Info | Latency(_) | Slowlog(_)
        )
}

/// The nodes without which a call for all nodes fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AwaitedNodes {
    /// For a call that only reads: none, as long as each shard has a node that is up. A node that is silent is left out.
    Any,
    /// For a change: all that are up, and one of each shard.
    All,
    /// For a pause: those, and the primary of each shard.
    AllAndPrimaries,
}

impl AwaitedNodes {
    fn of(op: ServerOp, args: &Args<'_>) -> AwaitedNodes {
        match op {
            ServerOp::Client(ClientOp::Pause) => AwaitedNodes::AllAndPrimaries,
            ServerOp::Acl(AclOp::Log) if args.len() > 2 && args.is(2, "RESET") => AwaitedNodes::All,
            ServerOp::Client(_)
            | ServerOp::CommandLog(CommandLogOp::Reset)
            | ServerOp::Config(_)
            | ServerOp::Latency(LatencyOp::Reset)
            | ServerOp::Slowlog(SlowlogOp::Reset) => AwaitedNodes::All,
            _ => AwaitedNodes::Any,
        }
    }
}

/// True if this call is for all nodes.
#[inline]
pub(super) fn is_due(call: &ServerCall<'_, '_>, op: ServerOp) -> bool {
    let client = call.client();
    if !client.has(flag::SERVICE) || call.shared.ha.is_none() {
        return false;
    }
    // A transaction cannot wait, so its figures are those of this node.
    let sees_one = client.has(flag::ONE_SERVER) && call.batch.ctx.may_block && has_parts(op);
    is_pause(op) || (sees_one && (op != ServerOp::Info || crate::info::is_summed(call.args.rest(1))))
}

/// Returns the row of a call whose first word is the command's own name.
fn command_of(args: &Args<'_>) -> Option<&'static Command> {
    let command = table::lookup(args.words().first()?)?;
    let command =
        if command.subcommands.is_empty() { command } else { command.subcommand(args.words().get(1)?)? };
    command.check_arity(args.len()).is_ok().then_some(command)
}

/// Has all nodes run their parts. The command runs again with their answers, and merges them.
pub(super) fn run(call: &mut ServerCall<'_, '_>, op: ServerOp) -> OpResult {
    let words = call.session.own_words(call.args).unwrap_or_else(|| call.args.words().to_vec());
    let answers = call.forwarding.answers.take().map(|answers| std::mem::take(&mut *answers.lock()));
    if let Some(outcome) = call.session.job_done() {
        outcome?;
        let (answers, command) =
            (answers.unwrap_or_default(), command_of(&Args::new(&words)).ok_or(CommandError::Syntax)?);
        parts::merge_parts(
            call,
            (command, op),
            &Vec::from_iter(answers.iter().filter_map(|answer| NodePart::parse(answer))),
        );
        return Ok(RunStatus::Done);
    }
    let Some(ha) = call.shared.ha.clone().filter(|_| call.batch.ctx.may_block) else {
        return Err(PAUSE_IN_MULTI);
    };
    let protocol: &[u8] = if call.session.resp3() { b"3" } else { b"2" };
    let request = ha.node_request(NodeCommand::Part, &[&[protocol], &words[..]].concat());
    let answers = Arc::clone(call.forwarding.answers.insert(Arc::default()));
    let awaited = AwaitedNodes::of(op, call.args);
    Ok(call.session.wait_for("all-nodes", move || {
        *answers.lock() = ask(&ha, &request, awaited)?;
        Ok(())
    }))
}

/// Returns the answers of the nodes that are up, this one included, once the awaited ones are among them.
fn ask(ha: &Ha, request: &[u8], awaited: AwaitedNodes) -> Result<Vec<Vec<u8>>, CommandError> {
    let (deadline, needs_primaries) = (deadline(&ha.view()), awaited == AwaitedNodes::AllAndPrimaries);
    loop {
        let view = ha.view();
        // Each shard that has slots, or the only one.
        let has_keys =
            |id| view.topology.slots.is_empty() || view.topology.slots.iter().any(|range| range.shard == id);
        let shards = || view.topology.shards.iter().filter(|(id, _)| has_keys(**id));
        let is_up = |node| !ha.view().is_down(node, redoubt_consensus::now());
        // A call that is bound to fail pauses nobody.
        if shards().all(|(_, shard)| !needs_primaries || (is_up(shard.primary.node) && !view.is_cut_off)) {
            let (answers, slow) = match awaited {
                AwaitedNodes::Any => ask_briefly(ha, request),
                _ => (ha.ask_all(request, true, deadline).map_err(CommandError::owned)?, Vec::new()),
            };
            let parts = || answers.iter().filter_map(|answer| NodePart::parse(answer));
            let has_answered =
                |id: u64| parts().any(|part| part.shard == Some(id) && (part.leads || !needs_primaries));
            let is_slow =
                |shard: &Shard| slow.iter().any(|node| shard.replicas.contains(node) && is_up(*node));
            if parts().next().is_some() && shards().all(|(id, shard)| has_answered(id.0) || is_slow(shard)) {
                return Ok(answers);
            }
        }
        if Instant::now() >= deadline {
            return Err(CommandError::text("CLUSTERDOWN A shard does not answer"));
        }
        std::thread::sleep(ASK_AGAIN);
    }
}

/// Returns the answers that come within `View::answer_time`, and the nodes that have taken the request and are slow or busy.
fn ask_briefly(ha: &Ha, request: &[u8]) -> (Vec<Vec<u8>>, Vec<NodeId>) {
    let view = ha.view();
    let (end, is_up) =
        (Instant::now() + view.answer_time(), |node| !ha.view().is_down(node, redoubt_consensus::now()));
    let nodes = Vec::from_iter(
        view.endpoint(view.me.node).into_iter().chain(view.others()).filter(|to| is_up(to.node)),
    );
    let outcomes = ha.ask_each(nodes.iter().map(|to| (to.clone(), request.to_vec())), |node| {
        is_up(node) && Instant::now() < end
    });
    let (mut answers, mut slow) = (Vec::new(), Vec::new());
    for (to, outcome) in nodes.iter().zip(outcomes) {
        match outcome {
            Ok(answer) => answers.push(answer),
            Err(PeerError::TimedOut | PeerError::Reply(_)) => slow.push(to.node),
            Err(_) => {}
        }
    }
    (answers, slow)
}

/// Runs `NodeCommand::Part`, whose protocol is the word at index `at`.
pub(super) fn run_part(call: &mut ServerCall<'_, '_>, at: usize) -> OpResult {
    let args = Args::new(call.args.rest(at + 1));
    if let [b"SCRIPT", b"SHOW", hashes @ ..] = args.words() {
        return Ok(super::script_search::answer(call, hashes));
    }
    let op = command_of(&args)
        .and_then(|command| if let Run::Server(op) = command.spec.run { Some(op) } else { None });
    let op = op.filter(|op| has_parts(*op)).ok_or(CommandError::Syntax)?;
    let (position, resp3) = (call.batch.output.buffer.len(), call.session.resp3());
    call.session.set_resp3(call.args.is(at, "3"), call.batch.output);
    call.forwarding.is_part = true;
    let ServerCall { shared, replica, forwarding, backup, session, permit, batch, .. } = call;
    let outcome = super::run_here(
        op,
        &mut ServerCall { shared, replica, forwarding, backup, session, args: &args, permit, batch },
    );
    call.forwarding.is_part = false;
    if let Err(error) = &outcome {
        call.batch.output.buffer.truncate(position);
        call.reply().error(&error.to_string());
    }
    let reply = call.batch.output.buffer.split_off(position);
    call.session.set_resp3(resp3, call.batch.output);
    if let Ok(RunStatus::NotYet | RunStatus::Long) = outcome {
        return outcome;
    }
    let ha = call.shared.ha.as_ref().ok_or(CommandError::NO_CLUSTER)?;
    let view = ha.view();
    let shard =
        view.topology.shard_of(view.me.node).filter(|_| !call.batch.values.ha.is_witness).map(|(id, _)| id.0);
    let role = shard.map_or(0, |_| 1 + u8::from(ha.gate.leads()));
    call.reply().bulk(&[&[role][..], &shard.unwrap_or(0).to_be_bytes(), &reply].concat());
    Ok(RunStatus::Done)
}

/// Runs `NodeCommand::Listen`: the connection gets one kind of this node's news from now on.
pub(super) fn send_news(call: &mut ServerCall<'_, '_>, name: &[u8]) -> OpResult {
    if name == WITNESS_MESSAGES.as_bytes() {
        call.reply().ok();
        call.shared.hub.add_tap(call.session.client());
        return Ok(RunStatus::Done);
    }
    let found = NodeNews::ALL.into_iter().find(|(_, known)| known.as_bytes() == name);
    let (kind, _) = found.ok_or(CommandError::Syntax)?;
    call.client().set(flag::ONE_SERVER, true);
    call.reply().ok();
    match kind {
        NodeNews::Calls => call.session.monitor(),
        NodeNews::Messages => call.shared.hub.add_tap(call.session.client()),
        NodeNews::Keys => {
            call.session.set_resp3(true, call.batch.output);
            let (wanted, prefixes) = (TrackingMode::Broadcast, vec![Vec::new()]);
            call.session.track(Some(TrackingState {
                wanted,
                no_loop: false,
                redirect: 0,
                prefixes,
                is_told: false,
            }));
        }
    }
    Ok(RunStatus::Done)
}

/// Runs `NodeCommand::ShownSlots`.
pub(super) fn show_slots(call: &mut ServerCall<'_, '_>, view: &View) -> OpResult {
    let (shard, _) = view
        .topology
        .shard_of(view.me.node)
        .ok_or(CommandError::text("CLUSTERDOWN This node is in no shard"))?;
    // The client's writes may have come through other sessions.
    call.session.set_written(call.shared.log.end());
    // The target of slots that are being handed over gets no more changes from here.
    let is_shown = |slot| !call.shared.may_have_left(slot);
    let hands_over = |slot| !is_shown(slot) && !call.shared.keyspace.hidden().has(slot);
    let shown = redoubt_forwarding::shown_slots(shard, is_shown, hands_over);
    call.reply().bulk(&shown);
    Ok(RunStatus::Done)
}
