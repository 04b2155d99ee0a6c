//! Choice of the node that runs a call in a deployment, and of the way there: a pure function.

use redoubt_commands::needs::Needs;
use redoubt_config::Routing;
use redoubt_node::{Endpoint, Route};

/// The answer to a command that has waited too long for a primary.
pub(crate) const LATE: &str = "CLUSTERDOWN no primary could be reached in time";

/// The properties of a call that decide which node runs it: its preconditions (`Needs`) and its role in a transaction
/// (WATCH, queued after MULTI, or EXEC).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallTraits {
    /// Preconditions of the call; for EXEC, those of the queued commands too.
    pub(crate) needs: Needs,
    /// True for EXEC.
    pub(crate) is_exec: bool,
    /// True for WATCH.
    pub(crate) is_watch: bool,
    /// True if the call joins an open MULTI.
    pub(crate) queues: bool,
    /// True for an EXEC that executes nothing: a queued command was refused, or watched keys were lost.
    pub(crate) is_void: bool,
}

/// Properties of a client that the choice of a call's node depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientTraits {
    /// True for a connection on which another node forwards calls of its clients. That node finds the primary by itself.
    pub(crate) is_forwarded: bool,
    /// True after READONLY: replicas answer the client's reads.
    pub(crate) reads_replicas: bool,
    /// True with CLIENT TRACKING: the client caches values and gets invalidations from the node that it reads from.
    pub(crate) tracks: bool,
    /// True if the client understands -REDIRECT (CLIENT CAPA redirect).
    pub(crate) knows_redirect: bool,
}

/// Node that runs a call, or the reason why none does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    /// This node runs the call, if its own rules of admission allow it.
    Here,
    /// This node runs the call whatever its rules say: it changes no data, like the end of an aborted transaction.
    Ends,
    /// The call joins the open MULTI, which is forwarded as a whole.
    Queue,
    /// This node forwards the call and its reply.
    Forward,
    /// The call waits until a primary is known.
    Wait,
    /// The call subscribes, and waits until this node has caught up. Until then it would deliver old messages.
    CatchUp,
    /// The node that forwarded the call is told to find the primary. With `may_serve`, this node first waits a moment, because it
    /// may become primary.
    SendBack { may_serve: bool },
    /// The client gets a redirection to this node.
    Tell(Endpoint),
    /// The call fails with CLUSTERDOWN and this reason.
    Down(&'static str),
    /// The call fails with READONLY, because it writes and this node is a replica.
    ReadOnly,
}

/// Places a call in a deployment whose nodes all have the same data. `route`: where calls on data go now.
pub(crate) fn place(call: CallTraits, client: ClientTraits, route: &Route, routing: Routing) -> Placement {
    let reads = !call.needs.intersects(Needs::PRIMARY);
    if call.is_void {
        return Placement::Ends;
    }
    if !concerns_data(call) || (reads && client.reads_replicas) {
        return Placement::Here;
    }
    if client.is_forwarded {
        return send_back(call, matches!(route, Route::Local | Route::Wait));
    }
    match (routing, route) {
        (Routing::Forward, _) if call.queues => Placement::Queue,
        (Routing::Forward, Route::Down(why)) => Placement::Down(why),
        (Routing::Forward, _) => Placement::Forward,
        (Routing::Redirect, Route::To(primary)) if client.knows_redirect => Placement::Tell(primary.clone()),
        (Routing::Redirect, Route::Down(why)) if client.knows_redirect => Placement::Down(why),
        (Routing::Redirect, _) if client.knows_redirect => Placement::Wait,
        // As a replica of Redis: it answers reads, and no writes.
        _ if call.needs.intersects(Needs::WRITE) => Placement::ReadOnly,
        _ => Placement::Here,
    }
}

/// Places a call on keys of a hash slot. `route`: where calls on this slot go now.
pub(crate) fn place_in_cluster(
    call: CallTraits,
    client: ClientTraits,
    route: Route,
    routing: Routing,
) -> Placement {
    let is_data = call.needs.intersects(Needs::DATA);
    let reads = is_data && !call.needs.intersects(Needs::PRIMARY) && !call.is_exec;
    match route {
        Route::Local => Placement::Here,
        Route::Down(why) => Placement::Down(why),
        Route::To(_) | Route::Wait if client.is_forwarded => send_back(call, route == Route::Wait),
        Route::Wait => Placement::Wait,
        // What another shard has changes unheard of here: a client that caches values has to ask there.
        Route::To(owner) if client.tracks && reads => Placement::Tell(owner),
        Route::To(_) if routing == Routing::Forward && (call.is_exec || is_data) => match call {
            // WATCH inside MULTI is refused where it stands, and without what was watched EXEC does nothing.
            CallTraits { queues: true, is_watch: true, .. } => Placement::Here,
            CallTraits { queues: true, .. } => Placement::Queue,
            CallTraits { is_void: true, .. } => Placement::Ends,
            _ => Placement::Forward,
        },
        Route::To(owner) => Placement::Tell(owner),
    }
}

fn send_back(call: CallTraits, may_serve: bool) -> Placement {
    if call.queues { Placement::Queue } else { Placement::SendBack { may_serve } }
}

/// True if the call needs the data of the deployment, so that not every node can run it.
fn concerns_data(call: CallTraits) -> bool {
    // WATCH inside MULTI is refused where it stands.
    call.needs.intersects(Needs::DATA) && !(call.is_watch && call.queues)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::NodeId;

    const READ: Needs = Needs::READ;
    const WRITE: Needs = Needs::WRITE.union(Needs::LOG).union(Needs::PRIMARY);

    fn other() -> Endpoint {
        Endpoint { node: NodeId(2), host: "b".into(), port: 6379 }
    }

    fn routes() -> [Route; 4] {
        [Route::Local, Route::To(other()), Route::Wait, Route::Down("why")]
    }

    fn calls() -> Vec<CallTraits> {
        let kinds = [(false, false), (true, false), (false, true)];
        let mut all = Vec::new();
        for needs in [Needs::empty(), READ, WRITE, Needs::PRIMARY] {
            for (is_exec, is_watch) in kinds {
                for queues in [false, true].into_iter().filter(|queues| !(*queues && is_exec)) {
                    for is_void in [false, true].into_iter().filter(|is_void| !is_void || is_exec) {
                        all.push(CallTraits { needs, is_exec, is_watch, queues, is_void });
                    }
                }
            }
        }
        all
    }

    fn clients() -> impl Iterator<Item = ClientTraits> {
        (0..16).map(|bits| ClientTraits {
            is_forwarded: bits & 1 != 0,
            reads_replicas: bits & 2 != 0,
            tracks: bits & 4 != 0,
            knows_redirect: bits & 8 != 0,
        })
    }

    /// Every combination, in a deployment and in a cluster.
    fn each(check: impl Fn(CallTraits, ClientTraits, &Route, Routing, Placement, bool)) {
        for call in calls() {
            for client in clients() {
                for route in routes() {
                    for routing in [Routing::Forward, Routing::Redirect, Routing::Off] {
                        let plain = place(call, client, &route, routing);
                        check(call, client, &route, routing, plain, false);
                        let placed = place_in_cluster(call, client, route.clone(), routing);
                        check(call, client, &route, routing, placed, true);
                    }
                }
            }
        }
    }

    #[test]
    fn no_write_stays_where_it_must_not_run() {
        each(|call, _, route, _, placement, in_cluster| {
            let writes = call.needs.intersects(Needs::WRITE) && !(call.is_watch && call.queues);
            if writes && (!in_cluster || *route != Route::Local) {
                assert_ne!(placement, Placement::Here, "{call:?} {route:?}");
            }
        });
    }

    #[test]
    fn a_forwarded_call_is_never_forwarded_again() {
        each(|call, client, _, _, placement, _| {
            if client.is_forwarded {
                let is_other = matches!(placement, Placement::Forward | Placement::Tell(_));
                assert!(!is_other, "{call:?} goes in a circle: {placement:?}");
            }
        });
    }

    #[test]
    fn whoever_forwards_tells_no_client_where_to_go() {
        each(|call, client, _, routing, placement, in_cluster| {
            let is_plain =
                !(client.tracks && in_cluster) && (call.is_exec || call.needs.intersects(Needs::DATA));
            if routing == Routing::Forward && is_plain {
                assert!(!matches!(placement, Placement::Tell(_) | Placement::ReadOnly), "{call:?}");
            }
        });
    }

    #[test]
    fn what_concerns_no_data_stays() {
        let info = CallTraits::default();
        for client in clients() {
            for route in routes() {
                assert_eq!(place(info, client, &route, Routing::Forward), Placement::Here);
            }
        }
    }

    #[test]
    fn the_usual_ways() {
        let (client, to) = (ClientTraits::default(), Route::To(other()));
        let call = |needs| CallTraits { needs, ..CallTraits::default() };
        assert_eq!(place(call(WRITE), client, &to, Routing::Forward), Placement::Forward);
        assert_eq!(place(call(WRITE), client, &to, Routing::Off), Placement::ReadOnly);
        assert_eq!(place(call(READ), client, &to, Routing::Off), Placement::Here);
        assert_eq!(place(call(READ), client, &Route::Down("why"), Routing::Forward), Placement::Down("why"));
        let reader = ClientTraits { reads_replicas: true, ..client };
        assert_eq!(place(call(READ), reader, &to, Routing::Forward), Placement::Here);
        let redirected = ClientTraits { knows_redirect: true, ..client };
        assert_eq!(place(call(READ), redirected, &to, Routing::Redirect), Placement::Tell(other()));
        assert_eq!(
            place_in_cluster(call(READ), client, to.clone(), Routing::Redirect),
            Placement::Tell(other())
        );
        assert_eq!(place_in_cluster(call(READ), client, to, Routing::Forward), Placement::Forward);
        assert_eq!(place_in_cluster(call(WRITE), client, Route::Wait, Routing::Forward), Placement::Wait);
    }
}
