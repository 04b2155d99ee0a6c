//! Files and file systems that a start meets every day.

use super::*;

fn single(settings: Settings<'_>) -> TestDeployment {
    let mut all = TestDeployment::new(1, settings);
    ["ha-enabled", "ha-peers"].into_iter().for_each(|name| all.nodes[0].unset(name));
    all
}

fn start_with_file(node: &mut TestNode, variable: &'static str, text: &str) {
    node.kill();
    std::fs::write(node.dir.join(variable), text).unwrap();
    node.environment = vec![(variable, node.dir.join(variable))];
    node.start();
}

#[test]
fn a_file_system_that_cannot_sync_folders_is_used() {
    let mut all = TestDeployment::new(1, ALWAYS);
    let node = &mut all.nodes[0];
    let source = "#include <errno.h>\n#include <sys/stat.h>\nint fsync(int fd) { struct stat s; fstat(fd, &s); errno = EINVAL; return -S_ISDIR(s.st_mode); }";
    std::fs::write(node.dir.join("sync.c"), source).unwrap();
    assert!(
        std::process::Command::new("cc")
            .args(["-shared", "-fPIC", "sync.c", "-o", "sync.so"])
            .current_dir(&node.dir)
            .status()
            .unwrap()
            .success()
    );
    node.environment.push(("LD_PRELOAD", node.dir.join("sync.so")));
    node.start();
    write(node, 0..1);
    node.client().run("SAVE");
}

#[test]
fn unfinished_snapshots_of_ended_processes_are_removed() {
    let mut all = single(&[]);
    let node = &mut all.nodes[0];
    let files =
        [(99_999_998, &b"REDIS0011"[..]), (99_999_999, b"REDIS0011\xff12345678"), (std::process::id(), b"")];
    let path = |node: &TestNode, pid| node.dir.join(format!("temp-{pid}.rdb"));
    files.iter().for_each(|(pid, bytes)| std::fs::write(path(node, *pid), bytes).unwrap());
    node.start();
    assert_eq!((keys(node), files.map(|(pid, _)| path(node, pid).exists())), (0, [false, true, true]));
}

#[test]
fn the_server_starts_with_its_password_and_its_users_or_not_at_all() {
    let mut all = single(&[]);
    let node = &mut all.nodes[0];
    start_with_file(node, "REDOUBT_PASSWORD_FILE", "\u{feff}secret\r\n");
    until("the password works", || node.ask("AUTH secret").is_some_and(|reply| !reply.is_error()));
    for _ in 0..2 {
        start_with_file(node, "REDOUBT_USERS_FILE", "user app on >pw +@all\n");
        until("the user exists", || node.ask("AUTH app pw").is_some_and(|reply| !reply.is_error()));
    }
    start_with_file(node, "REDOUBT_USERS_FILE", "user app on >pw +@all\nusr other\n");
    until("it names the line", || node.has_ended() && node.log().contains("line 2"));
}

#[test]
fn a_malformed_end_is_cut_off_up_to_the_size_that_is_set() {
    let mut all = single(&[ALWAYS, &[("aof-load-corrupt-tail-max-size", "6")]].concat());
    let node = &mut all.nodes[0];
    node.start();
    write(node, 0..10);
    node.kill();
    edit(&aof_file(node, ".incr.aof"), |bytes| bytes.extend(b"rubbish"));
    node.start();
    until("it refuses the file", || node.has_ended());
    node.kill();
    node.set("aof-load-corrupt-tail-max-size", "7");
    node.start();
    assert_eq!(keys(node), 10);
}

#[test]
fn an_append_only_file_that_a_command_has_switched_on_is_continued_at_a_start() {
    let (mut all, order) = deploy(2, &[("appendonly", "no"), ("appendfsync", "always")]);
    write(&all.nodes[order[0]], 0..2000);
    all.nodes[order[0]].client().run("CONFIG SET appendonly yes");
    let mut client = all.nodes[order[0]].client();
    client.run("SET {a}0 last");
    until("both files have it", || client.run("WAITAOF 1 1 100").list().iter().all(|count| count.int() == 1));
    kill_all(&mut all);
    // Slows snapshots down so much that no AOF rewrite can finish during the test.
    all.nodes.iter_mut().for_each(|node| node.set("rdb-key-save-delay", "200000"));
    let order = start_all(&mut all);
    write(&all.nodes[order[0]], 2000..2100);
    kill_all(&mut all);
    all.nodes.iter_mut().for_each(|node| node.unset("rdb-key-save-delay"));
    start_all(&mut all);
    assert_eq!(keys(&all.nodes[0]), 2100);
}
