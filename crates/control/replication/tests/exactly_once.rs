//! All histories of one forwarded pipeline on three nodes, with the recorder and the table that ship
//! (docs/decisions/0053-exactly-once.md).
//!
//! The stream reaches a replica command by command, any in-sync replica may be promoted, and a deposed primary runs calls until it
//! follows the next one.

use redoubt_replication::{
    CallRecorder, ForwardedSessionId, OutcomeInquiry, OutcomeTable, StreamPosition, epoch_record,
    recorded_replies, stream_commands,
};
use stateright::{Checker, HasDiscoveries, Model, Property};
use std::sync::Arc;

/// True for a write, and false for a read. Each replies with the number of writes so far.
const PIPELINE: [bool; 3] = [true, false, true];
const REPLIES: [u8; 3] = [1, 1, 2];
const WRITE: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";

/// A rule of the protocol that a check can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnceRule {
    RecordAwaitsEffects,
    ReadsAreRecorded,
    TableIsComplete,
    AnswerAwaitsCommit,
    OldSessionEnds,
    SessionKeepsToEpoch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct ModelNode {
    stream: Vec<Arc<[u8]>>,
    table: OutcomeTable,
    /// The epoch that the node takes itself to lead.
    leads: Option<u64>,
    is_in_sync: bool,
}

/// A session on the node that serves it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ModelSession {
    node: usize,
    epoch: u64,
    recorder: CallRecorder,
    /// The index in `PIPELINE` of its first request.
    first: usize,
    /// Each reply, and the length of the stream that it waits for.
    replies: Vec<(u8, usize)>,
    confirmed: usize,
    has_ended: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum ForwarderPhase {
    Unsent,
    Sent(OutcomeInquiry),
    Lost(OutcomeInquiry),
    /// The primary has this answer, which waits for that length of its stream.
    Answered(OutcomeInquiry, Vec<u8>, usize),
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ModelState {
    nodes: [ModelNode; 3],
    primary: usize,
    epoch: u64,
    sessions: Vec<ModelSession>,
    phase: ForwarderPhase,
    /// The replies that the client has.
    replies: Vec<u8>,
    faults: u8,
    has_lost_table: bool,
    has_used_record: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ModelStep {
    Forwarder,
    Confirm,
    Run(usize),
    Replicate(usize),
    LoseLink,
    Promote(usize),
    FullSync(usize),
}

struct OnceModel {
    without: Option<OnceRule>,
    faults_max: u8,
}

impl ModelNode {
    fn position(&self) -> StreamPosition {
        let mut position = StreamPosition::default();
        self.stream
            .iter()
            .flat_map(|it| stream_commands(it))
            .for_each(|(command, effect)| position.pass(command, effect));
        position
    }

    fn writes(&self) -> u8 {
        self.stream.iter().filter(|command| ***command == *WRITE).count() as u8
    }
}

impl ModelState {
    fn is_committed(&self, length: usize) -> bool {
        let stream = &self.nodes[self.primary].stream[..length];
        self.nodes.iter().all(|node| !node.is_in_sync || node.stream.starts_with(stream))
    }

    fn full_sync(&mut self, node: usize) {
        let primary = &self.nodes[self.primary];
        let mut table = OutcomeTable::default();
        table.restart(primary.position());
        self.nodes[node] = ModelNode { stream: primary.stream.clone(), table, leads: None, is_in_sync: true };
        self.has_lost_table = true;
    }

    fn send(&mut self) {
        let (session, primary) =
            (ForwardedSessionId { link: 7, number: self.sessions.len() as u32 }, self.primary);
        let (epoch, since) = (self.epoch, self.nodes[primary].position().offset);
        self.phase =
            ForwarderPhase::Sent(OutcomeInquiry { session, epoch, since, ..OutcomeInquiry::default() });
        self.sessions.push(ModelSession {
            node: primary,
            epoch,
            recorder: CallRecorder::new(session),
            first: self.replies.len(),
            replies: Vec::new(),
            confirmed: 0,
            has_ended: false,
        });
    }
}

impl OnceModel {
    fn holds(&self, rule: OnceRule) -> bool {
        self.without != Some(rule)
    }

    fn append(&self, node: &mut ModelNode, frames: &[u8]) {
        for (command, effect) in stream_commands(frames) {
            node.stream.push(command.into());
            let end = node.position();
            node.table.pass(command, effect, || end);
            if !self.holds(OnceRule::RecordAwaitsEffects) {
                stream_commands(WRITE).for_each(|(command, effect)| node.table.pass(command, effect, || end));
            }
        }
    }

    fn promote(&self, state: &mut ModelState, node: usize) {
        state.nodes[state.primary].is_in_sync = false;
        (state.primary, state.epoch) = (node, state.epoch + 1);
        let (node, mut record) = (&mut state.nodes[node], Vec::new());
        (node.leads, node.is_in_sync) = (Some(state.epoch), true);
        epoch_record(&mut record, state.epoch);
        self.append(node, &record);
        if let ForwarderPhase::Sent(inquiry) | ForwarderPhase::Answered(inquiry, ..) = state.phase {
            state.phase = ForwarderPhase::Lost(inquiry);
        }
    }

    fn run(&self, state: &mut ModelState, index: usize) -> Option<()> {
        let session = state.sessions.get_mut(index).filter(|session| !session.has_ended)?;
        let (node, number) = (&mut state.nodes[session.node], session.replies.len());
        node.leads.filter(|epoch| *epoch == session.epoch || !self.holds(OnceRule::SessionKeepsToEpoch))?;
        let writes = *PIPELINE.get(session.first + number)?;
        let reply = node.writes() + u8::from(writes);
        if writes || self.holds(OnceRule::ReadsAreRecorded) {
            session.recorder.note(number as u64, &[reply]);
        }
        if writes {
            let mut frames = Vec::new();
            session.recorder.record(&mut frames);
            self.append(node, &[&frames, WRITE].concat());
        }
        session.replies.push((reply, node.stream.len()));
        Some(())
    }

    fn replicate(&self, state: &mut ModelState, index: usize) -> Option<()> {
        let stream = state.nodes[state.primary].stream.clone();
        let node = state.nodes.get_mut(index).filter(|_| index != state.primary)?;
        let Some(rest) = stream.strip_prefix(&node.stream[..]) else {
            state.full_sync(index);
            return Some(());
        };
        self.append(node, rest.first()?);
        (node.leads, node.is_in_sync) = (None, node.is_in_sync || rest.len() == 1);
        Some(())
    }

    fn step_forwarder(&self, state: &mut ModelState) -> Option<()> {
        (state.replies.len() < PIPELINE.len()).then_some(())?;
        match state.phase.clone() {
            ForwarderPhase::Unsent => state.send(),
            ForwarderPhase::Sent(inquiry) => {
                let (reply, length) = *state.sessions.last()?.replies.get(inquiry.first as usize)?;
                state.is_committed(length).then(|| state.replies.push(reply))?;
                state.phase = ForwarderPhase::Sent(OutcomeInquiry { first: inquiry.first + 1, ..inquiry });
            }
            ForwarderPhase::Lost(inquiry) => {
                let (session, primary) = (state.sessions.last_mut()?, &state.nodes[state.primary]);
                session.has_ended |= session.node == state.primary && self.holds(OnceRule::OldSessionEnds);
                let epoch = if self.holds(OnceRule::TableIsComplete) { inquiry.epoch } else { u64::MAX };
                state.phase = match primary.table.answer(&OutcomeInquiry { epoch, ..inquiry }) {
                    Some(answer) => ForwarderPhase::Answered(inquiry, answer, primary.stream.len()),
                    None => ForwarderPhase::Unknown,
                };
            }
            ForwarderPhase::Answered(_, answer, length) => {
                (state.is_committed(length) || !self.holds(OnceRule::AnswerAwaitsCommit)).then_some(())?;
                let replies: Option<Vec<&[u8]>> = recorded_replies(&answer).collect();
                state.phase =
                    if replies.is_some() { ForwarderPhase::Unsent } else { ForwarderPhase::Unknown };
                state.replies.extend(replies.unwrap_or_default().concat());
                state.has_used_record |= !answer.is_empty();
            }
            ForwarderPhase::Unknown => return None,
        }
        Some(())
    }
}

impl Model for OnceModel {
    type State = ModelState;
    type Action = ModelStep;

    fn init_states(&self) -> Vec<ModelState> {
        let (mut node, mut record) = (ModelNode { is_in_sync: true, ..ModelNode::default() }, Vec::new());
        epoch_record(&mut record, 1);
        self.append(&mut node, &record);
        vec![ModelState {
            nodes: [ModelNode { leads: Some(1), ..node.clone() }, node.clone(), node],
            primary: 0,
            epoch: 1,
            sessions: Vec::new(),
            phase: ForwarderPhase::Unsent,
            replies: Vec::new(),
            faults: 0,
            has_lost_table: false,
            has_used_record: false,
        }]
    }

    fn actions(&self, state: &ModelState, steps: &mut Vec<ModelStep>) {
        let replicas = (0..3).filter(|node| *node != state.primary);
        steps.extend([ModelStep::Forwarder, ModelStep::Confirm]);
        steps.extend(
            (0..state.sessions.len()).map(ModelStep::Run).chain(replicas.clone().map(ModelStep::Replicate)),
        );
        if state.faults < self.faults_max && !state.sessions.is_empty() {
            steps.push(ModelStep::LoseLink);
            steps.extend(
                replicas.clone().filter(|node| state.nodes[*node].is_in_sync).map(ModelStep::Promote),
            );
            steps.extend(replicas.map(ModelStep::FullSync));
        }
    }

    fn next_state(&self, state: &ModelState, step: ModelStep) -> Option<ModelState> {
        let mut state = state.clone();
        state.faults +=
            u8::from(matches!(step, ModelStep::LoseLink | ModelStep::Promote(_) | ModelStep::FullSync(_)));
        match (step, state.phase.clone()) {
            (ModelStep::Forwarder, _) => self.step_forwarder(&mut state)?,
            (ModelStep::Run(session), _) => self.run(&mut state, session)?,
            (ModelStep::Replicate(node), _) => self.replicate(&mut state, node)?,
            (ModelStep::Promote(node), _) => self.promote(&mut state, node),
            (ModelStep::FullSync(node), _) => state.full_sync(node),
            (ModelStep::LoseLink, ForwarderPhase::Sent(inquiry)) => {
                state.phase = ForwarderPhase::Lost(inquiry)
            }
            (ModelStep::Confirm, ForwarderPhase::Sent(inquiry)) => {
                let session = state.sessions.last_mut().filter(|it| it.confirmed < inquiry.first as usize)?;
                session.recorder.confirm(1);
                session.confirmed += 1;
            }
            _ => return None,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always("no write is doubled", |_, state| {
                state.nodes[state.primary].writes() <= 2
            }),
            Property::<Self>::always("each reply is true", |_, state| REPLIES.starts_with(&state.replies)),
            Property::<Self>::always("no answered write is lost", |_, state| {
                state.replies.last().is_none_or(|writes| *writes <= state.nodes[state.primary].writes())
            }),
            Property::<Self>::always("an outcome is unknown only after a sync", |_, state| {
                state.phase != ForwarderPhase::Unknown || state.has_lost_table
            }),
            Property::<Self>::sometimes("records answer after two failovers", |_, state| {
                state.epoch == 3 && state.has_used_record && state.replies == REPLIES
            }),
        ]
    }
}

#[test]
fn each_call_runs_once_and_gets_its_true_reply() {
    let checker = OnceModel { without: None, faults_max: 2 }.checker().spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn each_rule_is_needed() {
    use OnceRule::*;
    for rule in [
        RecordAwaitsEffects,
        ReadsAreRecorded,
        TableIsComplete,
        AnswerAwaitsCommit,
        OldSessionEnds,
        SessionKeepsToEpoch,
    ] {
        let model = OnceModel { without: Some(rule), faults_max: 2 };
        let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let mut faults = checker.discoveries();
        faults.remove("records answer after two failovers");
        let (property, path) = faults.into_iter().next().unwrap_or_else(|| panic!("{rule:?} is not needed"));
        println!("without {rule:?}, \"{property}\" fails after {:?}", path.into_actions());
    }
}
