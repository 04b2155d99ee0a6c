//! A replica resumes from its files at the offset and in the database that it had reached, and a wrong position is noticed.

use super::*;
use redoubt_tests::client::encode_lines;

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

/// Returns the number of keys in database 1 of each node, once all are in sync.
fn sizes(all: &mut TestDeployment) -> Vec<i64> {
    start_all(all);
    all.nodes.iter().map(|node| local(node).line("DBSIZE").int()).collect()
}

#[test]
fn commands_that_no_primary_has_sent_do_not_win_a_recovery() {
    let (mut all, order) = deploy(3, EVERYSEC);
    let mut primary = local(&all.nodes[order[0]]);
    primary.run("SET first 1");
    all.nodes[order[1]].stop();
    edit(&aof_file(&all.nodes[order[1]], ".incr.aof"), |file| {
        file.extend(encode_lines(&["PFCOUNT visitors"; 500]))
    });
    for key in 0..20 {
        until("a write is taken", || !primary.line(&format!("SET {key} paid")).is_error());
    }
    drop(primary);
    all.nodes[order[2]].stop();
    all.nodes[order[0]].stop();
    assert_eq!(sizes(&mut all), [21; 3]);
    assert!(all.nodes[order[1]].log().contains("has commands after its last position"));
}

#[test]
fn a_file_whose_commands_do_not_lead_to_its_position_is_replaced() {
    let (mut all, order) = deploy(3, &[ALWAYS, DEBUG].concat());
    local(&all.nodes[order[0]]).run_all(&["SET first right", "SET second 2"]);
    let replica = &mut all.nodes[order[1]];
    replica.stop();
    edit(&aof_file(replica, ".incr.aof"), |file| {
        // Without their first lines, the checksums of the file itself are not checked.
        *file = String::from_utf8_lossy(file)
            .replace("#redoubt-checksums:1\r\n", "")
            .replace("right", "wrong")
            .into();
    });
    await_equal(&mut all);
    let replica = &all.nodes[order[1]];
    assert_eq!(replica.field("ha", "ha_position_mismatches"), "1");
    assert!(!files_with(&replica.dir.join("appendonlydir"), "set-aside").is_empty());
}

#[test]
fn a_primary_resumes_no_replica_with_another_database_or_checksum() {
    let (mut all, order) =
        deploy(3, &[SNAPSHOTS, &[("rdbcompression", "no"), ("rdbchecksum", "no")]].concat());
    let mut primary = local(&all.nodes[order[0]]);
    for (round, field) in [2, 3].into_iter().enumerate() {
        primary.run(&format!("SET before{round} 1"));
        let replica = &mut all.nodes[order[1]];
        replica.stop();
        edit(&replica.dir.join("dump.rdb"), |file| {
            // The field is `epoch:offset:db:checksum`, behind one byte of length.
            let value = find(file, "redoubt-position").unwrap() + "redoubt-position".len() + 1;
            let digit = 1 + (value..file.len()).filter(|at| file[*at] == b':').nth(field - 1).unwrap();
            file[digit] = if file[digit] == b'2' { b'3' } else { b'2' };
        });
        until("a write is taken", || !primary.line(&format!("SET after{round} 1")).is_error());
        assert_eq!(sizes(&mut all), [2 * round as i64 + 2; 3]);
        assert_eq!(all.nodes[order[0]].field("ha", "ha_position_mismatches"), (round + 1).to_string());
        assert_eq!(files_with(&all.nodes[order[1]].dir, "set-aside").len(), round + 1);
    }
}

#[test]
fn a_torn_end_costs_no_full_sync_even_after_another_restart() {
    let (mut all, order) = deploy(3, &[ALWAYS, DEBUG].concat());
    let before = full_syncs(&all);
    local(&all.nodes[order[0]]).run_all(&["SET first 1", "SET last 2", "WAITAOF 1 2 0"]);
    let replica = &mut all.nodes[order[1]];
    replica.kill();
    edit(&aof_file(replica, ".incr.aof"), |file| {
        file.truncate(find(file, "last\r\n$1\r\n2\r\n#").unwrap() + 20)
    });
    // With REPLCONF renamed, the replica's handshake fails, so the stream adds nothing to the file.
    replica.set_all(&[("rename-command", "REPLCONF OTHER")]);
    replica.start();
    until("it has loaded", || replica.field("persistence", "loading") == "0");
    replica.stop();
    replica.set_all(&[("rename-command", "OTHER REPLCONF")]);
    await_equal(&mut all);
    assert_eq!(full_syncs(&all), before);
}

/// The cuts are at the ends of lines, which include the ends of all commands and annotations.
#[test]
fn a_file_that_is_cut_anywhere_costs_no_full_sync() {
    const LINES: usize = 64;
    let (mut all, order) = deploy(3, &[ALWAYS, DEBUG].concat());
    let (before, mut primary) = (full_syncs(&all), local(&all.nodes[order[0]]));
    let long = format!("SET long {}", "x".repeat(20_000));
    let calls =
        ["INCR n", &long, "PUBLISH news 1", "MULTI", "INCR n", "DEL long", "EXEC", "INCR n", "INCR n"];
    // The last two lines are the position and the checksum of the last command.
    for line in [2].into_iter().chain(redoubt_effort::sample_of(1..LINES, 3)) {
        primary.send_raw(&encode_lines(&calls)).unwrap();
        calls.iter().for_each(|_| assert!(!primary.read().unwrap().is_error()));
        primary.run("WAITAOF 1 2 0");
        let replica = &mut all.nodes[order[1]];
        replica.kill();
        edit(&aof_file(replica, ".incr.aof"), |file| {
            let mut ends = (2..=file.len()).rev().filter(|end| file[..*end].ends_with(b"\r\n"));
            file.truncate(ends.nth(line).unwrap());
        });
        await_equal(&mut all);
        assert_eq!(full_syncs(&all), before, "without the last {line} lines");
    }
}
