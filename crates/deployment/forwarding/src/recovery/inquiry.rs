//! Both ends of the question for the outcomes of a lost session (docs/decisions/0053-exactly-once.md).

use crate::ForwardingContext;
use crate::link::frames::LinkSession;
use crate::link::session_state::{UpstreamState, own_request};
use crate::link::sockets::WorkerLinks;
use crate::routing::outage::max_wait;
use redoubt_commands::CommandError;
use redoubt_engine::admission::errors::{NOT_PRIMARY, refusal_padding};
use redoubt_engine::session::{Batch, OpResult, RunStatus, Session};
use redoubt_ha::ShardId;
use redoubt_node::{Endpoint, View};
use redoubt_replication::{NodeCommand, OutcomeInquiry};
use redoubt_resp::ReplyScanner;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// Time between two attempts to ask the same primary.
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// Milliseconds between two looks at a session that is ending, or at a node that is about to serve.
const LOOK_AGAIN_MS: i64 = 2;

const NO_PROOF: CommandError = CommandError::text("ERR this node cannot tell what has become of these calls");

/// Asks the primary of the session's shard, whichever node that is, for as long as requests wait for one. Returns its recorded replies;
/// `None` if the outcomes stay unknown.
pub(crate) async fn ask(
    context: Arc<ForwardingContext>,
    links: Rc<WorkerLinks>,
    inquiry: OutcomeInquiry,
) -> Option<Vec<u8>> {
    let ha = &context.ha;
    let primary = |view: &View| {
        let primary = view.topology.shards.get(&ShardId(inquiry.shard))?.primary;
        view.endpoint(primary.node)
            .filter(|_| view.topology.is_current(primary) && view.reaches(primary.node))
    };
    let attempts = async {
        loop {
            ha.until(|view| primary(view).is_some()).await;
            let Some(to) = primary(&ha.view()) else { continue };
            tokio::select! {
                answer = attempt(&context, (&links, &to), &inquiry) => match answer {
                    Some(answer) => return answer,
                    None => continue,
                },
                () = ha.until(|view| primary(view).as_ref() != Some(&to)) => {}
            }
        }
    };
    tokio::time::timeout(max_wait(&ha.view()), attempts).await.ok().flatten()
}

/// Asks one node. Returns `None`, after a pause, if that is not the primary or cannot be reached.
async fn attempt(
    context: &ForwardingContext,
    (links, to): (&WorkerLinks, &Endpoint),
    inquiry: &OutcomeInquiry,
) -> Option<Option<Vec<u8>>> {
    let session = links.open(context, to);
    let request = own_request(
        context.core.renamed.as_ref(),
        &NodeCommand::Outcomes.request(&[inquiry.encode().as_bytes()]),
    );
    let Some(mut reply) = exchange(session, &request).await.filter(|reply| refusal_padding(reply).is_none())
    else {
        tokio::time::sleep(ASK_AGAIN).await;
        return None;
    };
    let start = reply.iter().position(|byte| *byte == b'\n').filter(|_| reply[0] == b'$' && reply[1] != b'-');
    reply.truncate(reply.len() - b"\r\n".len());
    Some(start.map(|start| reply.split_off(start + 1)))
}

/// Sends one request as this node, and returns its reply.
async fn exchange(mut session: LinkSession, request: &[u8]) -> Option<Vec<u8>> {
    session.send_state(&UpstreamState::default().encode());
    session.write_all(request).await.ok()?;
    let (mut reply, mut scanner) = (Vec::new(), ReplyScanner::default());
    while scanner.next(&reply).ok()?.is_none() {
        poll_fn(|cx| session.poll_take(cx, &mut reply)).await.then_some(())?;
    }
    Some(reply)
}

/// Answers an inquiry as the primary of its shard, once the lost session has ended here and the log is committed.
///
/// # Errors
/// `NOT_PRIMARY` if the inquirer has to ask again, and another error if the outcomes stay unknown.
pub fn answer_inquiry(
    context: &ForwardingContext,
    inquiry: &[u8],
    session: &mut Session,
    batch: &mut Batch<'_>,
) -> OpResult {
    let inquiry =
        OutcomeInquiry::parse(inquiry).filter(|_| batch.ctx.may_block).ok_or(CommandError::Syntax)?;
    let (gate, log) = (&context.ha.gate, &context.core.log);
    // First: whatever is read below belongs to this tenure, if that still lasts afterwards.
    let (tenure, is_serving) = (gate.tenure(), gate.is_serving());
    let view = context.ha.view();
    let shard = view.topology.shard_of(view.me.node).filter(|(id, shard)| {
        id.0 == inquiry.shard && shard.epoch.0 == log.position().0 && shard.epoch.0 >= inquiry.epoch
    });
    if let Some((_, shard)) = shard.filter(|_| is_serving && context.served.end(inquiry.session)) {
        if shard.recoveries != inquiry.recoveries || view.topology.acks_local() {
            return Err(NO_PROOF);
        }
        let replies = log.outcomes(&inquiry).ok_or(NO_PROOF)?;
        let held = log.held(log.end());
        if gate.is_sound(tenure) {
            batch.output.hold(batch.output.buffer.len(), held);
            session.reply(batch).bulk(&replies);
            return Ok(RunStatus::Done);
        }
    }
    let patience_ms = (view.timing.handover.0 / 1000) as i64;
    match session.postpone(patience_ms, LOOK_AGAIN_MS) {
        true => Ok(RunStatus::NotYet),
        false => Err(CommandError::text(NOT_PRIMARY)),
    }
}
