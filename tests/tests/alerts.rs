//! The alert rules, in a real Prometheus that scrapes a real cluster: silent while it is healthy, and not when a shard is lost.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::http::get;
use redoubt_tests::manual::root;
use redoubt_tests::needs;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::wait::until;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

/// The nodes' HTTP port for metrics.
const HTTP: u16 = 9121;

struct Prometheus {
    _process: ChildGuard,
    port: u16,
    _folder: TestDir,
}

impl Prometheus {
    /// Scrapes the nodes all the time, and waits a second where the rules wait minutes.
    fn start(program: &Path, cluster: &TestDeployment) -> Prometheus {
        let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/helm/redoubt/files/rules.yaml");
        let rules = std::fs::read_to_string(rules).unwrap();
        let hasty = |line: &str| match line.trim_start().starts_with("for: ") {
            true => "        for: 1s\n".to_owned(),
            false => format!("{line}\n"),
        };
        let folder = TestDir::with("rules.yaml", rules.lines().map(hasty).collect::<String>().as_bytes());
        let targets: Vec<String> = cluster.nodes.iter().map(|node| format!("'{}:{HTTP}'", node.ip)).collect();
        let config = format!(
            "global: {{scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}}\n\
             rule_files: [rules.yaml]\n\
             scrape_configs:\n- {{job_name: redoubt, static_configs: [{{targets: [{}]}}]}}\n",
            targets.join(", ")
        );
        std::fs::write(folder.0.join("prometheus.yml"), config).unwrap();
        let port = free_port();
        let mut command = Command::new(program);
        command.current_dir(&folder.0).args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        Prometheus { _process: ChildGuard::start(command.stderr(Stdio::null())), port, _folder: folder }
    }

    /// The answer to a query, as JSON.
    fn ask(&self, query: &str) -> String {
        get(([127, 0, 0, 1], self.port).into(), &format!("/api/v1/query?query={query}"))
            .map(|(_, body)| body)
            .unwrap_or_default()
    }

    fn firing(&self) -> BTreeSet<String> {
        let answer = self.ask("ALERTS%7Balertstate=%22firing%22%7D");
        let names = answer.split("\"alertname\":\"").skip(1);
        names.filter_map(|rest| rest.split('"').next()).map(str::to_owned).collect()
    }
}

/// The manual explains each metric of our own as the server does.
fn check_manual(metrics: &str) {
    let manual = std::fs::read_to_string(root().join("docs/metrics.md")).unwrap();
    let own: Vec<&str> = metrics.lines().filter_map(|line| line.strip_prefix("# HELP redoubt_")).collect();
    assert!(own.len() > 12, "{own:?}");
    for line in own {
        let (name, about) = line.split_once(' ').unwrap();
        let row = format!("| `redoubt_{name}` | {about} |");
        assert!(manual.contains(&row), "docs/metrics.md lacks {row}");
    }
}

#[test]
fn they_are_silent_for_a_healthy_cluster_and_tell_of_a_lost_shard() {
    let Some(program) = needs::program("prometheus") else { return };
    let port = HTTP.to_string();
    let options = [("http-port", &*port), ("cluster-require-full-coverage", "no")];
    let mut cluster = TestDeployment::start_cluster(3, 1, &options);
    check_manual(&get((cluster.nodes[0].ip, HTTP).into(), "/metrics").unwrap().1);
    let prometheus = Prometheus::start(&program, &cluster);
    // All nodes were looked at many times.
    let count = "sum(count_over_time(redis_up%5B1h%5D))";
    let scrapes =
        |answer: String| answer.rsplit('"').nth(1).and_then(|count| count.parse().ok()).unwrap_or(0);
    until("it has looked at the nodes", || scrapes(prometheus.ask(count)) > 6 * 8);
    assert_eq!(prometheus.firing(), BTreeSet::new());
    cluster.nodes[0].client().run("CONFIG SET maxmemory 1");
    until("the refusal of writes is told", || prometheus.firing().contains("RedoubtWritesStopped"));
    cluster.nodes[0].client().run("CONFIG SET maxmemory 0");
    let (first, second) = (cluster.primary_of(0), cluster.replica_of(0));
    cluster.nodes[first].kill();
    cluster.nodes[second].kill();
    until("the lost shard is told", || prometheus.firing().contains("RedoubtShardLost"));
    assert!(!prometheus.firing().contains("RedoubtNoPrimary"), "two shards go on");
}
