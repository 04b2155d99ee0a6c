//! Settings: failover built in. They are Redoubt's own; docs/failover.md and docs/membership.md explain them together.

use super::*;

pub(super) const GROUP: Group = Group { title: "High availability", rows: ROWS };

/// Checks that the text is empty or the address of a server.
fn source(text: &str) -> Result<(), String> {
    if text.is_empty() { Ok(()) } else { text.parse::<crate::Source>().map(drop) }
}

const ROWS: &[Setting] = &[
    Setting::new("ha-enabled", ValueKind::Bool, "no")
        .at_start()
        .about("makes this server a node of a deployment: [failover](failover.md)"),
    Setting::new("ha-peers", ValueKind::Text, "")
        .at_start()
        .about("the nodes, as `host:port` of their client ports, or one name that resolves to all"),
    Setting::new("ha-bootstrap-expect", int(1, 1000), "3")
        .at_start()
        .about("nodes that must be running before a deployment begins. A value of 3 or more is raised to a majority of `ha-peers` if it is less than that"),
    Setting::new("ha-joining", ValueKind::Text, "")
        .at_start()
        .about("nodes of `ha-peers` that never begin a deployment, but join one"),
    Setting::new("ha-name", ValueKind::Text, "mymaster").at_start().about("the name for Sentinel clients"),
    Setting::new("ha-port", int(0, 65535), "0")
        .at_start()
        .about("where nodes talk to each other; 0: the client port + 10000"),
    Setting::new("ha-service-port", int(0, 65535), "0")
.at_start()
        .about("a [port](forwarding.md#the-service-port) on which every node presents itself as the primary; 0: none"),
    Setting::new("ha-sentinel-port", int(0, 65535), "26379")
        .at_start()
        .about("the port for Sentinel clients; 0: none"),
    Setting::new("ha-sentinel-auth", ValueKind::Bool, "yes")
        .about("whether Sentinel clients need the password"),
    Setting::new("ha-follow", ValueKind::Text, "")
        .secret()
        .verified(source)
        .about("a server outside of the deployment that it follows: [standby](standby.md), [migration](migration.md#by-hand)"),
    Setting::new("ha-follow-users", ValueKind::Bool, "yes").about("a standby copies the [users](standby.md#users) of the deployment that it follows"),
    Setting::new("ha-follow-nodes", ValueKind::Text, "").passing().about("the id and the nodes of the followed deployment; a standby sets it itself"),
    Setting::new("ha-follow-copied", ValueKind::Text, "").passing().about("the users that a standby has copied; it sets this itself"),
    Setting::new("ha-last-loss-time", int(0, i64::MAX), "0").passing().about("Unix time at which the deployment [may have lost acknowledged writes](recovery.md#lost-writes); it sets this itself, and 0 ends the warning"),
    Setting::new("ha-acks", ValueKind::Choice(&["in-sync", "local"]), "in-sync")
        .about("when a write is acknowledged: when all nodes in sync have it, or at once"),
    Setting::new("ha-node-timeout", int(100, 600_000), "500")
        .at_start()
        .about("milliseconds of silence after which a node counts as dead"),
    Setting::new("ha-replica-timeout", int(0, 600_000), "0")
        .at_start()
        .about("milliseconds that writes wait for a replica that lags; 0: twice `ha-node-timeout`, or [less](failures.md#a-slow-replica) if the shard can do without that replica"),
    Setting::new("ha-stall-timeout", int(0, 3_600_000), "0")
        .at_start()
        .about("milliseconds that the threads for clients may hang; 0: 20 times `ha-node-timeout`"),
    Setting::new("ha-forget-timeout", int(0, i64::MAX), "0")
        .at_start()
        .about("milliseconds after which a silent node is forgotten, at least twice `ha-node-timeout`; 0: never"),
    Setting::new("ha-identity", ValueKind::Text, "")
        .at_start()
        .about("a text that only the nodes of [one deployment](membership.md#which-nodes-belong-together) have"),
    Setting::new("ha-fork", ValueKind::Text, "")
        .at_start()
        .about("a new text here turns [copied folders](membership.md#copies-of-a-deployment) into a deployment of their own"),
    Setting::new("ha-backlog-max", ValueKind::Memory { min: 0, max: i64::MAX as _ }, "0")
        .about("the most writes that are kept for a [member that is away](failures.md#a-node-that-returns); 0: by the data and the free memory"),
    Setting::new("ha-script-timeout", int(-1, 86_400_000), "-1")
        .about("milliseconds after which a primary is replaced whose script has written and still runs; -1: 6 times `busy-reply-threshold`, at least 30000; 0: never"),
    Setting::new("ha-verify-interval", int(0, 31_536_000), "3600")
        .about("seconds between two [comparisons](repair.md#copies-that-differ) of a shard's copies; 0: only on request"),
    Setting::new("ha-control-format", int(1, 4), "4")
        .about("the latest format that this node lets its deployment switch to; an earlier one keeps a [rollback](upgrading.md#rolling-back) possible"),
    Setting::new("ha-drain-delay", int(-1, 3_600_000), "-1")
        .about("milliseconds that a [stopping node](restarts.md#stopping-a-node) serves while unready; -1: 3000 with an `http-port`, else 0"),
    Setting::new("ha-dns-cache", int(0, 3_600_000), "0").about("milliseconds after the start of a node before a [stopping primary](restarts.md#stopping-a-node) hands over"),
Setting::new("ha-drain-timeout", int(0, 3_600_000), "3000")
        .about("milliseconds that a connection which is to close may go on running requests"),
    Setting::new("ha-route", ValueKind::Choice(&["auto", "forward", "redirect", "off"]), "auto")
        .about("what a replica does with commands for the primary: [forwarding](forwarding.md)"),
    Setting::new("ha-one-server", ValueKind::Bool, "no")
        .about("the service port presents the whole deployment as [one standalone server](one-server.md)"),
    Setting::new("ha-announce-clients", ValueKind::Text, "").verified(address)
        .at_start()
        .about("`host:port` where clients reach this node, if not where it listens"),
    Setting::new("ha-announce-peers", ValueKind::Text, "").verified(address)
        .at_start()
        .about("`host:port` where nodes reach this node, if not where it listens"),
    Setting::new("ha-witness", ValueKind::Bool, "no").at_start().about(
        "makes this node a [witness](failover.md#two-servers-and-a-witness), which votes and holds no data",
    ),
    Setting::new("ha-zone", ValueKind::Text, "")
        .at_start()
        .about("the failure zone of this node; copies are spread over zones"),
];
