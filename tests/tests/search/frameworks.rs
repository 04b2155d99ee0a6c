//! The Python frameworks that use search. `cargo xtask test --all` installs them; llama-index needs an older redisvl than the others.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::moving::{text, url};
use redoubt_tests::needs;
use redoubt_tests::{ServerKind, TestServer};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

fn python(variable: &str, script: &str) -> Option<Command> {
    let mut command = Command::new(needs::variable(variable)?);
    command.args(["-W", "ignore"]).arg(format!("{}/python/search/{script}", env!("CARGO_MANIFEST_DIR")));
    Some(command)
}

/// Has a script write through a replica, kills the primary, and lets the script search at once.
fn over_a_failover(variable: &str, script: &str) {
    let Some(mut command) = python(variable, script) else { return };
    // redisvl sends FT.HYBRID from this version on.
    let mut deployment = TestDeployment::start(3, &[("announce-version", "8.4.0")]);
    let primary = deployment.wait_ready();
    command.arg(format!("redis://{}", deployment.nodes[(primary + 1) % 3].address()));
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    if BufReader::new(child.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "written") {
        deployment.nodes[primary].kill();
        child.stdin.take().unwrap().write_all(b"\n").unwrap();
    }
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success() && text(&output).contains("found"), "{}", text(&output));
}

#[test]
fn redisvl_langgraph_langchain_and_redis_om_find_everything_after_a_failover() {
    over_a_failover("REDOUBT_FRAMEWORKS_PYTHON", "agents.py");
}

#[test]
fn llama_index_finds_everything_after_a_failover() {
    over_a_failover("REDOUBT_RETRIEVAL_PYTHON", "llama.py");
}

#[test]
fn real_sentences_get_the_answers_of_exact_search_and_of_redis() {
    let Some(mut command) = python("REDOUBT_RETRIEVAL_PYTHON", "sentences.py") else { return };
    let servers: Vec<TestServer> = [ServerKind::Ours, ServerKind::Redis8Modules]
        .into_iter()
        .filter_map(|kind| TestServer::start(kind, &[]))
        .collect();
    let output = command.args(servers.iter().map(|server| url(server))).output().unwrap();
    println!("{}", text(&output));
    if needs::has(output.status.code() != Some(77), "a model from Hugging Face, which cannot be fetched") {
        assert!(output.status.success());
    }
}
