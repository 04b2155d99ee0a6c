//! Rows of the commands of clusters. A deployment with one shard answers some of them, too; a server by itself says that it is no
//! cluster.

use super::row::{ANY_STATE, NONDETERMINISTIC, container, data, key, server};
use crate::families::generic::slots;
use crate::operation::{ClusterOp, ConnectionOp, ServerOp};
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeyFlags, Propagate, internal};

const ADMIN: Flags = Flags::ADMIN.with(Flags::STALE).with(Flags::NO_ASYNC_LOADING);
/// Flags of commands that read the keys of one slot.
const READS_SLOT: Flags = Flags::STALE.with(internal::ALL_PARTITIONS).with(internal::WALKS);

const NODE_ID: Arg = Arg::string("node-id");
const SLOT: Arg = Arg::integer("slot");
const RANGE: &[Arg] = &[Arg::integer("start-slot"), Arg::integer("end-slot")];
const RANGES: &[Arg] = &[Arg::block("range", RANGE).multiple()];
/// One move of slots, or all.
const TASKS: &[Arg] = &[Arg::string("task-id").token("ID"), Arg::pure_token("all", "ALL")];

/// Begins the row of an administrative CLUSTER subcommand, one that changes something.
const fn change(name: &'static str, arity: i16, op: ClusterOp) -> CommandSpec {
    server(name, arity, ServerOp::Cluster(op)).flags(ADMIN)
}

/// Begins the row of a CLUSTER subcommand that only reports on the cluster, and may run while loading or with stale data.
const fn view(name: &'static str, arity: i16, op: ClusterOp) -> CommandSpec {
    let flags = Flags::STALE.with(internal::WHILE_LOADING);
    change(name, arity, op).flags(flags).tips(NONDETERMINISTIC)
}

/// Commands of clusters, by name.
pub const CLUSTER: &[CommandSpec] = &[
    server("asking", 1, ServerOp::Connection(ConnectionOp::Asking))
        .flags(Flags::FAST)
        .categories(Categories::CONNECTION)
        .doc("3.0.0", "Lets the next command use a slot that this node is importing."),
    container("cluster", -2)
        .doc("3.0.0", "Groups the commands about the nodes of a deployment.")
        .subcommands(SUBCOMMANDS),
    server("clusterscan", -2, ServerOp::Cluster(ClusterOp::Scan))
        .flags(Flags::READONLY)
        .categories(Categories::KEYSPACE)
        .keys(&[key(KeyFlags::NOT_KEY)])
        .doc("9.1.0", "Iterates over the keys of all nodes.")
        .complexity("O(1) per call, O(N) for the whole walk, N = keys")
        .args(&[
            Arg::string("cursor"),
            Arg::pattern("pattern").token("MATCH").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::string("type").token("TYPE").optional(),
            Arg::integer("slot").token("SLOT").optional(),
        ])
        .tips(NONDETERMINISTIC),
    server("readonly", 1, ServerOp::Connection(ConnectionOp::Readonly))
        .flags(ANY_STATE.with(Flags::FAST))
        .categories(Categories::CONNECTION)
        .doc("3.0.0", "Lets a replica answer this connection's reads itself."),
    server("readwrite", 1, ServerOp::Connection(ConnectionOp::Readwrite))
        .flags(ANY_STATE.with(Flags::FAST))
        .categories(Categories::CONNECTION)
        .doc("3.0.0", "Undoes READONLY, so that the primary answers this connection's reads."),
];

const SUBCOMMANDS: &[CommandSpec] = &[
    change("addslots", -3, ClusterOp::Addslots)
        .doc("3.0.0", "Assigns unassigned slots to this node's shard.")
        .complexity("O(N), N = slots")
        .args(&[SLOT.multiple()]),
    change("addslotsrange", -4, ClusterOp::Addslotsrange)
        .doc("7.0.0", "Assigns ranges of unassigned slots to this node's shard.")
        .complexity("O(N), N = slots")
        .args(RANGES),
    change("bumpepoch", 2, ClusterOp::Bumpepoch)
        .doc("3.0.0", "Returns the epoch of this node's shard. The epoch never needs raising.")
        .tips(NONDETERMINISTIC),
    change("cancelslotmigrations", 2, ClusterOp::Cancelslotmigrations)
        .doc("9.0.0", "Cancels running slot migrations. Slots that have moved do not move back.")
        .complexity("O(N), N = moves"),
    view("count-failure-reports", 3, ClusterOp::CountFailureReports)
        .doc("3.0.0", "Counts the nodes that cannot reach the given node.")
        .complexity("O(N), N = nodes")
        .args(&[NODE_ID])
        .flags(Flags::ADMIN.with(Flags::STALE)),
    data("countkeysinslot", 3, slots::count, CommandSpec::EMPTY)
        .flags(READS_SLOT)
        .doc("3.0.0", "Counts the keys in a slot.")
        .args(&[SLOT]),
    change("delslots", -3, ClusterOp::Delslots)
        .doc("3.0.0", "Removes slots from their shard, which leaves them unassigned.")
        .complexity("O(N), N = slots")
        .args(&[SLOT.multiple()]),
    change("delslotsrange", -4, ClusterOp::Delslotsrange)
        .doc("7.0.0", "Removes ranges of slots from their shard, which leaves them unassigned.")
        .complexity("O(N), N = slots")
        .args(RANGES),
    change("failover", -2, ClusterOp::Failover)
        .doc("3.0.0", "Makes this replica the primary, in a planned handover.")
        .args(&[Arg::one_of(
            "options",
            &[Arg::pure_token("force", "FORCE"), Arg::pure_token("takeover", "TAKEOVER")],
        )
        .optional()]),
    data("flushslot", -3, slots::flush, CommandSpec::EMPTY)
        .flags(Flags::WRITE.with(internal::ALL_PARTITIONS))
        .categories(Categories::KEYSPACE.with(Categories::ADMIN).with(Categories::DANGEROUS))
        .propagate(Propagate::Effects)
        .doc("9.0.0", "Removes the keys of a slot.")
        .complexity("O(N), N = keys of the slot")
        .args(&[
            SLOT,
            Arg::one_of("flush-type", &[Arg::pure_token("async", "ASYNC"), Arg::pure_token("sync", "SYNC")])
                .optional(),
        ]),
    change("flushslots", 2, ClusterOp::Flushslots)
        .doc("3.0.0", "Removes all slots from this node's shard, which must have no keys."),
    change("forget", 3, ClusterOp::Forget)
        .doc("3.0.0", "Removes a node that is gone for good.")
        .args(&[NODE_ID]),
    data("getkeysinslot", 4, slots::keys, CommandSpec::EMPTY)
        .flags(READS_SLOT)
        .doc("3.0.0", "Returns the names of keys in a slot.")
        .complexity("O(N), N = keys")
        .args(&[SLOT, Arg::integer("count")])
        .tips(NONDETERMINISTIC),
    change("getslotmigrations", 2, ClusterOp::Getslotmigrations)
        .doc("9.0.0", "Shows the progress of slot migrations from this node.")
        .complexity("O(N), N = moves"),
    view("help", 2, ClusterOp::Help)
        .doc("5.0.0", "Lists the CLUSTER subcommands.")
        .flags(ANY_STATE)
        .tips(&[]),
    view("info", 2, ClusterOp::Info)
        .doc("3.0.0", "Tells whether all slots are served, and by how many nodes."),
    view("keyslot", 3, ClusterOp::Keyslot)
        .doc("3.0.0", "Returns the slot of a key.")
        .complexity("O(N), N = bytes")
        .args(&[Arg::string("key")])
        .tips(&[]),
    view("links", 2, ClusterOp::Links)
        .doc("7.0.0", "Lists the connections to the other nodes.")
        .complexity("O(N), N = nodes"),
    change("meet", -4, ClusterOp::Meet)
        .doc("3.0.0", "Joins this node's deployment with that of another.")
        .history(&[("4.0.0", "Takes the port for nodes.")])
        .args(&[
            Arg::string("ip"),
            Arg::integer("port"),
            Arg::integer("cluster-bus-port").optional().since("4.0.0"),
        ]),
    change("migrateslots", -4, ClusterOp::Migrateslots)
        .doc("9.0.0", "Moves slots of this node to other primaries. Each slot moves atomically.")
        .complexity("O(N), N = keys")
        .args(&[Arg::block(
            "migration-group",
            &[
                Arg::pure_token("slotsrange-token", "SLOTSRANGE"),
                Arg::block("range", RANGE).multiple(),
                Arg::pure_token("node-token", "NODE"),
                NODE_ID,
            ],
        )
        .multiple()]),
    change("migration", -4, ClusterOp::Migration)
        .doc("8.4.0", "Starts, shows or cancels an import of slots from another primary.")
        .complexity("O(N), N = slots")
        .args(&[Arg::one_of(
            "subcommand",
            &[
                Arg::block("import", RANGE).token("IMPORT").multiple(),
                Arg::one_of("cancel", TASKS).token("CANCEL"),
                Arg::one_of("status", TASKS).token("STATUS"),
            ],
        )]),
    view("myid", 2, ClusterOp::Myid).doc("3.0.0", "Returns the id of this node.").tips(&[]),
    view("myshardid", 2, ClusterOp::Myshardid).doc("7.2.0", "Returns the id of this node's shard."),
    view("nodes", 2, ClusterOp::Nodes)
        .doc("3.0.0", "Lists the nodes in the format of Redis Cluster's `nodes.conf`.")
        .complexity("O(N), N = nodes"),
    view("replicas", 3, ClusterOp::Replicas)
        .doc("5.0.0", "Lists the replicas of a primary.")
        .complexity("O(N), N = replicas")
        .args(&[NODE_ID])
        .flags(Flags::ADMIN.with(Flags::STALE)),
    change("replicate", -3, ClusterOp::Replicate)
        .doc("3.0.0", "Makes this node a replica in another node's shard, or starts a new shard.")
        .args(&[Arg::one_of("primary", &[NODE_ID, Arg::pure_token("no-one", "NO ONE")])]),
    change("reset", -2, ClusterOp::Reset)
        .doc("3.0.0", "Lets a node that joined with its own data replace them with the deployment's.")
        .complexity("O(N), N = keys")
        .args(&[Arg::one_of(
            "reset-type",
            &[Arg::pure_token("hard", "HARD"), Arg::pure_token("soft", "SOFT")],
        )
        .optional()])
        .flags(Flags::ADMIN.with(Flags::STALE).with(Flags::NOSCRIPT)),
    change("saveconfig", 2, ClusterOp::Saveconfig)
        .doc("3.0.0", "Returns OK, because the cluster's configuration is always on disk."),
    change("set-config-epoch", 3, ClusterOp::SetConfigEpoch)
        .doc("3.0.0", "Checks the given epoch, on a node that has not joined a cluster yet.")
        .args(&[Arg::integer("config-epoch")]),
    change("setslot", -4, ClusterOp::Setslot)
        .doc("3.0.0", "Begins or ends a migration in which a slot's keys move one by one.")
        .args(&[
            SLOT,
            Arg::one_of(
                "subcommand",
                &[
                    Arg::string("importing").display("node-id").token("IMPORTING"),
                    Arg::string("migrating").display("node-id").token("MIGRATING"),
                    Arg::string("node").display("node-id").token("NODE"),
                    Arg::pure_token("stable", "STABLE"),
                ],
            ),
        ]),
    view("shards", 2, ClusterOp::Shards)
        .doc("7.0.0", "Lists the shards with their slots and nodes.")
        .complexity("O(N), N = nodes")
        .flags(ANY_STATE),
    view("slaves", 3, ClusterOp::Replicas)
        .doc("3.0.0", "Lists the replicas of a primary.")
        .complexity("O(N), N = replicas")
        .deprecated("5.0.0", "`CLUSTER REPLICAS`")
        .args(&[NODE_ID])
        .flags(Flags::ADMIN.with(Flags::STALE)),
    view("slot-stats", -4, ClusterOp::SlotStats)
        .doc("8.0.0", "Counts the keys in slots of this node's shard.")
        .complexity("O(N log N), N = slots")
        .args(&[Arg::one_of(
            "filter",
            &[
                Arg::block("slotsrange", RANGE).token("SLOTSRANGE"),
                Arg::block(
                    "orderby",
                    &[
                        Arg::string("metric"),
                        Arg::integer("limit").token("LIMIT").optional(),
                        Arg::one_of(
                            "order",
                            &[Arg::pure_token("asc", "ASC"), Arg::pure_token("desc", "DESC")],
                        )
                        .optional(),
                    ],
                )
                .token("ORDERBY"),
            ],
        )])
        .flags(ANY_STATE)
        .tips(&["nondeterministic_output", "request_policy:all_shards"]),
    view("slots", 2, ClusterOp::Slots)
        .doc("3.0.0", "Lists ranges of slots with the nodes that serve them.")
        .complexity("O(N), N = nodes")
        .deprecated("7.0.0", "`CLUSTER SHARDS`")
        .history(&[("4.0.0", "Answers the ids of nodes."), ("7.0.0", "Answers more about where nodes are.")])
        .flags(ANY_STATE),
];
