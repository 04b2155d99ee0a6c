//! A replica resumes from its files at the offset and in the database that it had reached.

use super::*;

fn local(node: &TestNode) -> TestClient {
    let mut client = node.client();
    client.run_all(&["READONLY", "SELECT 1"]);
    client
}

#[test]
fn a_read_on_a_replica_changes_neither_its_data_nor_its_file() {
    let (all, order) = deploy(3, &[ALWAYS, &[("repl-ping-replica-period", "3600")]].concat());
    let (mut primary, replica) = (local(&all.nodes[order[0]]), &all.nodes[order[1]]);
    primary.run_all(&["PFADD direct a b", "PFADD queued a b", "PFADD scripted a b", "WAITAOF 1 2 0"]);
    let mut reader = local(replica);
    assert_eq!(reader.line("PFCOUNT direct").int(), 2);
    reader.run_all(&["MULTI", "PFCOUNT queued", "EXEC"]);
    reader.line("EVAL_RO return(redis.call('PFCOUNT',KEYS[1])) 1 scripted");
    assert_eq!(reader.line("MGET direct queued scripted"), primary.line("MGET direct queued scripted"));
    primary.run_all(&["SET last 1", "WAITAOF 1 2 0"]);
    let files = files_with(&replica.dir.join("appendonlydir"), "incr");
    let text = String::from_utf8_lossy(&std::fs::read(files.last().unwrap()).unwrap()).into_owned();
    assert!(text.contains("last") && !text.contains("PFCOUNT"), "{text}");
}

#[test]
fn a_snapshot_before_the_first_resync_has_the_database_of_the_stream() {
    for (settings, save) in [(SNAPSHOTS, "SAVE"), (EVERYSEC, "BGREWRITEAOF")] {
        let (mut all, order) = deploy(3, settings);
        let (mut primary, replica) = (local(&all.nodes[order[0]]), &mut all.nodes[order[1]]);
        primary.run("SET before 1");
        replica.stop();
        // With REPLCONF renamed, the replica's handshake fails, so it saves before any resync.
        replica.set_all(&[("rename-command", "REPLCONF OTHER")]);
        replica.start();
        until(save, || replica.ask(save).is_some_and(|reply| !reply.is_error()));
        until("it has saved", || replica.field("persistence", "aof_rewrite_in_progress") == "0");
        replica.stop();
        replica.set_all(&[("rename-command", "OTHER REPLCONF")]);
        until("a write is taken", || !primary.line("SET after 1").is_error());
        start_all(&mut all);
        assert_eq!(local(&all.nodes[order[1]]).line("EXISTS before after").int(), 2, "{save}");
    }
}
