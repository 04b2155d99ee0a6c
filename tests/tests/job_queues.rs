//! Job queues, which live by scripts, on the shipped server. `cargo xtask test --all` provides Python, Node and their packages.

use redoubt_tests::TestServer;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::scripts::{node, python};
use std::io::{BufRead, BufReader};

const JOBS: usize = 200;

#[test]
fn rq_celery_and_locks_of_python() {
    let Some(mut command) = python("queues.py") else { return };
    let server = TestServer::ours(&[]);

    let output = command.arg(server.port.to_string()).output().unwrap();
    assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&output.stderr), server.log());
}

#[test]
fn bullmq() {
    let Some(mut command) = node("queue.js") else { return };
    let server = TestServer::ours(&[]);
    let output = command.args([server.port.to_string(), JOBS.to_string()]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains(&format!("done {JOBS}")), "{said}\n{}", server.log());
}

/// The queue is used through a node that is not the primary, which is killed when half of the jobs are done.
#[test]
fn bullmq_over_a_failover() {
    let Some(mut command) = node("queue.js") else { return };
    let mut deployment = TestDeployment::on_localhost(&[]);
    let primary = deployment.primary();
    let port = deployment.nodes[(primary + 1) % 3].port;
    let mut jobs = command.args([port.to_string(), JOBS.to_string()]).spawn().unwrap();
    let mut lines = BufReader::new(jobs.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("half"));
    drop(deployment.nodes.remove(primary));
    assert_eq!(lines.next(), Some(format!("done {JOBS}")));
    assert!(jobs.wait().unwrap().success());
}
