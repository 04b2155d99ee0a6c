//! Commands that only Valkey has, compared with it.

use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};

const LINES: &[&str] = &[
    "CLIENT IMPORT-SOURCE ON",
    "CONFIG SET import-mode yes",
    "CLIENT IMPORT-SOURCE x",
    "SET gone v PXAT 1",
    "SET k v PX 1",
    "EXISTS gone",
    "DBSIZE",
    "CLIENT IMPORT-SOURCE ON",
    "GET k",
    "TTL k",
    "CLIENT IMPORT-SOURCE OFF",
    "CONFIG SET import-mode no",
    "COMMANDLOG GET 10 slow",
    "COMMANDLOG GET -2 slow",
    "COMMANDLOG GET x slow",
    "COMMANDLOG GET 10 nosuch",
    "COMMANDLOG LEN large-request",
    "COMMANDLOG LEN nosuch",
    "COMMANDLOG RESET nosuch",
    "CONFIG SET commandlog-request-larger-than 100 commandlog-reply-larger-than 100",
    "SET key xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
    "GET key",
    "GET short",
    "COMMANDLOG LEN large-request",
    "COMMANDLOG LEN large-reply",
    "COMMANDLOG GET 1 large-reply",
    "COMMANDLOG RESET large-reply",
];

/// Users who may use some databases only.
const USERS: &[&str] = &[
    "ACL SETUSER d on nopass ~* &* +@all db=3,1,1",
    "ACL SETUSER e on nopass ~* +get db=0 (+set ~a resetdbs)",
    "ACL SETUSER e db=",
    "ACL SETUSER e db=1,",
    "ACL SETUSER e db=-1",
    "ACL SETUSER e db=x",
    "ACL DRYRUN d SELECT 0",
    "ACL DRYRUN d SELECT 1",
    "ACL DRYRUN d GET a",
    "ACL DRYRUN d PING",
    "ACL DRYRUN d COPY a b DB 0",
    "ACL DRYRUN d COPY a b DB 1",
    "ACL DRYRUN d COPY a b DB 1 DB 0",
    "ACL DRYRUN d COPY a b DB 0 REPLACE DB 1",
    "ACL DRYRUN d MOVE a 1",
    "ACL DRYRUN d SWAPDB 1 1",
    "ACL DRYRUN d FLUSHALL",
    "ACL DRYRUN e SET a b",
    "AUTH d x",
    "GET a",
    "DBSIZE",
    "PUBLISH a b",
    "MULTI",
    "SELECT 1",
    "SET a 1",
    "SELECT 0",
    "EXEC",
    "SELECT 3",
    "SET a 1",
    "SELECT 0",
    "MOVE a 0",
    "MOVE a 1",
];

/// Commands that only Valkey 9 has. CLUSTER SYNCSLOTS is what its nodes say to each other. CLUSTERSCAN and CLUSTER FLUSHSLOT came with
/// 9.1, and no client library uses them yet.
const NOT_HERE: &[&str] = &["cluster|syncslots"];

/// An answer without addresses and times.
fn told(client: &mut TestClient, line: &str) -> Vec<String> {
    let reply = client.line(line);
    match &reply {
        TestReply::Array(entries) if line.starts_with("COMMANDLOG GET") => entries
            .iter()
            .map(|entry| {
                let parts = entry.list();
                format!("{} {} {}", parts[0], parts[2], parts[3])
            })
            .collect(),
        _ => vec![reply.to_string()],
    }
}

#[test]
fn what_only_valkey_has_answers_as_there() {
    // On a busy machine any call can be slow, in one server and not in the other.
    let options = [("commandlog-execution-slower-than", "-1")];
    let Some(valkey) = TestServer::start(ServerKind::Valkey9, &options) else { return };
    let server = TestServer::ours(&options);
    let (mut ours, mut theirs) = (server.client(), valkey.client());
    for line in LINES {
        assert_eq!(told(&mut ours, line), told(&mut theirs, line), "{line}");
    }
}

#[test]
fn users_are_bound_to_databases_as_there() {
    let Some(valkey) = TestServer::start(ServerKind::Valkey9, &[]) else { return };
    let server = TestServer::ours(&[]);
    let (mut ours, mut theirs) = (server.client(), valkey.client());
    for line in USERS {
        assert_eq!(told(&mut ours, line), told(&mut theirs, line), "{line}");
    }
    let rules = |server: &TestServer| {
        let user = |line: &TestReply| Some(line.text()).filter(|line| !line.starts_with("user default"));
        let lines: Vec<String> = server.client().line("ACL LIST").list().iter().filter_map(user).collect();
        lines.join("\n").replace(" sanitize-payload", "")
    };
    assert_eq!(rules(&server), rules(&valkey));
}

#[test]
fn commands_that_are_missing_are_known() {
    for (kind, expected) in [(ServerKind::Valkey9, NOT_HERE), (ServerKind::Redis8, &[])] {
        let Some(other) = TestServer::start(kind, &[]) else { continue };
        let names = |server: &TestServer| -> Vec<String> {
            server
                .client()
                .line("COMMAND LIST")
                .list()
                .iter()
                .map(|name| name.text().to_lowercase())
                .collect()
        };
        let ours = names(&TestServer::ours(&[]));
        let mut missing = names(&other);
        // Vector sets begin with V.
        missing.retain(|name| !ours.contains(name) && !name.starts_with('v'));
        missing.sort();
        assert_eq!(missing, expected, "{}", kind.name());
    }
}
