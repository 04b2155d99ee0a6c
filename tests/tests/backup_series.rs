//! Series of backups in a folder and on a real S3 server, and the alerts for their age.

use redoubt_tests::certificates::TestCertificates;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::manual::root;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::{ChildGuard, printed};
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestReply, TestServer, needs};
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A place for backups, the folder in which they end up, and the variables that it takes.
struct TestSeries {
    place: String,
    folder: PathBuf,
    variables: Vec<(&'static str, String)>,
}

impl TestSeries {
    fn in_folder(folder: &Path) -> TestSeries {
        let folder = folder.join("my backups");
        TestSeries { place: folder.display().to_string(), folder, variables: Vec::new() }
    }

    /// Runs the program with a server's address and `place`. Returns what it has printed.
    fn run(&self, words: &str, server: &TestNode, place: &str) -> Result<String, String> {
        let mut command = Command::new(our_program());
        command.args(words.split(' ')).arg(format!("redis://{}", server.address())).arg(place);
        let output = command.env_clear().envs(self.variables.clone()).output().unwrap();
        if output.status.success() { Ok(printed(&output)) } else { Err(printed(&output)) }
    }

    /// Returns the folders that have files, oldest first.
    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.folder).unwrap().map(Result::unwrap);
        let filled = entries.filter(|entry| fs::read_dir(entry.path()).unwrap().next().is_some());
        let mut names: Vec<String> = filled.map(|entry| entry.file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// Backs a server up three times, and restores from the two backups that are kept.
    fn check(&self, source: &TestServer) {
        for stray in ["backup-20200101T000000.000Z/dump.rdb", "other/dump.rdb"] {
            fs::create_dir_all(self.folder.join(stray).parent().unwrap()).unwrap();
            fs::write(self.folder.join(stray), "half").unwrap();
        }
        for round in 1..=3 {
            source.client().run(&format!("SET round {round}"));
            self.run("backup --keep 2 --from", source, &self.place).unwrap();
        }
        assert!(number(source, "persistence", "redoubt_last_backup_time") > 1_700_000_000);
        let [older, newest, other] = &self.names()[..] else { panic!("{:?}", self.names()) };
        assert_eq!(other, "other", "only backups are removed");
        for (place, round) in [(self.place.clone(), "3"), (format!("{}/{older}/", self.place), "2")] {
            let target = TestServer::ours(&[]);
            self.run("restore --to", &target, &place).unwrap();
            assert_eq!(target.client().line("GET round").text(), round);
            assert_eq!(target.client().line("DBSIZE"), source.client().line("DBSIZE"));
        }
        let (damaged, target) = (self.folder.join(newest).join("dump.rdb"), TestServer::ours(&[]));
        let mut bytes = fs::read(&damaged).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(damaged, bytes).unwrap();
        assert!(self.run("restore --to", &target, &self.place).unwrap_err().contains("Nothing was changed"));
        assert_eq!(target.client().line("DBSIZE"), TestReply::Int(0));
    }
}

#[test]
fn a_folder_keeps_the_newest_complete_backups() {
    let folder = TestDir::empty();
    let (series, mut source) = (TestSeries::in_folder(&folder.0), TestServer::ours(&[]));
    series.check(&source);
    for bad in ["backup --from", "backup --keep 0 --from", "restore --keep 1 --to"] {
        assert!(series.run(bad, &source, &series.place).unwrap_err().contains("--"), "{bad}");
    }
    let before = series.names();
    source.kill();
    assert!(series.run("backup --keep 1 --from", &source, &series.place).is_err());
    assert_eq!(series.names(), before, "a backup that fails removes none");
}

#[test]
fn s3_keeps_the_newest_complete_backups() {
    let Some(rclone) = needs::program("rclone") else { return };
    let Some(files) = TestCertificates::new() else { return };
    let (folder, port) = (TestDir::empty(), free_port());
    fs::create_dir(folder.0.join("bucket")).unwrap();
    let mut serve = Command::new(rclone);
    // The test changes files behind rclone's cache. With a cache time of 0, rclone's timers spin and starve its requests.
    serve.args(["serve", "s3", "--config=", "--dir-cache-time=10ms", "--auth-key=tester,secret"]);
    serve.args([1, 2].map(|last| format!("--addr=tls://127.0.0.{last}:{port}")));
    serve.args(["--cert", &files.text("server.crt"), "--key", &files.text("server.key")]);
    let _server =
        ChildGuard::start(serve.arg(&folder.0).env_clear().env("HOME", &folder.0).stderr(Stdio::null()));
    until("rclone listens", || TcpStream::connect(("127.0.0.2", port)).is_ok());
    let variables = [
        ("AWS_ENDPOINT_URL", format!("https://127.0.0.2:{port}")),
        ("AWS_ACCESS_KEY_ID", "tester".into()),
        ("AWS_CA_BUNDLE", files.text("ca.crt")),
    ];
    let (place, folder) = ("s3://bucket/shop/db".into(), folder.0.join("bucket/shop/db"));
    let mut series = TestSeries { place, folder, variables: variables.into() };
    // More than one part of an upload.
    let source = TestServer::ours(&[("rdbcompression", "no")]);
    source.client().run("SETRANGE large 17000000 x");
    let refusal =
        |series: &TestSeries| series.run("backup --keep 2 --from", &source, &series.place).unwrap_err();
    assert!(refusal(&series).contains("AWS_SECRET_ACCESS_KEY"));
    series.variables.push(("AWS_SECRET_ACCESS_KEY", "wrong".into()));
    assert!(refusal(&series).contains("not valid for name"), "{}", refusal(&series));
    series.variables[0].1 = format!("https://127.0.0.1:{port}");
    assert!(
        refusal(&series).contains("SignatureDoesNotMatch") && !refusal(&series).contains("X-Amz"),
        "{}",
        refusal(&series)
    );
    series.variables[3].1 = "secret".into();
    series.check(&source);
}

#[test]
fn the_backup_of_a_cluster_needs_all_its_files() {
    let (folder, cluster) =
        (TestDir::empty(), TestDeployment::start_cluster(2, 0, &[("ha-route", "forward")]));
    let (series, target) = (TestSeries::in_folder(&folder.0), TestServer::ours(&[]));
    cluster.nodes[0].client().run_all(&["SET a 1", "SET b 2"]);
    series.run("backup --keep 1 --from", &cluster.nodes[0], &series.place).unwrap();
    series.run("restore --to", &target, &series.place).unwrap();
    assert_eq!(target.client().line("DBSIZE"), TestReply::Int(2));
    fs::remove_file(series.folder.join(&series.names()[0]).join("dump-2.rdb")).unwrap();
    assert!(series.run("restore --merge --to", &target, &series.place).unwrap_err().contains("dump-2.rdb"));
}

#[test]
fn alerts_tell_of_an_old_backup_and_of_none() {
    let Some(promtool) = needs::program("promtool") else { return };
    let rules = root().join("deploy/helm/redoubt/files/backup-rules.yaml");
    let case = |series: &str, hours: u32, firing: &str| {
        format!(
            "- {{interval: 1m, input_series: [{{series: '{series}', values: '3600x2000'}}], promql_expr_test: [{{eval_time: {hours}h, \
             expr: 'count by (alertname) (ALERTS{{alertstate=\"firing\"}})', exp_samples: [{firing}]}}]}}\n"
        )
    };
    let (metric, alert) = ("redoubt_last_backup_timestamp_seconds", |name| {
        format!("{{labels: '{{alertname=\"{name}\"}}', value: 1}}")
    });
    let cases = [
        case(metric, 26, ""),
        case(metric, 28, &alert("RedoubtBackupTooOld")),
        case("up", 25, ""),
        case("up", 27, &alert("RedoubtNoBackup")),
    ];
    let folder = TestDir::empty();
    let file =
        folder.file("test.yaml", format!("rule_files: ['{}']\ntests:\n{}", rules.display(), cases.concat()));
    let output = Command::new(promtool).args(["test", "rules", &file]).output().unwrap();
    assert!(output.status.success(), "{}", printed(&output));
}

#[test]
fn a_backup_of_a_clock_that_was_ahead_does_not_pass_for_the_newest() {
    let (folder, server) = (TestDir::empty(), TestServer::ours(&[]));
    let series = TestSeries::in_folder(&folder.0);
    series.run("backup --keep 2 --from", &server, &series.place).unwrap();
    fs::rename(series.folder.join(&series.names()[0]), series.folder.join("backup-29990101T000000.000Z"))
        .unwrap();
    series.run("backup --keep 2 --from", &server, &series.place).unwrap();
    assert!(series.run("restore --to", &server, &series.place).unwrap_err().contains("dated in the future"));
}
