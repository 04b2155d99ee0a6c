//! Rows of the commands on replication.

use super::row::{ADMIN_ANY_STATE, NOSCRIPT_ANY_STATE, server};
use crate::operation::{ReplicationOp, ServerOp};
use crate::spec::{Arg, Categories, CommandSpec, Flags, internal};

const DANGEROUS: Categories = Categories::DANGEROUS;
const TARGET: &[Arg] = &[Arg::one_of(
    "args",
    &[
        Arg::block("host-port", &[Arg::string("host"), Arg::integer("port")]),
        Arg::block("no-one", &[Arg::pure_token("no", "NO"), Arg::pure_token("one", "ONE")]),
    ],
)];
const FOLLOWS: Flags = Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::STALE).with(Flags::NO_ASYNC_LOADING);

/// Commands on replication, by name.
pub const REPLICATION: &[CommandSpec] = &[
    server("failover", -1, ServerOp::Replication(ReplicationOp::Failover))
        .flags(Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::STALE))
        .categories(DANGEROUS)
        .doc("6.2.0", "Hands this server's role over to one of its replicas.")
        .args(&[
            Arg::block(
                "target",
                &[Arg::string("host"), Arg::integer("port"), Arg::pure_token("force", "FORCE").optional()],
            )
            .token("TO")
            .optional(),
            Arg::pure_token("abort", "ABORT").optional(),
            Arg::integer("milliseconds").token("TIMEOUT").optional(),
        ]),
    server("psync", -3, ServerOp::Replication(ReplicationOp::Psync))
        // The handler decides: a deployment has a stream for its nodes while it copies from a server outside of it.
        .flags(
            Flags::ADMIN
                .with(Flags::NOSCRIPT)
                .with(Flags::NO_ASYNC_LOADING)
                .with(Flags::NO_MULTI)
                .with(internal::WHILE_LOADING),
        )
        .categories(DANGEROUS)
        .doc("2.8.0", "Starts or resumes replication. Replicas send it to their primary.")
        .complexity("")
        .args(&[Arg::string("replicationid"), Arg::integer("offset")]),
    server("replconf", -1, ServerOp::Replication(ReplicationOp::Replconf))
        .flags(ADMIN_ANY_STATE.with(Flags::ALLOW_BUSY))
        .categories(DANGEROUS)
        .doc("3.0.0", "Sets options of a replication link. Replicas send it to their primary."),
    server("replicaof", 3, ServerOp::Replication(ReplicationOp::Replicaof))
        .flags(FOLLOWS)
        .categories(DANGEROUS)
        .doc("5.0.0", "Makes this server or deployment a replica of another server, or ends that.")
        .args(TARGET),
    server("role", 1, ServerOp::Replication(ReplicationOp::Role))
        .flags(NOSCRIPT_ANY_STATE.with(Flags::FAST).with(internal::SENTINEL))
        .categories(Categories::ADMIN.with(DANGEROUS))
        .doc("2.8.12", "Returns the server's replication role, with its primary or its replicas."),
    server("slaveof", 3, ServerOp::Replication(ReplicationOp::Replicaof))
        .flags(FOLLOWS)
        .categories(DANGEROUS)
        .doc("1.0.0", "Makes this server a replica of another server, or ends that.")
        .deprecated("5.0.0", "`REPLICAOF`")
        .args(TARGET),
    server("sync", 1, ServerOp::Replication(ReplicationOp::Sync))
        .flags(Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::NO_ASYNC_LOADING).with(Flags::NO_MULTI))
        .categories(DANGEROUS)
        .doc("1.0.0", "Starts replication with a full sync. Replicas send it to their primary.")
        .complexity(""),
];

/// Commands that wait for replicas, by name.
pub const WAITING: &[CommandSpec] = &[
    server("wait", 3, ServerOp::Replication(ReplicationOp::Wait))
        .flags(Flags::BLOCKING)
        .categories(Categories::CONNECTION)
        .doc("3.0.0", "Waits until the given number of replicas have this connection's writes.")
        .args(&[Arg::integer("numreplicas"), Arg::integer("timeout")])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"]),
    server("waitaof", 4, ServerOp::Replication(ReplicationOp::Waitaof))
        .flags(Flags::BLOCKING)
        .categories(Categories::CONNECTION)
        .doc("7.2.0", "Waits until this connection's writes are in local or replicas' append-only files.")
        .args(&[Arg::integer("numlocal"), Arg::integer("numreplicas"), Arg::integer("timeout")])
        .tips(&["request_policy:all_shards", "response_policy:agg_min"]),
];
