//! Only a node has the rights of a node, and a user has the same rights through every node.

use fastrand::Rng;
use redoubt_commands::spec::internal;
use redoubt_commands::table::{Audience, table};
use redoubt_replication::NodeCommand;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;
use redoubt_tests::{TestClient, TestReply, TestServer};

const CLUSTER: &[(&str, &str)] =
    &[("ha-route", "forward"), ("cluster-databases", "16"), ("enable-debug-command", "yes")];

/// Returns a call of each command and option that exists for nodes, with arguments that a node would send.
fn internal_calls(deployment: &str, other: &str, slot: i64) -> Vec<String> {
    let mut calls = vec![format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {other} NAME n")];
    for verb in NodeCommand::names() {
        let arguments = match verb {
            "rewind" => format!("redoubt-branch:{}:0 1 key", "0".repeat(40)),
            "member" => format!("{deployment} 0 1 2 1"),
            "messages" | "subscribers" | "in-effect" | "sentinel-port" | "verify" | "room" | "workload"
            | "link" | "committed" | "removal" => deployment.into(),
            "has-reported" => format!("{deployment} 1"),
            "weight" => format!("{deployment} 0-99"),
            "store" => format!("{deployment} 0 1"),
            "redirect" => format!("{deployment} 1 find"),
            "gap" => format!("{deployment} 0"),
            "client" | "compare" => format!("{deployment} LIST"),
            "key-use" => format!("{deployment} lru -"),
            "unblock" => "error".into(),
            "slot-stream" => format!("{deployment} 0 1 9000 9000 1 1 move 9000-9000"),
            "slots-end" => "9000 9000".into(),
            "slots-digest" => "0 0 0".into(),
            "slots-seal" | "outcomes" => "0".into(),
            "shown-slots" => String::new(),
            "part" => format!("{deployment} 2 SLOWLOG LEN"),
            "listen" => format!("{deployment} calls"),
            "slots-kept" => "0 1 0".into(),
            _ => panic!("{verb} needs a call here"),
        };
        calls.push(format!("REPLCONF redoubt 1 {verb} {arguments}"));
    }
    for command in table().seen_by(Audience::Stream).all() {
        if command.spec.flags.has(internal::ONLY_NODES) {
            calls.push(match command.full_name {
                "ft._shardread" => format!("FT._SHARDREAD {slot}-{slot} LIST"),
                "ft._shardwrite" => format!("FT._SHARDWRITE {slot}-{slot} FT._CREATEIFNX i SCHEMA t TAG"),
                "ts._shardread" => format!("TS._SHARDREAD {slot}-{slot} 0 ts.queryindex a=b"),
                name => panic!("{name} needs a call here"),
            });
        }
    }
    calls
}

fn log_in(node: &TestNode, login: &str) -> TestClient {
    let mut client = node.client();
    if !login.is_empty() {
        client.run(login);
    }
    client
}

#[test]
fn no_client_may_send_what_exists_for_nodes() {
    let all = TestDeployment::start_cluster(2, 1, CLUSTER);
    let (primary, replica) = (&all.nodes[all.primary_of(0)], &all.nodes[all.replica_of(0)]);
    let other = all.nodes[all.primary_of(9000)].client().run("CLUSTER MYID").text();
    let calls = internal_calls(&primary.field("ha", "ha_cluster_id"), &other, 0);
    primary.client().run_all(&["ACL SETUSER app on >pw ~* +@all -@admin", "CONFIG SET requirepass secret"]);
    until("all nodes want the password", || {
        all.nodes.iter().all(|node| node.ask("PING").is_some_and(|reply| reply.is_error()))
    });
    for call in &calls {
        for (login, refusal) in [("", "-NOAUTH"), ("AUTH app pw", "-NOPERM"), ("AUTH secret", "-NOPERM")] {
            // A replica moves no slots, whoever asks.
            for node in [primary, replica].into_iter().take(if call.starts_with("CLUSTER") { 1 } else { 2 }) {
                let reply = log_in(node, login).line(call).to_string();
                // As in Redis, a request before the login has ten words at most.
                let is_too_long = login.is_empty() && reply.contains("unauthenticated multibulk length");
                assert!(reply.starts_with(refusal) || is_too_long, "{login:?}, {call}: {reply}");
            }
        }
        let mut client = log_in(primary, "AUTH secret");
        let script =
            [&["EVAL", "return redis.call(unpack(ARGV))", "0"], &call.split(' ').collect::<Vec<_>>()[..]]
                .concat();
        assert!(client.call(&script).is_error(), "in a script: {call}");
        client.run("MULTI");
        client.line(call);
        let replies = client.line("EXEC");
        assert!(replies.is_error() || replies.list()[0].is_error(), "in a transaction: {call}");
    }
    for call in &calls[1..] {
        let mut node = log_in(primary, "AUTH secret");
        node.run("DEBUG MARK-INTERNAL-CLIENT");
        assert!(!node.line(call).to_string().starts_with("-NOPERM"), "a node may send {call}");
    }
}

#[test]
fn a_connection_has_the_rights_of_a_node_only_until_it_acts_for_a_user() {
    let all = TestDeployment::start(3, &[("enable-debug-command", "yes")]);
    let server = &all.nodes[all.primary()];
    server.client().run("ACL SETUSER less on >pw ~* +@all -flushall");
    let of_nodes = format!("REPLCONF redoubt 1 room {}", server.field("ha", "ha_cluster_id"));
    for give_up in ["AUTH less pw", "HELLO 2 AUTH less pw", "RESET"] {
        let mut client = server.client();
        client.run_all(&["DEBUG MARK-INTERNAL-CLIENT", &of_nodes, give_up]);
        assert!(client.line(&of_nodes).text().contains("NOPERM"), "{give_up}");
    }
}

#[test]
fn a_node_sets_the_state_of_its_client_and_ends_its_wait_whatever_the_user_may_do() {
    let all = TestDeployment::start(3, &[]);
    let primary = all.wait_ready();
    let (mut admin, mut client) =
        (all.nodes[(primary + 1) % 3].client(), all.nodes[(primary + 1) % 3].client());
    admin.run_all(&["ACL SETUSER app on >pw ~* +get +blpop", "SELECT 1", "SET k one"]);
    let id = client.run("CLIENT ID").int();
    client.run_all(&["SELECT 1", "HELLO 2 AUTH app pw SETNAME worker"]);
    assert_eq!(client.line("GET k").text(), "one");
    client.send(&["BLPOP", "queue", "0"]).unwrap();
    until("it waits", || all.nodes[primary].field("clients", "blocked_clients") == "1");
    until("it is unblocked", || admin.line(&format!("CLIENT UNBLOCK {id} ERROR")).int() == 1);
    assert!(client.read().unwrap().text().starts_with("UNBLOCKED"));
    client.run("RESET");
    assert!(client.line("GET k").is_nil());
}

const RULES: &[&str] = &[
    "+@read",
    "+@write",
    "+@scripting",
    "+@transaction",
    "+@connection",
    "+@pubsub",
    "+@keyspace",
    "+@search",
    "+@all",
    "-@dangerous",
    "-@connection",
    "-@write",
    "-@slow",
    "-select",
    "-ping",
    "-echo",
    "-unwatch",
    "-get",
    "-del",
    "-mget",
    "-mset",
    "-publish",
    "-client|setname",
    "-dbsize",
    "-keys",
    "-scan",
    "-eval",
    "-evalsha",
    "~*",
    "~a*",
    "%R~b*",
    "%W~b*",
    "%R~*",
    "&*",
    "&a*",
    "db=0",
    "db=0,1",
    "(+get ~b*)",
    "(+@write ~c*)",
    "%RW~*",
    "(~c(x) +get)",
    "+set|a ~* +@all",
];

/// `K` stands for a key of the user's hash slot, and `X` for a key of any slot.
const CALLS: &[&str] = &[
    "GET K",
    "SET K v",
    "SET K v GET",
    "DEL K K",
    "MGET K K",
    "RENAME K K",
    "COPY K K DB 1",
    "MOVE K 2",
    "LPUSH K 1",
    "BLPOP K 0.001",
    "SORT K BY nosort GET #",
    "EXPIRE K 100",
    "JSON.SET K $ 1",
    "SELECT 0",
    "SELECT 1",
    "SELECT 2",
    "PING",
    "ECHO e",
    "UNWATCH",
    "PUBLISH K m",
    "SPUBLISH K m",
    "TIME",
];
/// Calls that a cluster takes neither in a script nor in a transaction.
const PLAIN_CALLS: &[&str] = &[
    "MGET X X X",
    "MSET X 1 X 2",
    "DEL X X",
    "EXISTS X X",
    "DBSIZE",
    "KEYS *",
    "SCAN 0",
    "RANDOMKEY",
    "FLUSHDB",
    "WATCH K",
    "CLIENT SETNAME n",
    "HELLO 2 SETNAME h",
    "SCRIPT LOAD return",
    "FUNCTION LIST",
    "FT.SEARCH i *",
    "FT.INFO i",
    "FT._LIST",
    "WAIT 0 0",
];

const SCRIPT: &str = "return redis.call(unpack(ARGV))";

fn words(rng: &mut Rng, calls: &[&str], tag: u8) -> Vec<String> {
    let call = calls[rng.usize(..calls.len())];
    let word = |word: &str| match word {
        "K" => format!("{}{{{tag}}}", rng.char('a'..='c')),
        "X" => format!("{}{{{}}}", rng.char('a'..='c'), rng.u8(..)),
        word => word.to_owned(),
    };
    call.split(' ').map(word).collect()
}

/// Returns a call by itself, in a script, or either of them in a transaction.
fn requests(rng: &mut Rng, tag: u8, sha: &str) -> Vec<Vec<String>> {
    if rng.u8(..3) == 0 {
        return vec![words(rng, PLAIN_CALLS, tag)];
    }
    let mut call = words(rng, CALLS, tag);
    if rng.bool() {
        let script = [["EVAL", SCRIPT], ["EVALSHA", sha]][rng.usize(..2)].map(str::to_owned);
        call = [&script[..], &words(rng, &["1 K"], tag), &call].concat();
    }
    if rng.bool() { vec![call] } else { vec![vec!["MULTI".into()], call, vec!["EXEC".into()]] }
}

fn is_denied(reply: &TestReply) -> bool {
    let is_denial = || {
        ["NOPERM", "ACL failure", "can't access", "can't run"].iter().any(|text| reply.text().contains(text))
    };
    reply.elements().map_or_else(|| reply.is_error() && is_denial(), |replies| replies.iter().any(is_denied))
}

#[test]
fn a_call_gets_the_same_verdict_through_every_node() {
    let (single, three) = (TestServer::ours(&[]), TestDeployment::start(3, &[]));
    let cluster = TestDeployment::start_cluster(2, 1, CLUSTER);
    let nodes = three.nodes.iter().chain(&cluster.nodes).map(TestNode::address);
    let addresses: Vec<_> = std::iter::once(single.address()).chain(nodes).collect();
    let mut admins = [single.client(), three.nodes[0].client(), cluster.nodes[0].client()];
    admins.iter_mut().for_each(|admin| drop(admin.run("FT.CREATE i PREFIX 1 a SCHEMA t TAG")));
    let load = |at: &_| TestClient::connect(*at).unwrap().call(&["SCRIPT", "LOAD", SCRIPT]).text();
    let (sha, mut verdicts) = (Vec::from_iter(addresses.iter().map(load)).remove(0), [0, 0]);
    for seed in redoubt_effort::seeds(40) {
        let (rng, name) = (&mut Rng::with_seed(seed), format!("user{seed}"));
        let mut rules = vec!["ACL", "SETUSER", &name, "on", ">pw"];
        rules.extend(["+@all", "~*"].into_iter().filter(|_| rng.u8(..3) > 0));
        rules.extend(["-eval"].into_iter().filter(|_| rng.u8(..6) == 0));
        rules.extend((0..rng.usize(2..8)).map(|_| RULES[rng.usize(..RULES.len())]));
        // A pattern after `~*` is refused, and in a deployment whatever ACL LIST cannot show.
        if admins.iter_mut().map(|admin| admin.call(&rules)).filter(TestReply::is_error).count() > 0 {
            continue;
        }
        let shown = admins.each_mut().map(|admin| admin.call(&["ACL", "GETUSER", &name]));
        assert!(shown.iter().all(|user| *user == shown[0]), "{rules:?}: {shown:?}");
        let mut clients: Vec<TestClient> =
            addresses.iter().map(|at| TestClient::connect(*at).unwrap()).collect();
        for client in &mut clients {
            until("the node knows the user", || !client.call(&["AUTH", &name, "pw"]).is_error());
        }
        let tag = rng.u8(..);
        for request in (0..30).flat_map(|_| requests(rng, tag, &sha)) {
            let replies: Vec<TestReply> = clients.iter_mut().map(|client| client.call(&request)).collect();
            let verdict = is_denied(&replies[0]);
            verdicts[usize::from(verdict)] += 1;
            let differs = replies.iter().position(|reply| is_denied(reply) != verdict);
            assert_eq!(
                differs.map(|at| (at, &replies[at])),
                None,
                "{rules:?}: {request:?} gives {} on one server",
                replies[0]
            );
        }
    }
    assert!(
        verdicts.iter().all(|count| *count > 5 * redoubt_effort::cases(40)),
        "allowed and denied: {verdicts:?}"
    );
}
