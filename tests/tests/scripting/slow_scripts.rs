//! A slow script runs once, from its beginning to its end, and sees one instant.

use redoubt_tests::{TestClient, TestReply, TestServer};

/// Computes for several times as long as a script may keep its worker.
const COMPUTE: &str = "for n = 1, 5000000 do end";
const WITHDRAW: &str = "redis.call('DECRBY', KEYS[1], 10)";
const DEPOSIT: &str = "return redis.call('INCRBY', KEYS[2], 10)";

/// A way to run Lua code.
#[derive(Clone, Copy, Debug)]
enum Caller {
    Script,
    Function,
    Transaction,
}

const CALLERS: [Caller; 3] = [Caller::Script, Caller::Function, Caller::Transaction];

/// Returns a library with the local variable `cached` and the function `f`.
fn library(body: &str) -> String {
    format!("#!lua name=lib\nlocal cached\nredis.register_function('f', function(KEYS, ARGV) {body} end)")
}

/// Runs code with the keys `a`, `b` and `notes`.
fn run(client: &mut TestClient, caller: Caller, body: &str) -> TestReply {
    let eval = ["EVAL", body, "3", "a", "b", "notes"];
    match caller {
        Caller::Script => client.call(&eval),
        Caller::Function => {
            assert_eq!(client.call(&["FUNCTION", "LOAD", "REPLACE", &library(body)]).text(), "lib");
            client.line("FCALL f 3 a b notes")
        }
        Caller::Transaction => {
            client.run("MULTI");
            client.call(&eval);
            client.run("EXEC").list().remove(0)
        }
    }
}

/// Returns the values of the keys `a` and `b`.
fn balances(client: &mut TestClient) -> Vec<String> {
    client.run("MGET a b").list().iter().map(TestReply::text).collect()
}

/// Runs `middle` between the two writes of a transfer, in each way. It must leave so many entries in the list `notes`.
#[track_caller]
fn transfers_once(middle: &str, notes: i64) {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    for caller in CALLERS {
        client.run_all(&["MSET a 100 b 0", "DEL notes"]);
        let reply = run(&mut client, caller, &format!("{WITHDRAW} {middle} {DEPOSIT}"));
        assert_eq!(reply, TestReply::Int(10), "{caller:?}");
        assert_eq!(balances(&mut client), ["90", "10"], "{caller:?}");
        assert_eq!(client.run("LLEN notes").int(), notes, "{caller:?}");
    }
}

#[test]
fn no_key_expires_within_a_slow_script() {
    let server = TestServer::ours(&[]);
    let body = format!(
        "redis.call('SET', KEYS[1], 7, 'PX', 1) \
         redis.call('HSET', KEYS[2], 'f', 'v') redis.call('HPEXPIRE', KEYS[2], 1, 'FIELDS', 1, 'f') \
         {COMPUTE} \
         return {{redis.call('INCR', KEYS[1]), redis.call('PTTL', KEYS[1]), redis.call('HEXISTS', KEYS[2], 'f')}}"
    );
    for caller in CALLERS {
        let reply = run(&mut server.client(), caller, &body);
        assert_eq!(reply.list(), [8, 1, 1].map(TestReply::Int), "{caller:?}");
    }
}

#[test]
fn no_key_expires_within_a_transaction_with_a_slow_script() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    client.run_all(&["MULTI", "SET a 7 PX 1", &format!("EVAL '{COMPUTE}' 1 b"), "INCR a", "PTTL a"]);
    assert_eq!(client.run("EXEC").list()[2..], [8, 1].map(TestReply::Int));
}

#[test]
fn an_error_handler_is_not_called_because_a_script_is_slow() {
    let note = "redis.call('RPUSH', KEYS[3], 'failed')";
    transfers_once(&format!("xpcall(function() {COMPUTE} end, function() {note} end)"), 0);
    transfers_once(&format!("if not pcall(function() {COMPUTE} end) then {note} end"), 0);
}

#[test]
fn a_slow_coroutine_runs_once() {
    let steps = format!(
        "local steps = coroutine.create(function() \
           for step = 1, 2 do redis.call('RPUSH', KEYS[3], step) {COMPUTE} coroutine.yield() end \
         end) \
         while coroutine.resume(steps) do end"
    );
    transfers_once(&steps, 2);
}

#[test]
fn a_slow_script_may_write_what_differs_from_run_to_run() {
    transfers_once(&format!("redis.call('RPUSH', KEYS[3], tostring({{}}), os.clock()) {COMPUTE}"), 2);
}

#[test]
fn a_slow_function_may_cache_in_a_local_variable() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let body = format!(
        "cached = cached or redis.call('GET', 'fee') {WITHDRAW} if ARGV[1] then {COMPUTE} end {DEPOSIT}"
    );
    client.call(&["FUNCTION", "LOAD", &library(&body)]);
    client.run("MSET a 100 b 0 fee 1");
    client.run_all(&["FCALL f 2 a b", "FCALL f 2 a b slow", "FCALL f 2 a b slow", "FCALL f 2 a b"]);
    assert_eq!(balances(&mut client), ["60", "40"]);
}

#[test]
fn a_slow_function_ends_as_it_began_while_its_library_is_replaced() {
    let server = TestServer::ours(&[("io-threads", "2")]);
    let (mut client, mut deployer) = (server.client(), server.client());
    let versions = [WITHDRAW, "redis.call('INCRBY', KEYS[1], -10)"]
        .map(|withdraw| library(&format!("{withdraw} {COMPUTE} {DEPOSIT}")));
    let mut versions = versions.iter().cycle();
    let mut deploy = || {
        let code = versions.next().unwrap();
        assert_eq!(deployer.call(&["FUNCTION", "LOAD", "REPLACE", code]).text(), "lib");
    };
    deploy();
    client.run("MSET a 100 b 0");
    std::thread::scope(|scope| {
        let calls = scope.spawn(|| client.run_all(&["FCALL f 2 a b"; 10]));
        while !calls.is_finished() {
            deploy();
        }
    });
    assert_eq!(balances(&mut client), ["0", "100"]);
}
