//! Collects the facts for `placement`, and carries out its decision for a call that the session admits.

use crate::routing::client_modes::{ForwardingState, routing_of};
use crate::routing::commands::{asks_for_time, kills_own_script, subscribes};
use crate::routing::placement::{CallTraits, ClientTraits, LATE, Placement, place, place_in_cluster};
use crate::routing::slots;
use crate::{ForwardingContext, traits_of};
use redoubt_commands::CommandError;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;
use redoubt_config::{Routing, Values, join_host_port};
use redoubt_engine::admission::errors::{LOADING, NOT_PRIMARY, READ_ONLY, subscribers_only};
use redoubt_engine::client::flag;
use redoubt_engine::commit::stages::{CallStage, reach};
use redoubt_engine::session::{Admission, Multi, Session};
use redoubt_node::{Route, View};
use std::cell::OnceCell;

/// Milliseconds after which a waiting command looks again whether there is a primary.
const LOOK_AGAIN_MS: i64 = 20;
/// The answer to a subscription that has waited too long for this node.
const CATCHING_UP: CommandError = CommandError::text(
    "LOADING This node is catching up with its primary, and takes no subscribers until then",
);

/// Places the calls of one client in one view of the deployment. Admission and the forwarder both ask it.
pub(crate) struct CallRouter<'p> {
    context: &'p ForwardingContext,
    view: &'p View,
    state: &'p ForwardingState,
    values: &'p Values,
    /// The route of calls without a slot.
    route: OnceCell<Route>,
}

impl<'p> CallRouter<'p> {
    pub(crate) fn new(
        context: &'p ForwardingContext,
        view: &'p View,
        state: &'p ForwardingState,
        values: &'p Values,
    ) -> Self {
        CallRouter { context, view, state, values, route: OnceCell::new() }
    }

    /// Returns where a call runs. `slot`: that of its keys, in a cluster.
    ///
    /// # Errors
    /// When it can run nowhere.
    pub(crate) fn place(
        &self,
        session: &Session,
        command: &Command,
        slot: Option<u16>,
    ) -> Result<Placement, CommandError> {
        let CallRouter { context, view, state, values, .. } = *self;
        // The forwarding node sends everything behind a refused request again.
        if state.is_forwarded && session.is_cut_off() {
            return Ok(Placement::SendBack { may_serve: false });
        }
        // The session closes instead of running it.
        if session.has_abandoned(command) {
            return Ok(Placement::Here);
        }
        if session.multi().is_none() && kills_own_script(session, command) {
            return Ok(Placement::Ends);
        }
        let (mut call, client) = (traits_of_call(session, command, slot), self.traits_of_client(session));
        let routing = routing_of(session.client(), values);
        // The node that would run the call does not know that its client has subscribed.
        let is_subscriber = session.subscriber().is_subscribed() && !session.resp3();
        if is_subscriber && routing == Routing::Forward && command.needs.intersects(Needs::REPLY) {
            return Err(subscribers_only(command.full_name));
        }
        if subscribes(command) && routing == Routing::Forward && (view.is_starting() || view.is_behind()) {
            return Ok(Placement::CatchUp);
        }
        let Some(slot) = slot else {
            if command.needs.intersects(Needs::HEALTH) && self.asks_primary_for_health(session) {
                // A subscriber's reply has another form, and this node's disk does not concern it.
                return Ok(if session.subscriber().is_restricted() {
                    Placement::Ends
                } else {
                    Placement::Forward
                });
            }
            // Another node has acknowledged the message, so no state of this one may refuse it.
            if state.tells_messages && command.full_name == "publish" {
                return Ok(Placement::Ends);
            }
            if session.subscriber().is_restricted() || state.tells_messages {
                return Ok(Placement::Here);
            }
            // Keys expire by the primary's clock, and clients compute expiries from TIME.
            if routing == Routing::Forward
                && asks_for_time(session, command)
                && self.has_primary_clock(session)
            {
                call.needs |= Needs::PRIMARY;
            }
            return match place(call, client, self.route.get_or_init(|| view.route()), routing) {
                // An empty reply would pass for the deployment's.
                Placement::Here if view.awaits_first_sync && call.needs.intersects(Needs::READ) => {
                    Err(LOADING)
                }
                placement => Ok(placement),
            };
        };
        if let Some(placement) = slots::place_while_moving(context, state, session, slot)? {
            return Ok(placement);
        }
        let route = slots::slot_route(context, state, session, (command, call), (view, slot), values)?;
        Ok(place_in_cluster(call, client, route, routing))
    }

    /// True if the client's PING is to say whether its commands would work, which only the primary knows.
    fn asks_primary_for_health(&self, session: &Session) -> bool {
        session.client().has(flag::SERVICE)
            && session.multi().is_none()
            && !self.traits_of_client(session).reads_replicas
            && (self.view.shard().is_some() || !self.view.has_primary())
    }

    /// True if a primary is to answer TIME. On the ordinary port of a node that has lost its deployment, tools get the node's own time.
    fn has_primary_clock(&self, session: &Session) -> bool {
        !self.state.is_forwarded
            && (session.client().has(flag::SERVICE) || (self.view.shard().is_some() && !self.view.is_cut_off))
    }

    fn traits_of_client(&self, session: &Session) -> ClientTraits {
        ClientTraits {
            is_forwarded: self.state.is_forwarded,
            reads_replicas: self.state.reads_replica(session, self.view) && !self.values.ha.is_witness,
            tracks: session.client().has(flag::TRACKING) && !session.client().has(flag::ONE_SERVER),
            knows_redirect: session.client().has(flag::CAPA_REDIRECT),
        }
    }
}

fn traits_of_call(session: &Session, command: &Command, slot: Option<u16>) -> CallTraits {
    let (is_exec, transaction) =
        (matches!(command.spec.run, Run::Engine(EngineOp::Exec)), session.transaction());
    let is_doomed = session.multi().is_some_and(Multi::is_doomed);
    let watches_there = is_exec && session.multi().is_some() && transaction.has_remote_watches();
    CallTraits {
        needs: session.needs(command) | if watches_there { Needs::PRIMARY } else { Needs::empty() },
        is_exec,
        is_watch: matches!(command.spec.run, Run::Engine(EngineOp::Watch)),
        queues: session.multi().is_some() && !is_exec,
        is_void: is_exec && (transaction.has_lost_watches() || (slot.is_none() && is_doomed)),
    }
}

/// Decides what happens to a command while this node is not the serving primary, or, in a cluster, has not the `slot` of its
/// keys. None: this node judges it as usual.
///
/// # Errors
/// The error for the client, mostly a redirection.
#[cold]
pub fn route_call(
    context: &ForwardingContext,
    state: &ForwardingState,
    session: &mut Session,
    call: (&'static Command, Option<u16>),
    values: &Values,
) -> Result<Option<Admission>, CommandError> {
    let ha = &context.ha;
    admit_in_view((context, &ha.view()), state, session, call, values).map_err(|error| ha.explain(error))
}

fn admit_in_view(
    (context, view): (&ForwardingContext, &View),
    state: &ForwardingState,
    session: &mut Session,
    (command, slot): (&'static Command, Option<u16>),
    values: &Values,
) -> Result<Option<Admission>, CommandError> {
    let patience_ms = (view.timing.handover.0 / 1000) as i64;
    if slot.is_some() {
        reach(CallStage::Admitted, "route");
    }
    let placement = CallRouter::new(context, view, state, values).place(session, command, slot)?;
    if matches!(placement, Placement::Down(_) | Placement::Wait) && state.forwards(session.client(), values) {
        session.client().set(flag::NEEDS_PRIMARY, true);
        if !view.has_primary()
            && context.outage.closes_instead(session.client(), || traits_of(command).blocks)
        {
            // The outage ends this wait, one way or the other.
            return await_route(session, 4 * patience_ms, CommandError::text(LATE));
        }
    }
    match placement {
        Placement::Here => Ok(None),
        Placement::Ends => Ok(Some(Admission::Run)),
        Placement::Queue => Ok(Some(Admission::Queue)),
        Placement::Forward => Ok(Some(Admission::Forward)),
        Placement::Wait if slot.is_some() => await_route(session, 2 * patience_ms, slots::LATE),
        Placement::Wait => await_route(session, 2 * patience_ms, CommandError::text(LATE)),
        Placement::CatchUp => await_route(session, 2 * patience_ms, CATCHING_UP),
        Placement::SendBack { may_serve } => admit_forwarded(session, may_serve, patience_ms),
        Placement::Tell(to) => Err(CommandError::owned(match slot {
            Some(slot) => slots::redirection(view, slot, &to, values),
            None => format!("REDIRECT {}", join_host_port(&to.host, to.port)),
        })),
        Placement::Down(why) => Err(down(why)),
        Placement::ReadOnly => Err(READ_ONLY),
    }
}

/// Admits a command that another node has forwarded: it runs here or is refused, but is not forwarded again. `may_serve`: this
/// node may be the one that runs it, in a moment.
fn admit_forwarded(
    session: &mut Session,
    may_serve: bool,
    patience_ms: i64,
) -> Result<Option<Admission>, CommandError> {
    let refusal = CommandError::text(NOT_PRIMARY);
    let admitted = if may_serve { await_route(session, patience_ms, refusal) } else { Err(refusal) };
    if admitted.is_err() {
        session.cut_off();
    }
    admitted
}

/// Makes the command wait until it is clear where it belongs, up to a limit.
fn await_route(
    session: &mut Session,
    limit_ms: i64,
    late: CommandError,
) -> Result<Option<Admission>, CommandError> {
    if session.await_primary(limit_ms, LOOK_AGAIN_MS) { Ok(Some(Admission::Wait)) } else { Err(late) }
}

/// The error that a client gets when no node can run its call.
pub fn down(why: &str) -> CommandError {
    CommandError::owned(if why.starts_with("CLUSTERDOWN") {
        why.to_owned()
    } else {
        format!("CLUSTERDOWN {why}")
    })
}
