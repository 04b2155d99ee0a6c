//! Admission of calls that another node may have to run: collects the facts for `placement` and carries out its decision.

use super::forward::{ForwardingState, LATE, NOT_PRIMARY, await_route};
use super::ha::View;
use super::placement::{CallTraits, ClientTraits, Placement, place, place_in_cluster};
use super::{Shared, cluster};
use redoubt_commands::CommandError;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;
use redoubt_config::{Values, join_host_port};
use redoubt_engine::client::flag;
use redoubt_engine::errors::READ_ONLY;
use redoubt_engine::session::{Admission, Multi, Session};
use redoubt_engine::stages::{CallStage, reach};

/// Decides what happens to a command while this node is not the serving primary, or, in a cluster, has not the `slot` of its
/// keys. None: this node judges it as usual.
///
/// # Errors
/// The error for the client, mostly a redirection.
#[cold]
pub fn admit(
    shared: &Shared,
    state: &ForwardingState,
    session: &mut Session,
    call: (&'static Command, Option<u16>),
    values: &Values,
) -> Result<Option<Admission>, CommandError> {
    let Some(ha) = &shared.ha else { return Ok(None) };
    admit_in_view((shared, &ha.view()), state, session, call, values).map_err(|error| ha.explain(error))
}

fn admit_in_view(
    (shared, view): (&Shared, &View),
    state: &ForwardingState,
    session: &mut Session,
    (command, slot): (&'static Command, Option<u16>),
    values: &Values,
) -> Result<Option<Admission>, CommandError> {
    // The forwarding node sends everything behind a refused request again.
    if state.relays && session.is_cut_off() {
        return Err(CommandError::text(NOT_PRIMARY));
    }
    let patience_ms = (view.timing.handover.0 / 1000) as i64;
    let is_exec = matches!(command.spec.run, Run::Engine(EngineOp::Exec));
    let is_doomed = session.multi().is_some_and(Multi::is_doomed);
    let watches_there = is_exec && session.multi().is_some() && session.watches_elsewhere();
    let call = CallTraits {
        needs: session.needs(command) | if watches_there { Needs::PRIMARY } else { Needs::empty() },
        is_exec,
        is_watch: matches!(command.spec.run, Run::Engine(EngineOp::Watch)),
        queues: session.multi().is_some() && !is_exec,
        is_void: is_exec && (session.has_lost_watches() || (slot.is_none() && is_doomed)),
    };
    let client = ClientTraits {
        is_relayed: state.relays,
        reads_replicas: state.reads_here && !values.ha.is_witness,
        tracks: session.client().has(flag::TRACKING),
        knows_redirect: session.client().has(flag::CAPA_REDIRECT),
    };
    let placement = match slot {
        None if session.is_restricted() => return Ok(None),
        // A primary that got such a message from its replica would send it to all nodes again.
        None if state.tells_messages => Placement::Here,
        None => place(call, client, view.route(), values.ha.route),
        Some(slot) => {
            reach(CallStage::Admitted, "route");
            if let Some(admitted) = cluster::admit_filling(shared, state, session, slot)? {
                return Ok(admitted);
            }
            let route = cluster::slot_route(shared, state, session, (command, call), (view, slot), values)?;
            place_in_cluster(call, client, route, values.ha.route)
        }
    };
    match placement {
        Placement::Here => Ok(None),
        Placement::Ends => Ok(Some(Admission::Run)),
        Placement::Queue => Ok(Some(Admission::Queue)),
        Placement::Carry => Ok(Some(Admission::Elsewhere)),
        Placement::Wait if slot.is_some() => await_route(session, patience_ms, cluster::LATE),
        Placement::Wait => await_route(session, 2 * patience_ms, LATE),
        Placement::SendBack { may_serve } => admit_relayed(session, may_serve, patience_ms),
        Placement::Tell(to) => Err(CommandError::owned(match slot {
            Some(slot) => cluster::redirection(view, slot, &to, values),
            None => format!("REDIRECT {}", join_host_port(&to.host, to.port)),
        })),
        Placement::Down(why) => Err(down(why)),
        Placement::ReadOnly => Err(READ_ONLY),
    }
}

/// Admits a command that another node has relayed: it runs here or is refused, but is not relayed again. `may_serve`: this
/// node may be the one that runs it, in a moment.
fn admit_relayed(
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

/// The error that a client gets when no node can run its call.
pub fn down(why: &str) -> CommandError {
    CommandError::owned(if why.starts_with("CLUSTERDOWN") {
        why.to_owned()
    } else {
        format!("CLUSTERDOWN {why}")
    })
}
