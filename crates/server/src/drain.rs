//! Sends clients to other nodes: when this server stops, and when it has another role than they have read.
//! `net/drain_plan.rs` chooses the moment at which each connection closes.

use crate::role::reported_role;
use crate::state::Shared;
use redoubt_engine::client::{Client, DrainLimits, Mail, flag};
use redoubt_replicator::ReportedRole;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Least time that requests which have begun get for their replies.
const GRACE: Duration = Duration::from_secs(1);

/// Time for sending the errors of the requests that were given up.
const LAST_ERRORS: Duration = Duration::from_millis(500);

/// Least time for which a former primary redirects clients, if its address ends with it.
const REDIRECTING: Duration = Duration::from_secs(2);

/// The name of StackExchange.Redis, which reads a server's role when it connects and then only once a minute.
const ROLE_READER: &[u8] = b"SE.Redis";

/// Makes this node unready, and waits `ha-drain-delay` for balancers to notice. A primary hands over first, for those that
/// check the role. The node remains a full member meanwhile.
pub(crate) fn await_balancers(shared: &Shared, is_hurried: impl Fn() -> bool) {
    let Some(ha) = shared.ha.as_ref().filter(|ha| ha.announce_stop()) else { return };
    let serve_for = |time| ha.wait_for(time, || is_hurried() || *shared.stop.borrow());
    // In a quick rolling restart the Raft leader has just stopped. Clients with short timeouts would repeat the held writes.
    serve_for(ha.handover_wait());
    let (mut delay, dns_cache) = (shared.values().ha.drain_delay, shared.values().ha.dns_cache);
    let has_successor = || ha.gate.leads() && ha.view().may_fail_over(None).is_ok();
    if !dns_cache.is_zero() && has_successor() {
        let left = dns_cache.saturating_sub(ha.last_arrival.lock().elapsed());
        tracing::info!(
            "This node hands over in {left:.0?}, when DNS has the addresses of all nodes (ha-dns-cache)"
        );
        ha.wait_for(left, || is_hurried() || *shared.stop.borrow() || !has_successor());
        delay = delay.max(REDIRECTING);
    }
    if delay.is_zero() || is_hurried() {
        return;
    }
    if shared.serves()
        && let Err(why) = ha.fail_over_blocking(None)
    {
        tracing::info!("This node stays the primary until it leaves: {why}");
    }
    tracing::info!("This node is unready, and serves for {delay:?} more while balancers notice");
    serve_for(delay);
}

/// True for the connection of an application, as opposed to the links that the server needs until its end.
pub(crate) fn is_application(client: &Client) -> bool {
    let links = [flag::NODE, flag::REPLICA, flag::PRIMARY, flag::INTERNAL, flag::SHUTS_DOWN];
    !links.into_iter().any(|kind| client.has(kind))
}

/// Returns the limits of connections that run requests for `timeout`, and then have `grace` for the replies.
fn limits_in(timeout: Duration, grace: Duration) -> DrainLimits {
    let deadline = Instant::now() + timeout;
    DrainLimits { deadline, give_up: deadline + grace.max(GRACE) }
}

fn begin(client: &Client, limits: DrainLimits) {
    client.set(flag::DRAINING, true);
    client.mailbox.post(Mail::Drain(limits));
}

/// Closes the chosen connections, and waits until they have closed. They run requests for up to `timeout`, and then have
/// `shutdown-timeout` for answering those that have begun. `is_hurried` cuts both short.
pub(crate) fn close_connections(
    shared: &Shared,
    is_chosen: impl Fn(&Client) -> bool,
    timeout: Duration,
    is_hurried: impl Fn() -> bool,
) {
    let (mut limits, mut are_new) = (limits_in(timeout, shared.values().shutdown_timeout), true);
    while !*shared.stop.borrow() {
        let shortest = limits_in(Duration::ZERO, GRACE);
        if shortest.give_up < limits.give_up && is_hurried() {
            (limits, are_new) = (shortest, true);
        }
        let mut open = 0;
        for client in shared.clients.iter().filter(|client| is_chosen(client)) {
            open += 1;
            if are_new || !client.has(flag::DRAINING) {
                begin(&client, limits);
            }
        }
        if open == 0 {
            return;
        }
        if limits.give_up.elapsed() > LAST_ERRORS {
            return tracing::warn!("{open} connections have not closed in time, and may lose replies");
        }
        are_new = false;
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Moves the present clients to other nodes, but keeps the ports open. For a node that may be removed from its deployment before
/// it stops, after which it cannot forward.
pub fn release_clients(shared: &Shared, is_hurried: impl Fn() -> bool) {
    await_balancers(shared, &is_hurried);
    if !is_hurried() {
        let (values, now_ms) = (shared.values(), redoubt_clock::unix_ms());
        let is_chosen = |client: &Client| is_application(client) && client.created_ms <= now_ms;
        close_connections(shared, is_chosen, values.ha.drain_timeout, is_hurried);
    }
}

/// The roles that a node last showed on its ordinary port and on its service port: true for a primary.
#[derive(Default)]
pub(crate) struct ShownRoles(Option<[bool; 2]>);

impl ShownRoles {
    /// Closes the connections of libraries that rely on the role of their port, if that has changed.
    pub(crate) fn close_stale_clients(&mut self, shared: &Shared) {
        if shared.ha.is_none() {
            return;
        }
        let now =
            [reported_role(shared) == ReportedRole::Primary, shared.replication.shown_outside().is_none()];
        let Some(before) = self.0.replace(now).filter(|before| *before != now) else { return };
        let limits = limits_in(shared.values().ha.drain_timeout, shared.values().shutdown_timeout);
        for client in
            shared.clients.iter().filter(|client| is_application(client) && is_stack_exchange(client))
        {
            let port = usize::from(client.has(flag::SERVICE));
            if before[port] != now[port] && !client.has(flag::SENTINEL) && !client.has(flag::DRAINING) {
                begin(&client, limits);
            }
        }
    }
}

/// True for StackExchange.Redis. Before version 2.7 it names itself only in the default name of its connections.
pub(crate) fn is_stack_exchange(client: &Client) -> bool {
    let names = [&client.lib_name, &client.name];
    names.iter().any(|name| name.lock().windows(ROLE_READER.len()).any(|part| part == ROLE_READER))
}
