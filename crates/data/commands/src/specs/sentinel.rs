//! Rows of the commands of Sentinels, which servers with failover built in answer.

use super::row::{ANY_STATE, container, server};
use crate::operation::{SentinelOp, SentinelQuery, ServerOp};
use crate::spec::{Arg, CommandSpec, Flags, internal};

/// Flags common to all Sentinel commands.
const OF_SENTINELS: Flags = Flags::ADMIN.with(internal::ONLY_SENTINEL);
const NAME: &[Arg] = &[Arg::string("master-name")];
const OPTION: Arg = Arg::string("option");
const PARAMETER: Arg = Arg::string("parameter");
const VALUE: Arg = Arg::string("value");

/// Begins the row of a subcommand of SENTINEL.
const fn row(name: &'static str, arity: i16, op: SentinelOp) -> CommandSpec {
    server(name, arity, ServerOp::Sentinel(op)).flags(OF_SENTINELS)
}

/// Commands of Sentinels, by name.
pub const SENTINEL: &[CommandSpec] = &[container("sentinel", -2)
    .flags(OF_SENTINELS)
    .doc("2.8.4", "Groups the commands about the deployment and its failover.")
    .subcommands(SUBCOMMANDS)];

const SUBCOMMANDS: &[CommandSpec] = &[
    row("ckquorum", 3, SentinelOp::Ask(SentinelQuery::Ckquorum))
        .doc("2.8.4", "Tells whether enough nodes can be reached to agree on a failover.")
        .complexity("O(N), N = nodes")
        .args(NAME),
    row("config", -3, SentinelOp::Ask(SentinelQuery::Config))
        .doc("6.2.0", "Gets or sets global parameters.")
        .complexity("O(N), N = parameters")
        .args(&[Arg::one_of(
            "set_or_get",
            &[Arg::block("set_param_value", &[PARAMETER, VALUE]).token("SET"), PARAMETER.token("GET")],
        )]),
    row("debug", -2, SentinelOp::Ask(SentinelQuery::Debug))
        .doc("7.0.0", "Returns the timeouts and intervals of failover, in milliseconds.")
        .complexity("O(N), N = durations")
        .args(&[Arg::block("parameter_value", &[PARAMETER, VALUE]).multiple().optional()]),
    row("failover", 3, SentinelOp::Failover)
        .doc("2.8.4", "Hands the primary's role over to a replica that has all writes.")
        .args(NAME),
    row("flushconfig", 2, SentinelOp::Ask(SentinelQuery::Flushconfig))
        .doc("2.8.4", "Returns OK, because the deployment's configuration is always on disk."),
    row("get-master-addr-by-name", 3, SentinelOp::Ask(SentinelQuery::GetMasterAddrByName))
        .doc("2.8.4", "Returns the address of the primary.")
        .args(NAME),
    CommandSpec::help("sentinel", "Lists the SENTINEL subcommands.", "6.2.0")
        .flags(ANY_STATE.with(internal::ONLY_SENTINEL)),
    row("info-cache", -3, SentinelOp::InfoCache)
        .doc("3.2.0", "Returns the cached INFO of each node, with its age.")
        .complexity("O(N), N = nodes")
        .args(&[Arg::string("nodename").multiple()])
        // It counts keys, as INFO does.
        .flags(OF_SENTINELS.with(internal::ALL_PARTITIONS)),
    row("is-master-down-by-addr", 6, SentinelOp::Ask(SentinelQuery::IsMasterDownByAddr))
        .doc("2.8.4", "Tells whether this node considers the primary at an address to be down.")
        .args(&[
            Arg::string("ip"),
            Arg::integer("port"),
            Arg::integer("current-epoch"),
            Arg::string("runid"),
        ]),
    row("master", 3, SentinelOp::Ask(SentinelQuery::Master))
        .doc("2.8.4", "Describes the primary.")
        .args(NAME),
    row("masters", 2, SentinelOp::Ask(SentinelQuery::Masters))
        .doc("2.8.4", "Describes the primary, in a list with one entry."),
    row("monitor", 6, SentinelOp::Ask(SentinelQuery::Monitor))
        .doc("2.8.4", "Returns an error, because a node cannot monitor other servers.")
        .args(&[Arg::string("name"), Arg::string("ip"), Arg::integer("port"), Arg::integer("quorum")]),
    row("myid", 2, SentinelOp::Ask(SentinelQuery::Myid)).doc("6.2.0", "Returns the id of this node."),
    row("pending-scripts", 2, SentinelOp::Ask(SentinelQuery::PendingScripts))
        .doc("2.8.4", "Returns an empty list, because nodes run no notification scripts."),
    row("remove", 3, SentinelOp::Ask(SentinelQuery::Remove))
        .doc("2.8.4", "Returns an error, because a node always monitors its own deployment.")
        .args(NAME),
    row("replicas", 3, SentinelOp::Ask(SentinelQuery::Replicas))
        .doc("5.0.0", "Describes the replicas.")
        .complexity("O(N), N = replicas")
        .args(NAME),
    row("reset", 3, SentinelOp::Reset)
        .doc("2.8.4", "Announces the replicas and the other nodes to subscribers again.")
        .complexity("O(N), N = nodes")
        .args(&[Arg::pattern("pattern")]),
    row("sentinels", 3, SentinelOp::Ask(SentinelQuery::Sentinels))
        .doc("2.8.4", "Describes the other nodes as Sentinels.")
        .complexity("O(N), N = nodes")
        .args(NAME),
    row("set", -5, SentinelOp::Ask(SentinelQuery::Set))
        .doc("2.8.4", "Accepts a parameter only if the given value is its current value.")
        .complexity("O(N), N = parameters")
        .args(&[Arg::string("master-name"), Arg::block("option_value", &[OPTION, VALUE]).multiple()]),
    row("simulate-failure", -3, SentinelOp::Ask(SentinelQuery::SimulateFailure))
        .doc("3.2.0", "Returns an error, because simulated crashes are not supported.")
        .args(&[Arg::one_of(
            "mode",
            &[
                Arg::pure_token("crash-after-election", "CRASH-AFTER-ELECTION"),
                Arg::pure_token("crash-after-promotion", "CRASH-AFTER-PROMOTION"),
                Arg::pure_token("help", "HELP"),
            ],
        )
        .optional()
        .multiple()]),
    row("slaves", 3, SentinelOp::Ask(SentinelQuery::Replicas))
        .doc("2.8.0", "Describes the replicas.")
        .complexity("O(N), N = replicas")
        .deprecated("5.0.0", "`SENTINEL REPLICAS`")
        .args(NAME),
];
