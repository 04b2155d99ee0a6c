//! The role that this server reports, derived from its view of the deployment.

use crate::state::Shared;
use redoubt_engine::client::{Client, flag};
use redoubt_ha::TimeSpan;
use redoubt_node::{Role, View};
use redoubt_replicator::ReportedRole;

/// Returns the role that this server currently reports.
pub(crate) fn reported_role(shared: &Shared) -> ReportedRole {
    let linked = || shared.replication.is_linked();
    match &shared.ha {
        None if shared.follows() => ReportedRole::Replica,
        None => ReportedRole::Primary,
        // A lease may be over before anybody has drawn the consequences.
        Some(ha) => in_deployment(&ha.view(), ha.gate.lease_left() > TimeSpan(0), linked()),
    }
}

/// True if this client is shown a primary without replicas. A deployment that follows another server takes no writes, so it
/// shows its real roles on the service port too.
pub(crate) fn shows_sole_primary(shared: &Shared, client: &Client) -> bool {
    client.has(flag::SERVICE) && shared.replication.shown_outside().is_none()
}

/// True if INFO has to tell this client that the node is never promoted, and is no replica to read from.
///
/// The Sentinels of a followed server take the node for one of its replicas. They cannot promote it, and would try again for ever
/// instead of choosing another. They also remember it after it has stopped following, so they are known by the name that they give
/// their connections too.
pub(crate) fn is_hidden_from_sentinels(shared: &Shared, client: &Client) -> bool {
    shared.ha.is_some() && (shared.replication.shown_outside().is_some() || is_from_sentinel(client))
}

/// True if a client has the name that Redis's Sentinel gives its connection for commands.
pub(crate) fn is_from_sentinel(client: &Client) -> bool {
    let name = client.name.lock();
    name.starts_with(b"sentinel-") && name.ends_with(b"-cmd")
}

fn in_deployment(view: &View, is_live: bool, linked: bool) -> ReportedRole {
    // The primary of a deployment has a link only while the deployment follows a primary outside of it.
    if linked {
        return ReportedRole::Replica;
    }
    if is_live && matches!(view.role, Role::Primary { serving: true, .. }) {
        return ReportedRole::Primary;
    }
    let others = view.primary().filter(|primary| primary.node != view.me.node);
    let (host, port) = others.map_or_else(|| ("?".into(), 0), |primary| (primary.host, primary.port));
    ReportedRole::Lonely { host, port }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::Epoch;
    use redoubt_sentinel::sample;

    #[test]
    fn only_who_serves_calls_itself_primary() {
        let mut view = sample(1);
        let lonely = ReportedRole::Lonely { host: "?".into(), port: 0 };
        for (role, is_live, expected) in [
            (Role::Primary { epoch: Epoch(3), serving: true }, true, ReportedRole::Primary),
            (Role::Primary { epoch: Epoch(3), serving: true }, false, lonely.clone()),
            (Role::Primary { epoch: Epoch(3), serving: false }, true, lonely.clone()),
            (Role::Nobody, false, lonely),
        ] {
            view.role = role;
            assert_eq!(in_deployment(&view, is_live, false), expected, "{role:?} {is_live}");
        }
    }

    #[test]
    fn others_name_the_primary() {
        let mut view = sample(2);
        assert_eq!(in_deployment(&view, false, true), ReportedRole::Replica);
        view.role = Role::Nobody;
        let expected = ReportedRole::Lonely { host: "10.0.0.1".into(), port: 6379 };
        assert_eq!(in_deployment(&view, false, false), expected);
    }
}
