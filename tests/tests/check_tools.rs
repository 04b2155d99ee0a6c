//! redoubt-check-rdb and redoubt-check-aof judge files as redis-check-rdb and redis-check-aof do.

use redoubt_tests::data::{TestDir, copy_folder, fill};
use redoubt_tests::needs;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{until, until_rewritten};
use redoubt_tests::{ServerKind, TestServer};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

/// Both tools of a name: ours, and that of the reference if it is on this machine.
struct Tools {
    ours: PathBuf,
    reference: Option<PathBuf>,
    _links: TestDir,
}

impl Tools {
    fn new(name: &str) -> Tools {
        let links = TestDir::empty();
        let ours = links.0.join(format!("redoubt-{name}"));
        std::os::unix::fs::symlink(our_program(), &ours).expect("a link can be made");
        let reference = needs::program(&format!("redis-{name}"));
        Tools { ours, reference, _links: links }
    }

    /// Returns our tool's verdict and output, and asserts that the reference's verdict is the same.
    fn judge(&self, args: &[&str], what: &str) -> (bool, String) {
        let (good, text) = run(&self.ours, args, "");
        if let Some(reference) = &self.reference {
            let (theirs, told) = run(reference, args, "");
            assert_eq!(good, theirs, "{what}\nours:\n{text}\nthe reference:\n{told}");
        }
        (good, text)
    }
}

/// Runs a tool. Returns true on success, and its output.
fn run(tool: &Path, args: &[&str], input: &str) -> (bool, String) {
    let mut child = Command::new(tool)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it can be run");
    // It may end without reading.
    let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("its own child");
    let code = output.status.code().expect("no signal ends it");
    assert!(code == 0 || code == 1, "exit code {code}");
    (code == 0, String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn rdb_files_are_judged_as_by_the_reference() {
    let tools = Tools::new("check-rdb");
    let Some(server) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    let mut client = server.client();
    fill(&mut client, false);
    client.call(&["SAVE"]);
    let file = fs::read(server.dir.join("dump.rdb")).expect("SAVE writes it");
    let folder = TestDir::with("dump.rdb", &file);
    let path = folder.0.join("dump.rdb");
    let path = path.to_str().expect("a path in ASCII");
    let (good, text) = tools.judge(&[path], "whole");
    assert!(good && text.contains("\\o/ RDB looks OK! \\o/") && text.contains(" keys read"), "{text}");
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::varied(17));
    for round in 0..60 {
        let mut damaged = file.clone();
        if round % 3 == 0 {
            damaged.truncate(rng.usize(..file.len()));
        } else {
            // The checksum finds what nothing else does.
            let at = rng.usize(9..file.len());
            damaged[at] ^= rng.u8(1..);
        }
        fs::write(path, &damaged).expect("a file can be written");
        let (good, text) = tools.judge(&[path], &format!("round {round}"));
        assert!(!good && text.contains("--- RDB ERROR DETECTED ---") && text.contains("[offset "), "{text}");
    }
    fs::write(path, b"").expect("a file can be written");
    tools.judge(&[path], "empty");
    tools.judge(&["/does/not/exist"], "missing");
    tools.judge(&[], "no file");
    tools.judge(&["a", "b"], "two files");
    let (good, text) = run(&our_program(), &["--check-rdb", "/does/not/exist"], "");
    assert!(!good && text.contains("Cannot open file /does/not/exist"), "{text}");
}

/// A folder as a server with an append-only file leaves it.
struct AofFixture {
    folder: TestDir,
    manifest: String,
    increment: String,
    whole: Vec<u8>,
}

impl AofFixture {
    fn new() -> Option<AofFixture> {
        let server = TestServer::start(
            ServerKind::Redis7,
            &[("appendonly", "yes"), ("appendfsync", "always"), ("aof-timestamp-enabled", "yes")],
        )?;
        let mut client = server.client();
        for number in 0..200 {
            client.call(&["SET", &format!("key:{number}"), &"v".repeat(number)]);
        }
        for line in ["MULTI", "INCR a", "INCR b", "EXEC"] {
            client.line(line);
        }
        let folder = TestDir::empty();
        copy_folder(&server.dir.join("appendonlydir"), &folder.0);
        let path = |name: &str| folder.0.join(name).to_str().expect("a path in ASCII").to_owned();
        let (manifest, increment) = (path("appendonly.aof.manifest"), path("appendonly.aof.1.incr.aof"));
        let whole = fs::read(&increment).expect("it exists");
        Some(AofFixture { manifest, increment, whole, folder })
    }

    fn write(&self, bytes: &[u8]) {
        fs::write(&self.increment, bytes).expect("a file can be written");
    }

    fn read(&self) -> Vec<u8> {
        fs::read(&self.increment).expect("it exists")
    }
}

#[test]
fn append_only_files_are_judged_as_by_the_reference() {
    let tools = Tools::new("check-aof");
    let Some(appended) = AofFixture::new() else { return };
    let (manifest, increment) = (appended.manifest.as_str(), appended.increment.as_str());
    let base = appended.folder.0.join("appendonly.aof.1.base.rdb");
    for file in [manifest, increment, base.to_str().expect("a path in ASCII")] {
        let (good, text) = tools.judge(&[file], file);
        assert!(good && text.contains("valid"), "{text}");
    }
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::varied(23));
    for round in 0..60 {
        let mut damaged = appended.whole.clone();
        if round % 2 == 0 {
            damaged.truncate(rng.usize(1..damaged.len()));
        } else {
            // Damage between words: nobody sees it inside one.
            let marks: Vec<usize> =
                (0..damaged.len()).filter(|at| b"*$\r\n".contains(&damaged[*at])).collect();
            damaged[marks[rng.usize(..marks.len())]] = b'!';
        }
        appended.write(&damaged);
        // A cut annotation is checked below. The file has one for each second in which it was written.
        if !damaged.rsplit(|byte| *byte == b'\n').next().is_some_and(|line| line.starts_with(b"#")) {
            tools.judge(&[manifest], &format!("round {round}, all files"));
            tools.judge(&[increment], &format!("round {round}, one file"));
        }
    }
    // The reference accepts this end, although the next command that is appended becomes part of the annotation.
    appended.write(&[&appended.whole[..], b"#TS:17"].concat());
    assert!(!run(&tools.ours, &[manifest], "").0);
    appended.write(b"");
    tools.judge(&[manifest], "empty");
    tools.judge(&[increment], "empty");
    for args in
        [&["/does/not/exist"][..], &[], &["--what", increment], &["--truncate-to-timestamp", "x", increment]]
    {
        assert!(!tools.judge(args, "wrong arguments").0);
    }
}

#[test]
fn an_end_is_cut_off_where_the_reference_would() {
    let tools = Tools::new("check-aof");
    let Some(appended) = AofFixture::new() else { return };
    let (manifest, whole) = (appended.manifest.as_str(), appended.whole.clone());
    for len in [whole.len() - 5, whole.len() - 40, whole.len() / 2, whole.len() - 14] {
        appended.write(&whole[..len]);
        let (good, text) = run(&tools.ours, &["--fix", manifest], "n\n");
        assert!(!good && appended.read().len() == len, "{text}");
        let (good, text) = run(&tools.ours, &["--fix", manifest], "y\n");
        assert!(good && text.contains("Successfully truncated"), "{text}");
        let ours = appended.read();
        let cut = fs::read(format!("{}.cut-from-{}", appended.increment, ours.len())).expect("it is kept");
        assert_eq!([&ours[..], &cut].concat(), &whole[..len]);
        if let Some(reference) = &tools.reference {
            appended.write(&whole[..len]);
            assert!(run(reference, &["--fix", manifest], "y\n").0);
            assert_eq!(ours.len(), appended.read().len());
        }
        assert!(whole.starts_with(&ours) && tools.judge(&[manifest], "fixed").0);
        appended.write(&whole[..len]);
        assert!(run(&tools.ours, &["--fix", "--yes", manifest], "").0);
        assert_eq!(appended.read(), ours);
    }
}

#[test]
fn files_are_cut_to_a_time() {
    let tools = Tools::new("check-aof");
    let folder = TestDir::empty();
    let path = folder.0.join("appendonly.aof");
    let path = path.to_str().expect("a path in ASCII");
    let set = |key: &str| format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n$1\r\n1\r\n");
    let whole = format!("#TS:100\r\n{}{}#TS:200\r\n{}#TS:300\r\n{}", set("a"), set("b"), set("c"), set("d"));
    for at in ["99", "100", "150", "200", "299", "300", "1000"] {
        let args = ["--truncate-to-timestamp", at, path];
        fs::write(path, &whole).expect("a file can be written");
        let (good, text) = run(&tools.ours, &args, "");
        let ours = fs::read(path).expect("it exists");
        assert_eq!(good, at != "99", "{text}");
        if let Some(reference) = &tools.reference {
            fs::write(path, &whole).expect("a file can be written");
            let (theirs, told) = run(reference, &args, "");
            assert_eq!((good, &ours), (theirs, &fs::read(path).expect("it exists")), "{at}\n{text}\n{told}");
        }
    }
}

#[test]
fn files_are_not_cut_to_a_time_that_they_cannot_show() {
    let tools = Tools::new("check-aof");
    for (preamble, timestamps, last) in
        [("yes", "yes", "SET k 2"), ("no", "yes", "PING"), ("yes", "no", "SET k 2"), ("no", "no", "PING")]
    {
        let mut server = TestServer::ours(&[
            ("appendonly", "yes"),
            ("aof-use-rdb-preamble", preamble),
            ("aof-timestamp-enabled", timestamps),
        ]);
        let now = |server: &TestServer| server.client().run("TIME").list()[0].text().parse::<i64>().unwrap();
        let before = now(&server) - 1;
        server.client().run_all(&["SET k 1", "FLUSHALL", "BGREWRITEAOF"]);
        until_rewritten(&server);
        let rewritten = now(&server);
        until("a second has passed", || now(&server) > rewritten);
        server.client().run(last);
        server.stop();
        let manifest = format!("{}/appendonlydir/appendonly.aof.manifest", server.dir.display());
        let cut = |at: i64| run(&tools.ours, &["--truncate-to-timestamp", &at.to_string(), &manifest], "");
        if last != "PING" {
            // A write just after a full second can get a time just before it.
            let stamped = UNIX_EPOCH + Duration::from_millis(rewritten as u64 * 1000 + 996);
            let file = fs::File::open(server.dir.join("appendonlydir/appendonly.aof.2.incr.aof")).unwrap();
            file.set_modified(stamped).unwrap();
        }
        for at in [before].into_iter().chain((timestamps == "no" && last != "PING").then_some(rewritten)) {
            let (good, text) = cut(at);
            assert!(!good && !text.contains("Successfully"), "{preamble} {timestamps} {at}: {text}");
        }
        assert!(cut(rewritten + 3600).0);
    }
}

/// The tool leaves files of unknown formats unchanged.
#[test]
fn files_of_others_are_not_repaired() {
    let tools = Tools::new("check-aof");
    let folder = TestDir::empty();
    let path = folder.0.join("appendonly.aof.1.base.rdb");
    let name = path.to_str().expect("a path in ASCII");
    for bytes in [&b"VALKEY099 something of a later version"[..], b"SOMETHING else", b"REDIS0099 later"] {
        fs::write(&path, bytes).expect("a file can be written");
        let (good, text) = run(&tools.ours, &["--fix", "--yes", name], "");
        assert!(!good, "{text}");
        assert_eq!(fs::read(&path).expect("it exists"), bytes, "{text}");
    }
    let Some(server) = TestServer::start(ServerKind::Valkey9, &[("appendonly", "yes")]) else { return };
    let mut client = server.client();
    fill(&mut client, true);
    client.call(&["SAVE"]);
    fs::copy(server.dir.join("dump.rdb"), &path).expect("a file can be copied");
    let (good, text) = run(&tools.ours, &["--fix", "--yes", name], "");
    assert!(good && text.contains("is valid"), "{text}");
}

const PING: &str = "*1\r\n$4\r\nPING\r\n";

#[test]
fn a_second_repair_keeps_what_the_first_cut_off() {
    let folder = TestDir::empty();
    for tail in ["*first", "*second"] {
        let file = folder.file("a.aof", format!("{PING}{tail}"));
        assert!(run(&our_program(), &["--check-aof", "--fix", "--yes", &file], "").0);
    }
    let kept = ["a.aof.cut-from-14.1", "a.aof.cut-from-14"]
        .map(|name| fs::read_to_string(folder.0.join(name)).unwrap());
    assert_eq!(kept, ["*first", "*second"]);
}

#[test]
fn a_file_that_grows_during_the_check_is_not_cut() {
    let folder = TestDir::empty();
    let file = folder.file("a.aof", format!("{PING}*1\r\n"));
    let mut command = Command::new(our_program());
    command.args(["--check-aof", "--fix", &file]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("This will shrink")));
    folder.file("a.aof", PING.repeat(3));
    child.stdin.take().unwrap().write_all(b"y\n").unwrap();
    assert!(!child.wait().unwrap().success());
    assert_eq!(fs::read_to_string(file).unwrap(), PING.repeat(3));
}

#[test]
fn a_manifest_that_lacks_the_last_increment_is_not_valid() {
    let folder = TestDir::with("a.aof.1.base.aof", PING.as_bytes());
    folder.file("a.aof.1.incr.aof", PING);
    let manifest = folder.file("a.aof.manifest", "file a.aof.1.base.aof seq 1 type b\n");
    let (good, text) = run(&our_program(), &["--check-aof", &manifest], "");
    assert!(!good && text.contains("a.aof.1.incr.aof"), "{text}");
}

#[test]
fn the_demo_removes_only_a_folder_that_it_has_made() {
    let (folder, server) = (TestDir::empty(), TestServer::ours(&[]));
    // The port is taken, so the demo ends at once.
    let script = format!("mkdir \"$TMPDIR/redoubt-demo-$$\" && exec \"$0\" demo --port {}", server.port);
    let output = Command::new("sh")
        .args(["-c", &script])
        .arg(our_program())
        .env("TMPDIR", &folder.0)
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("is not available"));
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 1);
}
