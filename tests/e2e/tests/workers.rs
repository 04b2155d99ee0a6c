//! Workers of four job queues behind the example's HAProxy, with their default settings and no supervisor, while nodes are lost.
//!
//! A program of `tests/e2e/workers` is a worker if its argument is a URL. Without one it pushes a job for each line `URL PATH` of its
//! input. The job creates that file.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_e2e::deployment::{PATIENCE, SERVICE_PORT};
use redoubt_e2e::outage::NodeOutage::{self, Kill, Partition, SilentDeath};
use redoubt_e2e::{E2eDeployment, E2eOptions};
use redoubt_tests::manual::root;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::scripts::{node_interpreter, python_interpreter};
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, needs};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The blocked calls of idle workers: five of Sidekiq, and one of each other library.
const IDLE_CALLS: i64 = 8;

/// The worker and the producer of one library.
struct JobQueue {
    worker: ChildGuard,
    producer: ChildGuard,
    log: PathBuf,
    /// The files that its jobs create.
    jobs: Vec<PathBuf>,
}

impl JobQueue {
    fn start(script: &str, interpreter: fn() -> Option<Command>, dir: &Path, url: &str) -> Option<JobQueue> {
        let log = dir.join(script).with_extension("log");
        let output = || File::options().create(true).append(true).open(&log).unwrap();
        let start = |url: Option<&str>| {
            let mut command = interpreter()?;
            command.arg(root().join("tests/e2e/workers").join(script)).args(url);
            Some(ChildGuard(command.stdin(Stdio::piped()).stdout(output()).stderr(output()).spawn().unwrap()))
        };
        Some(JobQueue { worker: start(Some(url))?, producer: start(None)?, log, jobs: Vec::new() })
    }

    fn push(&mut self, node: &TestNode) {
        let job = self.log.with_extension(self.jobs.len().to_string());
        let mut input = self.producer.0.stdin.as_ref().unwrap();
        writeln!(input, "redis://{}:{SERVICE_PORT} {}", node.ip, job.display()).unwrap();
        self.jobs.push(job);
    }

    fn assert_alive(&mut self) {
        for (name, process) in [("worker", &mut self.worker), ("producer", &mut self.producer)] {
            if let Some(status) = process.0.try_wait().unwrap() {
                let log = fs::read_to_string(&self.log).unwrap();
                panic!("a {name} has ended ({status}), {}:\n{log}", self.log.display());
            }
        }
    }
}

/// Starts HAProxy, and returns it with its URL.
fn start_balancer(deployment: &E2eDeployment) -> Option<(ChildGuard, String)> {
    let address = format!("127.0.0.1:{}", free_port());
    let mut text = fs::read_to_string(root().join("deploy/examples/haproxy.cfg")).unwrap();
    let mut replace = |old: &str, new: &str| {
        assert!(text.contains(old), "the example lacks {old}");
        text = text.replace(old, new);
    };
    replace("*:6379", &address);
    replace("maxconn 20000", "maxconn 200");
    (1..)
        .zip(&deployment.nodes)
        .for_each(|(at, node)| replace(&format!("10.0.0.{at}:"), &format!("{}:", node.ip)));
    let file = deployment.dir.join("haproxy.cfg");
    fs::write(&file, text).unwrap();
    let log = File::create(file.with_extension("log")).unwrap();
    let process =
        ChildGuard::start(Command::new(needs::program("haproxy")?).args(["-db", "-f"]).arg(file).stderr(log));
    until("HAProxy listens", || TestClient::connect(address.parse().unwrap()).is_ok());
    Some((process, format!("redis://{address}")))
}

/// True if HAProxy sends the node no new connections.
fn is_out_of_rotation(deployment: &E2eDeployment, node: usize) -> bool {
    let log = fs::read_to_string(deployment.dir.join("haproxy.log")).unwrap();
    log.rsplit_once(&format!("node-{} is ", node + 1)).is_some_and(|(_, state)| state.starts_with("DOWN"))
}

/// Pushes jobs at the primary, each once, and waits until all are done and the workers are idle.
fn run_jobs(deployment: &mut E2eDeployment, primary: usize, queues: &mut [JobQueue]) {
    queues.iter_mut().for_each(|queue| (0..3).for_each(|_| queue.push(&deployment.nodes[primary])));
    let mut left = Vec::from_iter(queues.iter().flat_map(|queue| queue.jobs.clone()));
    let done = deployment.until("all jobs are done, and all workers wait", 2 * PATIENCE, |all| {
        queues.iter_mut().for_each(JobQueue::assert_alive);
        left.retain(|job| !job.exists());
        (left.is_empty() && number(&all.nodes[all.primary()?], "clients", "blocked_clients") >= IDLE_CALLS)
            .then_some(())
    });
    done.unwrap_or_else(|error| panic!("{error:#}\njobs left: {left:?}"));
}

/// Causes these outages, each at the node that `choose` returns for the primary. They meet idle workers: RQ exits at any
/// failed call around a job, and Celery can at a connection that closes then.
fn survive(
    has_witness: bool,
    outages: Vec<NodeOutage>,
    choose: fn(&E2eDeployment, usize) -> usize,
) -> Option<()> {
    // A busy machine must not cause an outage of its own during a job.
    let options = E2eOptions { has_witness, ..E2eOptions::default() }.with("ha-node-timeout", "1000");
    let mut deployment = E2eDeployment::start(&options.with_service_ports()).unwrap()?;
    let mut primary = deployment.restore().unwrap();
    let (_balancer, url) = start_balancer(&deployment)?;
    let ruby = || needs::variable("REDOUBT_RUBY").map(Command::new);
    let mut queues = [
        JobQueue::start("sidekiq_jobs.rb", ruby, &deployment.dir, &url)?,
        JobQueue::start("bullmq_jobs.js", node_interpreter, &deployment.dir, &url)?,
        JobQueue::start("celery_jobs.py", python_interpreter, &deployment.dir, &url)?,
        JobQueue::start("rq_jobs.py", python_interpreter, &deployment.dir, &url)?,
    ];
    run_jobs(&mut deployment, primary, &mut queues);
    for outage in outages {
        let node = choose(&deployment, primary);
        println!("{outage:?} of {node} (primary {primary})");
        deployment.begin_outage(node, outage).unwrap();
        primary = deployment.wait_down(node).unwrap();
        // RQ opens a connection for each job, and fails the job if the balancer sends that one to the lost node.
        let [others @ .., _rq] = &mut queues;
        others.iter_mut().for_each(|queue| queue.push(&deployment.nodes[primary]));
        until("the balancer misses the node", || is_out_of_rotation(&deployment, node));
        run_jobs(&mut deployment, primary, &mut queues);
        primary = deployment.restore().unwrap();
        run_jobs(&mut deployment, primary, &mut queues);
    }
    Some(())
}

const OUTAGES: [NodeOutage; 3] = [SilentDeath, Partition, Kill];

#[test]
fn workers_survive_the_loss_of_the_primary() {
    survive(false, OUTAGES.into(), |_, primary| primary);
}

#[test]
fn workers_survive_the_loss_of_a_replica_or_witness() {
    let cells = [false, true].map(|has_witness| OUTAGES.map(|outage| (has_witness, outage)));
    let busiest_replica = |all: &E2eDeployment, primary| {
        let clients = |node: &usize| number(&all.nodes[*node], "clients", "connected_clients");
        (0..3).filter(|node| *node != primary).max_by_key(clients).unwrap()
    };
    for (has_witness, outage) in redoubt_effort::sample_of(cells.concat(), 1) {
        survive(has_witness, vec![outage], if has_witness { |_, _| 2 } else { busiest_replica });
    }
}
