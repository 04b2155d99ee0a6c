//! Settings: cluster. Those that Redis has are explained in
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>, the others in docs/cluster.md.

use super::*;

pub(super) const GROUP: Group = Group { title: "Cluster", rows: ROWS };

const FAILOVER: &str = "a replica takes over only if it has every acknowledged write";
const LINKS: &str = "nodes do not gossip";
const NAMES: &str = "nodes are told apart by address and id";

/// Validates a hostname, with Redis's error texts.
fn host_name(name: &str) -> Result<(), String> {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    match name.len() {
        256.. => Err("Hostnames must be less than 256 characters".into()),
        _ if name.bytes().all(is_part) => Ok(()),
        _ => Err("Hostnames may only contain alphanumeric characters, hyphens or dots".into()),
    }
}

fn node_ids(value: &str) -> Result<(), String> {
    let is_list = redoubt_ha::draining::named(value).is_some();
    is_list
        .then_some(())
        .ok_or_else(|| "it takes ids of nodes, as CLUSTER NODES and CLUSTER MYID tell them".into())
}

fn consent(value: &str) -> Result<(), String> {
    let is_word = ["yes", "no"].iter().any(|word| value.eq_ignore_ascii_case(word));
    let is_id = redoubt_ha::draining::named(value).is_some_and(|nodes| nodes.len() == 1);
    (is_word || is_id).then_some(()).ok_or_else(|| "argument must be 'yes', 'no' or the id of a node".into())
}

const ROWS: &[Setting] = &[
    Setting::new("cluster-enabled", ValueKind::Bool, "no")
        .at_start()
        .about("makes this server a node of a cluster"),
    Setting::new("cluster-shards", int(1, 1000), "3")
        .at_start()
        .about("the number of shards that a new cluster begins with"),
    Setting::new("cluster-replicas-per-shard", int(0, 100), "1").about("the number of replicas that each shard should have"),
    Setting::new("cluster-drain", ValueKind::Text, "").verified(node_ids).about(
        "the ids of the nodes that the cluster should [drain](cluster.md#fewer-nodes), so that you can remove them",
    ),
    Setting::new("cluster-auto-rebalance", ValueKind::Choice(&["auto", "yes", "no"]), "auto").about(
        "whether the cluster moves slots until all shards have equally many. `auto` means yes if the cluster has `ha-peers` and was not made by hand",
    ),
    Setting::new("cluster-moves-may-evict", ValueKind::Text, "no").verified(consent).about(
        "whether the cluster may move slots to a shard that must evict keys to make room for them: `yes` or `no`. A node's id means yes, but only while that node is drained",
    ),
    Setting::new("cluster-require-full-coverage", ValueKind::Bool, "yes")
        .about("all nodes refuse commands while some slots have no live copy"),
    Setting::new("cluster-allow-reads-when-down", ValueKind::Bool, "no")
        .about("nodes still answer reads while the cluster is down because some slots have no live copy"),
    Setting::new("cluster-allow-pubsubshard-when-down", ValueKind::Bool, "yes")
        .about("sharded channels still work while the cluster is down because some slots have no live copy"),
    Setting::new(
        "cluster-preferred-endpoint-type",
        ValueKind::Choice(&["ip", "hostname", "unknown-endpoint"]),
        "ip",
    )
    .about("how redirections and CLUSTER SLOTS name a node"),
    Setting::new("cluster-node-timeout", int(0, i64::MAX / 1000), "15000").about(
        "a shard counts as missing when all its nodes have been silent for this many milliseconds. Failover uses `ha-node-timeout` instead",
    ),
    Setting::new("cluster-port", int(0, 65535), "0")
        .at_start()
        .about("the port for other nodes of a cluster, if `ha-port` is 0"),
    Setting::new("cluster-announce-ip", ValueKind::Text, "")
        .verified(address)
        .of_node()
        .about("the address at which others reach this node; empty: the address that it listens on"),
    Setting::new("cluster-announce-port", int(0, 65535), "0")
        .of_node()
        .about("the port at which clients reach this node; 0: the one it listens on"),
    Setting::new("cluster-announce-bus-port", int(0, 65535), "0")
        .of_node()
        .about("the port at which other nodes reach this node; 0: the one it listens on"),
    Setting::new("cluster-announce-tls-port", int(0, 65535), "0")
        .of_node()
        .about("the port at which clients with TLS reach this node; 0: the one it listens on"),
    Setting::new("cluster-announce-hostname", ValueKind::Text, "")
        .verified(host_name)
        .of_node()
        .about("this node's host name, for `cluster-preferred-endpoint-type hostname`"),
    Setting::new("cluster-announce-human-nodename", ValueKind::Text, "").no_effect(NAMES),
    Setting::new("cluster-config-file", ValueKind::Text, "nodes.conf")
        .at_start()
        .no_effect("raft.redb has what the nodes agree on"),
    Setting::new("cluster-migration-barrier", int(0, I32), "1")
        .about("in a cluster that was made by hand, a shard gives a replica to another shard only if it keeps at least this many"),
    Setting::new("cluster-allow-replica-migration", ValueKind::Bool, "yes")
        .about("whether spare replicas may move to a shard that needs one, or form a new shard"),
    Setting::new("cluster-replica-no-failover", ValueKind::Bool, "no")
        .aliases(&["cluster-slave-no-failover"])
        .no_effect("replica-priority 0 keeps a node from taking over"),
    Setting::new("cluster-replica-validity-factor", int(0, I32), "10")
        .aliases(&["cluster-slave-validity-factor"])
        .no_effect(FAILOVER),
    Setting::new("cluster-link-sendbuf-limit", memory(0, u64::MAX), "0").no_effect(LINKS),
    Setting::new("cluster-compatibility-sample-ratio", int(0, 100), "0")
        .no_effect("a cluster refuses the commands that it cannot run"),
    Setting::new("cluster-slot-migration-handoff-max-lag-bytes", memory(0, I64), "1048576")
        .no_effect("slots change their owner when everything has been sent"),
    Setting::new("cluster-slot-migration-write-pause-timeout", int(0, i64::MAX), "10000")
        .no_effect("a move of slots has fixed time limits"),
    Setting::new("cluster-ping-interval", int(0, i64::MAX), "0").hidden().no_effect("nodes do not gossip"),
    Setting::new("cluster-slot-migration-max-archived-tasks", int(0, i64::MAX), "32")
        .hidden()
        .no_effect("the last 1000 moves of slots are remembered"),
    Setting::new("cluster-slot-migration-sync-buffer-drain-timeout", int(0, i64::MAX), "60000")
        .hidden()
        .no_effect("a move of slots has fixed time limits"),
];
