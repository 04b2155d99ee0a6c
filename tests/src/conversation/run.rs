//! Runs a conversation against a server and collects what differed.

use super::{Conversation, ConversationStep, Expectation, StepAction};
use crate::client::{ReadResult, TestClient};
use crate::notation::{self, Expected};
use crate::poll::PATIENCE;
use crate::reply::TestReply;
use crate::server::{ServerKind, TestServer};
use crate::wait::until;
use anyhow::Result;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Result of a run.
#[derive(Debug, Default)]
pub struct ConversationResult {
    /// One message per difference, file and line first.
    pub failures: Vec<String>,
    /// The number of steps that ran.
    pub steps: usize,
    /// Lines to write in place of the expectation: index of the first line, number of lines, new lines.
    pub rewrites: Vec<(usize, usize, String)>,
}

/// The server of a conversation, or the nodes that act as one.
pub(super) struct ConversationTarget {
    pub(super) name: &'static str,
    /// The addresses that its clients connect to, in turn.
    pub(super) clients: Vec<SocketAddr>,
    /// The node on which blocked calls wait.
    pub(super) primary: SocketAddr,
    /// True if it answers queries while it still scans the existing keys for an index, as Redis does.
    pub(super) indexes_in_background: bool,
    /// Errors that the manual lists for it. A conversation ends without a failure where it gets one unexpectedly.
    pub(super) known_errors: &'static [&'static str],
}

/// Runs in one protocol version against a fresh server. None if that server is not on this machine.
///
/// # Errors
/// When talking to the server fails in a way that is not a reply.
pub fn run(conversation: &Conversation, kind: ServerKind, resp3: bool) -> Result<Option<ConversationResult>> {
    let mut options = vec![("enable-debug-command", "yes")];
    options.extend(conversation.config.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let Some(server) = TestServer::start(kind, &options) else { return Ok(None) };
    let target = ConversationTarget {
        name: kind.name(),
        clients: vec![server.address()],
        primary: server.address(),
        indexes_in_background: kind == ServerKind::Redis8Modules,
        known_errors: &[],
    };
    run_on(conversation, &target, resp3).map(Some)
}

/// Runs in one protocol version on servers that are ready for it.
pub(super) fn run_on(
    conversation: &Conversation,
    target: &ConversationTarget,
    resp3: bool,
) -> Result<ConversationResult> {
    let mut session = ConversationRun {
        conversation,
        target,
        folded: conversation.both && resp3,
        names: Vec::new(),
        clients: BTreeMap::new(),
        early: Vec::new(),
        current: "main".into(),
        outcome: ConversationResult::default(),
    };
    session.switch("main")?;
    for (at, step) in conversation.steps.iter().enumerate() {
        if let Err(error) = session.step(step, conversation.steps.get(at + 1).map(|next| &next.action)) {
            let message = format!("{}: {error:#}\n", session.place(step));
            session.outcome.failures.push(message);
            break;
        }
        let is_known = |failure: &mut String| target.known_errors.iter().any(|error| failure.contains(error));
        if session.outcome.failures.pop_if(is_known).is_some() {
            break;
        }
        session.outcome.steps += 1;
    }
    let unexpected = |(name, push)| {
        format!("{}: {name} got a push that is not in the file:\n{push}", conversation.path.display())
    };
    session.outcome.failures.extend(session.early.into_iter().map(unexpected));
    Ok(session.outcome)
}

struct ConversationRun<'a> {
    conversation: &'a Conversation,
    target: &'a ConversationTarget,
    /// The expectation is for RESP2, the connections speak RESP3.
    folded: bool,
    /// The names of the clients, in the order of their first steps.
    names: Vec<String>,
    clients: BTreeMap<String, TestClient>,
    /// Pushes that a node has sent before the reply that a single server sends first, each with its client.
    early: Vec<(String, TestReply)>,
    current: String,
    outcome: ConversationResult,
}

impl ConversationRun<'_> {
    fn step(&mut self, step: &ConversationStep, next: Option<&StepAction>) -> Result<()> {
        match &step.action {
            StepAction::Client(name) => self.switch(name),
            StepAction::Resp(version) => {
                self.client().try_call(&["HELLO", &version.to_string()])?;
                Ok(())
            }
            StepAction::Send(words) if matches!(next, Some(StepAction::Client(_))) => {
                self.send_blocking(words)
            }
            StepAction::Send(words) => Ok(self.client().send(words)?),
            StepAction::Call(words, expectation) => {
                self.client().send(words)?;
                self.expect(step, expectation)?;
                if self.target.indexes_in_background && may_start_indexing(&words[0]) {
                    self.wait_for_indexes()?;
                }
                Ok(())
            }
            StepAction::Read(expectation) => self.expect(step, expectation),
        }
    }

    fn client(&mut self) -> &mut TestClient {
        self.clients.get_mut(&self.current).expect("the server accepts the connections of a conversation")
    }

    fn switch(&mut self, name: &str) -> Result<()> {
        self.current = name.into();
        if !self.clients.contains_key(name) {
            if !self.names.contains(&self.current) {
                self.names.push(name.into());
            }
            let number = self.names.iter().take_while(|known| *known != name).count();
            let mut client = TestClient::connect(self.target.clients[number % self.target.clients.len()])?;
            if self.folded {
                client.try_call(&["HELLO", "3"])?;
            }
            self.clients.insert(name.into(), client);
        }
        Ok(())
    }

    /// Sends and waits until the server has either answered or parked the call, so that the next step, on another
    /// connection, comes after it.
    fn send_blocking(&mut self, words: &[Vec<u8>]) -> Result<()> {
        let before = self.blocked_clients();
        self.client().send(words)?;
        let deadline = Instant::now() + PATIENCE;
        while !self.client().has_data(Duration::from_millis(2))? && self.blocked_clients() <= before {
            anyhow::ensure!(
                Instant::now() < deadline,
                "the call was neither answered nor blocked in {PATIENCE:?}"
            );
        }
        Ok(())
    }

    /// Waits until no index scans keys. Until then Redis misses old keys, and indexes new ones twice, which changes scores.
    fn wait_for_indexes(&self) -> Result<()> {
        let mut client = TestClient::connect(self.target.primary)?;
        for index in client.call(&["FT._LIST"]).list() {
            until("the index has scanned the existing keys", || {
                client.call(&["FT.INFO", &index.text()]).get("indexing") == Some(TestReply::Int(0))
            });
        }
        Ok(())
    }

    /// The server's count, or 0 when it does not tell (it asks for a password).
    fn blocked_clients(&self) -> u64 {
        let ask = || -> Result<u64> {
            let mut client = TestClient::connect(self.target.primary)?;
            client.send(&["INFO", "clients"])?;
            let ReadResult::Reply(reply) = client.receive(PATIENCE)? else { return Ok(0) };
            let text = reply.text();
            let line = text.lines().find_map(|line| line.strip_prefix("blocked_clients:"));
            Ok(line.and_then(|count| count.trim().parse().ok()).unwrap_or(0))
        };
        ask().unwrap_or(0)
    }

    /// Reads what the file expects next. Through several nodes, pushes keep their order only among themselves.
    fn receive(&mut self, expected: Option<&Expected>) -> Result<ReadResult> {
        let folded = self.folded;
        let fits = |push: &TestReply| expected.is_some_and(|value| notation::matches(value, push, folded));
        let first = self.early.iter().position(|(name, _)| *name == self.current);
        if let Some(at) = first.filter(|at| fits(&self.early[*at].1)) {
            return Ok(ReadResult::Reply(self.early.remove(at).1));
        }
        loop {
            match self.client().receive(PATIENCE)? {
                ReadResult::Reply(push @ TestReply::Push(_))
                    if self.target.clients.len() > 1 && !fits(&push) =>
                {
                    self.early.push((self.current.clone(), push));
                }
                received => return Ok(received),
            }
        }
    }

    fn expect(&mut self, step: &ConversationStep, expectation: &Expectation) -> Result<()> {
        let received = self.receive(expectation.value.as_ref())?;
        let (fits, got) = match (&received, &expectation.value) {
            (ReadResult::Closed, Some(Expected::Closed)) => (true, String::new()),
            (ReadResult::Reply(reply), Some(value)) => {
                (notation::matches(value, reply, self.folded), reply.to_string())
            }
            (ReadResult::Reply(reply), None) => (false, reply.to_string()),
            (ReadResult::Closed, _) => (false, "(closed)".into()),
            (ReadResult::Nothing, _) => (false, "nothing".into()),
        };
        if !fits {
            self.fail(step, expectation, &got);
        }
        // What follows on a connection that lost its place would only repeat the failure.
        if received == ReadResult::Nothing {
            anyhow::bail!("no reply within {PATIENCE:?}");
        }
        if received == ReadResult::Closed {
            anyhow::ensure!(fits, "the server closed the connection");
            // A file that goes on with this name means a new connection; none comes after SHUTDOWN.
            self.clients.remove(&self.current);
            let name = self.current.clone();
            let _ = self.switch(&name);
        }
        Ok(())
    }

    fn fail(&mut self, step: &ConversationStep, expectation: &Expectation, got: &str) {
        let expected = match &expectation.value {
            Some(value) => notation::render(value),
            None => "(the file does not say)".into(),
        };
        let message = format!(
            "{}\n{}\n    expected:\n{}\n    got:\n{}\n",
            self.place(step),
            step.text,
            indented(&expected),
            indented(got)
        );
        self.outcome.failures.push(message);
        self.outcome.rewrites.push((expectation.first, expectation.count, got.into()));
    }

    fn place(&self, step: &ConversationStep) -> String {
        let version = if self.folded { "RESP3" } else { "RESP2 or as the file says" };
        format!("{}:{}: ({}, {version})", self.conversation.path.display(), step.line, self.target.name)
    }
}

fn may_start_indexing(command: &[u8]) -> bool {
    ["FT.CREATE", "FT._CREATEIFNX", "FT.ALTER", "FT._ALTERIFNX", "FT.SYNUPDATE", "EXEC"]
        .iter()
        .any(|name| command.eq_ignore_ascii_case(name.as_bytes()))
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("        {line}")).collect::<Vec<_>>().join("\n")
}
