//! Runs conversations with each client on another node of three, up to the first call that docs/forwarding.md lists as an exception.

use super::run::{ConversationTarget, run_on};
use super::{Conversation, ConversationStep, StepAction};
use crate::deployment::TestDeployment;
use crate::manual::root;
use crate::reply::TestReply;
use crate::wait::{number, until};
use anyhow::Result;
use std::collections::BTreeMap;

/// The setting that the deployment has beside those of a file.
pub(super) const DEBUG: (&str, &str) = ("enable-debug-command", "yes");

/// Calls that are an exception together. Each is a command and further words that the call must have.
pub(super) type Exception = Vec<Vec<String>>;

/// Reads the first column of the manual's list, which has entries such as `A B`, `C` with `D`.
pub(super) fn read_exceptions(page: &str) -> Vec<Exception> {
    let page = std::fs::read_to_string(root().join(page)).expect("the manual has this page");
    let (_, section) = page.split_once("### Exceptions\n").expect("it has a list of exceptions");
    let rows = section.lines().take_while(|line| !line.starts_with('#'));
    let cells = rows.filter_map(|row| row.strip_prefix("| `")?.split_once("` |"));
    let words = |call: &str| call.split(' ').map(str::to_owned).collect();
    cells
        .flat_map(|(cell, _)| cell.split("`, `"))
        .map(|entry| entry.split("` with `").map(words).collect())
        .collect()
}

/// A deployment that serves one conversation after another, and the settings with which it began.
struct ReusedDeployment {
    nodes: TestDeployment,
    settings: BTreeMap<String, String>,
}

/// Runs conversations on one deployment for as long as it can be put back into its first state.
pub struct NodeRunner {
    exceptions: Vec<Exception>,
    deployment: Option<ReusedDeployment>,
}

impl Default for NodeRunner {
    fn default() -> NodeRunner {
        NodeRunner { exceptions: read_exceptions("docs/forwarding.md"), deployment: None }
    }
}

pub(super) fn words_of(action: &StepAction) -> &[Vec<u8>] {
    match action {
        StepAction::Call(words, _) | StepAction::Send(words) => words,
        _ => &[],
    }
}

pub(super) fn is_call(words: &[Vec<u8>], pattern: &[impl AsRef<str>]) -> bool {
    let is = |word: &Vec<u8>, at: usize| word.eq_ignore_ascii_case(pattern[at].as_ref().as_bytes());
    words.first().is_some_and(|name| is(name, 0))
        && (1..pattern.len()).all(|at| words[1..].iter().any(|word| is(word, at)))
}

/// Returns the number of steps before the first that makes an exception complete.
pub(super) fn steps_before_exception(exceptions: &[Exception], file: &Conversation) -> usize {
    let settings = file.config.iter().map(|(name, _)| ["CONFIG", "SET", name].map(Vec::from).to_vec());
    let mut calls: Vec<Vec<Vec<u8>>> = settings.collect();
    let is_ordinary = |step: &&ConversationStep| {
        calls.push(words_of(&step.action).to_vec());
        let is_made = |pattern: &Vec<String>| calls.iter().any(|words| is_call(words, pattern));
        !exceptions.iter().any(|exception| exception.iter().all(is_made))
    };
    file.steps.iter().take_while(is_ordinary).count()
}

impl NodeRunner {
    /// Runs a file, and returns one message for each difference.
    ///
    /// # Errors
    /// When talking to a node fails in a way that is not a reply.
    pub fn run(&mut self, file: &Conversation) -> Result<Vec<String>> {
        let mut file = file.clone();
        file.steps.truncate(steps_before_exception(&self.exceptions, &file));
        let is_for_cluster = file.config.iter().any(|(name, _)| name == "cluster-enabled");
        if is_for_cluster || file.steps.iter().all(|step| words_of(&step.action).is_empty()) {
            return Ok(Vec::new());
        }
        let changes_logins = file
            .steps
            .iter()
            .map(|step| words_of(&step.action))
            .any(|words| is_call(words, &["ACL"]) || is_call(words, &["CONFIG", "SET", "requirepass"]));
        let config = file.config.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let own: Vec<(&str, &str)> = config.filter(|option| *option != DEBUG).collect();
        let mut failures = Vec::new();
        for resp3 in [false, true].into_iter().filter(|resp3| file.both || !resp3) {
            let reused = self.deployment.take_if(|_| own.is_empty());
            let deployment = reused.unwrap_or_else(|| ReusedDeployment::start(&own));
            let (nodes, others) = (&deployment.nodes, deployment.nodes.others());
            let primary = nodes.nodes[nodes.primary()].address();
            let mut clients = vec![others[0].address(), others[1].address()];
            clients.insert(if resp3 { 2 } else { 1 }, primary);
            let target = ConversationTarget {
                name: "three nodes",
                clients,
                primary,
                indexes_in_background: false,
                known_errors: &[],
            };
            let found = run_on(&file, &target, resp3)?.failures;
            if own.is_empty() && !changes_logins && found.is_empty() {
                deployment.reset();
                self.deployment = Some(deployment);
            }
            failures.extend(found);
        }
        Ok(failures)
    }
}

impl ReusedDeployment {
    fn start(options: &[(&str, &str)]) -> ReusedDeployment {
        let mut nodes = TestDeployment::new(3, &[DEBUG]);
        for node in &mut nodes.nodes {
            options.iter().for_each(|(name, value)| node.set(name, value));
            node.start();
        }
        nodes.settle();
        ReusedDeployment { settings: settings_of(&nodes), nodes }
    }

    fn reset(&self) {
        let mut client = self.nodes.others()[0].client();
        for (name, value) in settings_of(&self.nodes) {
            if self.settings[&name] != value {
                assert!(!client.call(&["CONFIG", "SET", &name, &self.settings[&name]]).is_error(), "{name}");
            }
        }
        client.run_all(&["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH"]);
        until("the clients of the conversation have gone", || {
            client.run("CLIENT LIST").text().lines().filter(|line| !line.contains("flags=M")).count() == 1
                && self.nodes.nodes.iter().all(|node| number(node, "clients", "blocked_clients") == 0)
                && client.run("PUBSUB NUMPAT") == TestReply::Int(0)
                && ["CHANNELS", "SHARDCHANNELS"]
                    .iter()
                    .all(|kind| client.call(&["PUBSUB", kind]).list().is_empty())
        });
    }
}

fn settings_of(nodes: &TestDeployment) -> BTreeMap<String, String> {
    let all = nodes.others()[0].client().run("CONFIG GET *").list();
    all.chunks(2).map(|pair| (pair[0].text(), pair[1].text())).collect()
}
