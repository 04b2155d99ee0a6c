//! The machine against a model: however bytes are cut, wherever a primary is lost, each request is answered once and in
//! order, and none that changes something runs twice.

use super::loss::*;
use super::loss_history::REPEATS_MAX;
use super::replies::WHOLE_BYTES_MAX;
use super::*;
use proptest::prelude::*;
use redoubt_engine::admission::errors::NOT_PRIMARY;
use redoubt_engine::client::output::Output;
use redoubt_engine::log::Log;
use std::time::Duration;

fn plain(len: usize) -> (usize, RequestTraits) {
    (len, RequestTraits::default())
}

fn request(number: usize) -> Vec<u8> {
    format!("*2\r\n$4\r\nINCR\r\n$6\r\n{number:06}\r\n").into_bytes()
}

/// All that is to be sent to the client.
fn sent(output: &mut Output) -> String {
    let mut all = Vec::new();
    loop {
        let part = output.sendable(Log::default().released()).to_vec();
        if part.is_empty() {
            return String::from_utf8(all).expect("tests write text");
        }
        output.advance(part.len());
        all.extend_from_slice(&part);
    }
}

fn ready(machine: &mut ForwardQueue) {
    machine.attach();
}

/// Has the machine write all it has, in pieces of up to `piece`, at most `most` bytes.
fn write(machine: &mut ForwardQueue, piece: usize, most: usize) -> Vec<u8> {
    let mut wire = Vec::new();
    while wire.len() < most {
        let bytes = machine.unsent(true);
        if bytes.is_empty() {
            break;
        }
        let n = bytes.len().min(piece).min(most - wire.len());
        wire.extend_from_slice(&bytes[..n]);
        machine.wrote(n);
    }
    wire
}

#[test]
fn requests_for_another_shard_wait_until_those_before_are_answered() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    for (number, slot) in [Some(1), None, Some(2), Some(1)].into_iter().enumerate() {
        machine.push(&request(number), RequestTraits { slot, ..RequestTraits::default() });
    }
    for (slot, numbers) in [(1, 0..2), (2, 2..3), (1, 3..4)] {
        ready(&mut machine);
        assert_eq!(machine.first_slot(), Some(slot));
        machine.withhold(|other| other != slot);
        assert_eq!(write(&mut machine, 7, usize::MAX), numbers.clone().flat_map(request).collect::<Vec<_>>());
        assert_eq!(machine.received(&mut b":1\r\n".repeat(numbers.len()), &mut output), ReceiveStatus::Fine);
    }
    assert!(machine.is_idle() && !machine.withholds());
}

#[test]
fn long_requests_and_their_replies_go_through_without_a_copy() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    ready(&mut machine);
    let mut input = format!("*2\r\n$4\r\nINCR\r\n$600\r\n{:0600}\r\n", 1).repeat(2).into_bytes();
    let (address, len) = (input.as_ptr(), input.len());
    machine.push_run(&mut input, &[plain(len / 2), plain(len / 2)]);
    assert!(input.is_empty());
    assert_eq!(machine.unsent(true).as_ptr(), address);
    machine.wrote(len);
    let mut replies = b":1\r\n:2\r\n".to_vec();
    let address = replies.as_ptr();
    assert_eq!(machine.received(&mut replies, &mut output), ReceiveStatus::Fine);
    assert_eq!(output.sendable(Log::default().released()).as_ptr(), address);
    assert!(machine.is_idle() && machine.unanswered() == 0 && replies.is_empty());
}

#[test]
fn neither_pushes_nor_muted_replies_pass() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    ready(&mut machine);
    machine.push(b"a", RequestTraits { muted: true, ..RequestTraits::default() });
    machine.push(b"b", RequestTraits { skips: 2, ..RequestTraits::default() });
    machine.push(b"c", RequestTraits::default());
    write(&mut machine, 1, 3);
    let mut replies = b":1\r\n>1\r\n+push\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n:3\r\n".to_vec();
    assert_eq!(machine.received(&mut replies, &mut output), ReceiveStatus::Fine);
    assert_eq!(sent(&mut output), "*1\r\n:2\r\n:3\r\n");
    let mut replies = b":4\r\n".to_vec();
    assert_eq!(machine.received(&mut replies, &mut output), ReceiveStatus::Broken, "nobody asked for it");
}

#[test]
fn only_the_reply_of_exec_needs_the_whole_transaction_sent() {
    let half_sent = || {
        let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
        ready(&mut machine);
        machine.push(b"abc", RequestTraits { skips: 2, confirms_skipped: true, ..RequestTraits::default() });
        write(&mut machine, 1, 2);
        assert_eq!(machine.received(&mut b"+OK\r\n+QUEUED\r\n".to_vec(), &mut output), ReceiveStatus::Fine);
        (machine, output)
    };
    let (mut machine, mut output) = half_sent();
    assert_eq!(machine.received(&mut b"*0\r\n".to_vec(), &mut output), ReceiveStatus::Broken);

    // EXEC has not left, so the next primary gets the whole transaction.
    let (mut machine, mut output) = half_sent();
    assert_eq!((machine.in_doubt(), machine.lost(&mut output)), (0, Some(0)));
    ready(&mut machine);
    assert_eq!(write(&mut machine, 1, 9), b"abc");
    let replies = "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n";
    assert_eq!(machine.received(&mut replies.into(), &mut output), ReceiveStatus::Fine);
    assert_eq!(sent(&mut output), replies);
}

#[test]
fn a_node_that_does_not_lead_has_executed_nothing() {
    for refusal in
        [NOT_PRIMARY.to_owned(), format!("EXECABORT Transaction discarded because of: {NOT_PRIMARY}")]
    {
        let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
        ready(&mut machine);
        (1..4).for_each(|number| machine.push(&request(number), RequestTraits::default()));
        let wire = write(&mut machine, 100, 1000);
        let mut replies = format!(":1\r\n-{refusal}\r\n:3\r\n").into_bytes();
        assert_eq!(machine.received(&mut replies, &mut output), ReceiveStatus::NotPrimary);
        machine.refused();
        ready(&mut machine);
        let again = write(&mut machine, 100, 1000);
        assert_eq!(again, wire[wire.len() / 3..]);
        let mut replies = b":2\r\n:3\r\n".to_vec();
        assert_eq!(machine.received(&mut replies, &mut output), ReceiveStatus::Fine);
        assert_eq!(sent(&mut output), ":1\r\n:2\r\n:3\r\n");
    }
}

#[test]
fn a_large_reply_passes_in_pieces_and_cannot_be_taken_back() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    ready(&mut machine);
    machine.push(b"GET", RequestTraits { reads: true, ..RequestTraits::default() });
    write(&mut machine, 100, 100);
    let value = "x".repeat(WHOLE_BYTES_MAX);
    let reply = format!("${}\r\n{value}\r\n", value.len());
    let (first, rest) = reply.as_bytes().split_at(WHOLE_BYTES_MAX);
    let mut replies = first.to_vec();
    machine.received(&mut replies, &mut output);
    assert!(machine.is_within_reply() && replies.is_empty() && output.pending() == first.len());
    let mut other = Output::default();
    assert_eq!(machine.lost(&mut other), None);
    let mut replies = rest.to_vec();
    assert_eq!(machine.received(&mut replies, &mut output), ReceiveStatus::Fine);
    assert!(!machine.is_within_reply() && machine.is_idle());
    assert_eq!(sent(&mut output), reply);
}

#[test]
fn reads_are_repeated_and_errors_keep_their_places() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    ready(&mut machine);
    let traits = |reads, blocks| RequestTraits { reads, blocks, ..RequestTraits::default() };
    machine.push(b"write1", traits(false, false));
    machine.push(b"read2", traits(true, false));
    machine.push(b"block3", traits(false, true));
    machine.push(b"write4", traits(false, false));
    machine.push(b"read5", traits(true, false));
    write(&mut machine, 100, "write1read2block3wri".len());
    assert_eq!(machine.lost(&mut output), Some(3));
    // The blocked call may have taken what the read before it would have shown.
    assert_eq!(sent(&mut output), format!("-{UNKNOWN}\r\n-{OVERTAKEN}\r\n-{UNKNOWN_BLOCKED}\r\n"));
    ready(&mut machine);
    assert_eq!(write(&mut machine, 100, 100), b"write4read5");
    machine.received(&mut b"+four\r\n".to_vec(), &mut output);
    assert_eq!(machine.lost(&mut output), Some(0));
    ready(&mut machine);
    assert_eq!(write(&mut machine, 100, 100), b"read5");
    machine.received(&mut b"+five\r\n".to_vec(), &mut output);
    assert_eq!(sent(&mut output), "+four\r\n+five\r\n");
}

#[test]
fn a_read_that_ends_its_connection_is_not_repeated_for_ever() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    machine.push(b"read", RequestTraits { reads: true, ..RequestTraits::default() });
    for _ in 0..REPEATS_MAX {
        ready(&mut machine);
        assert_eq!(write(&mut machine, 100, 100), b"read");
        assert_eq!(machine.lost(&mut output), Some(0));
    }
    ready(&mut machine);
    write(&mut machine, 100, 100);
    assert_eq!(machine.lost(&mut output), Some(1));
    assert!(machine.is_idle());
    assert_eq!(sent(&mut output), format!("-{UNANSWERED}\r\n"));
}

#[test]
fn what_comes_home_is_what_has_no_answer() {
    let (mut machine, mut output) = (ForwardQueue::default(), Output::default());
    ready(&mut machine);
    machine.push(b"read1", RequestTraits { reads: true, ..RequestTraits::default() });
    machine.push(b"write2", RequestTraits::default());
    machine.push(b"write3", RequestTraits::default());
    write(&mut machine, 100, "read1write2".len());
    machine.lost(&mut output);
    assert_eq!(machine.take_back(&mut output), b"write3");
    assert_eq!(sent(&mut output), format!("-{OVERTAKEN}\r\n-{UNKNOWN}\r\n"));
    assert!(machine.is_idle());
}

#[test]
fn a_blocked_request_moves_with_its_resolved_words_and_its_time() {
    let (mut machine, mut output, began) = (ForwardQueue::default(), Output::default(), Instant::now());
    machine.push(b"wait", RequestTraits { reads: true, blocks: true, ..RequestTraits::default() });
    machine.push(b"|read", RequestTraits { reads: true, ..RequestTraits::default() });
    machine.note_time(|| began);
    ready(&mut machine);
    write(&mut machine, 100, 100);
    machine.received(&mut b">1\r\n+id\r\n".to_vec(), &mut output);
    for (ms, expected) in [(5, "*1\r\n+id\r\n-5|read"), (7, "*1\r\n+id\r\n-5-2|read")] {
        assert_eq!(machine.lost(&mut output), Some(0));
        ready(&mut machine);
        machine.resume_blocked(began + Duration::from_millis(ms), |request, ms| {
            [request, format!("-{ms}").into_bytes()].concat()
        });
        assert_eq!(write(&mut machine, 100, 100), expected.as_bytes());
    }
}

/// A primary of the model: executes whole requests in order, and counts how often each was.
#[derive(Default)]
struct ModelPrimary {
    wire: Vec<u8>,
    replies: Vec<u8>,
}

impl ModelPrimary {
    /// Executes what has arrived, `most` requests.
    fn run(&mut self, executed: &mut [usize], most: usize) {
        let len = request(0).len();
        for _ in 0..most {
            if self.wire.len() < len {
                return;
            }
            let number: usize = std::str::from_utf8(&self.wire[len - 8..len - 2]).unwrap().parse().unwrap();
            self.wire.drain(..len);
            executed[number] += 1;
            self.replies.extend_from_slice(format!("$6\r\n{number:06}\r\n").as_bytes());
        }
    }
}

/// One event of a generated history.
#[derive(Clone, Debug)]
enum QueueStep {
    /// The client asks for this many more; every so manieth reads.
    Ask(usize, usize),
    Write(usize, usize),
    Execute(usize),
    Receive(usize),
    /// The primary is killed; the next one is there at once.
    Kill,
    /// The primary is demoted.
    Demote,
}

fn step() -> impl Strategy<Value = QueueStep> {
    prop_oneof![
        3 => (1..5usize, 1..4usize).prop_map(|(count, reads)| QueueStep::Ask(count, reads)),
        4 => (1..40usize, 1..200usize).prop_map(|(piece, most)| QueueStep::Write(piece, most)),
        4 => (1..5usize).prop_map(QueueStep::Execute),
        4 => (1..60usize).prop_map(QueueStep::Receive),
        1 => Just(QueueStep::Kill),
        1 => Just(QueueStep::Demote),
    ]
}

/// Runs a history; `home` at its end instead of a last primary.
fn history(steps: &[QueueStep]) -> (Vec<bool>, Vec<usize>, String) {
    let (mut machine, mut output, mut primary) =
        (ForwardQueue::default(), Output::default(), ModelPrimary::default());
    let (mut reads, mut executed, mut told, mut buf) = (Vec::new(), Vec::new(), String::new(), Vec::new());
    ready(&mut machine);
    for step in steps {
        match *step {
            QueueStep::Ask(count, every) => {
                let mut input = Vec::new();
                let mut run = Vec::new();
                for _ in 0..count {
                    let bytes = request(reads.len());
                    let traits = RequestTraits {
                        reads: reads.len().is_multiple_of(every),
                        ..RequestTraits::default()
                    };
                    run.push((bytes.len(), traits));
                    input.extend_from_slice(&bytes);
                    reads.push(traits.reads);
                    executed.push(0);
                }
                machine.push_run(&mut input, &run);
            }
            QueueStep::Write(piece, most) => primary.wire.extend(write(&mut machine, piece, most)),
            QueueStep::Execute(most) => primary.run(&mut executed, most),
            QueueStep::Receive(most) => {
                let some = primary.replies.len().min(most);
                buf.extend(primary.replies.drain(..some));
                assert_eq!(machine.received(&mut buf, &mut output), ReceiveStatus::Fine);
            }
            QueueStep::Kill => {
                machine.lost(&mut output).expect("replies are small");
                (primary, buf) = (ModelPrimary::default(), Vec::new());
                ready(&mut machine);
            }
            QueueStep::Demote => {
                let refusal = format!("-{NOT_PRIMARY}\r\n");
                let asked = primary.wire.len() >= request(0).len();
                if !asked {
                    continue;
                }
                buf.append(&mut primary.replies);
                buf.extend_from_slice(refusal.as_bytes());
                assert_eq!(machine.received(&mut buf, &mut output), ReceiveStatus::NotPrimary);
                machine.refused();
                (primary, buf) = (ModelPrimary::default(), Vec::new());
                ready(&mut machine);
            }
        }
        told.push_str(&sent(&mut output));
    }
    primary.wire.extend(write(&mut machine, 1000, usize::MAX));
    primary.run(&mut executed, usize::MAX);
    buf.append(&mut primary.replies);
    assert_eq!(machine.received(&mut buf, &mut output), ReceiveStatus::Fine);
    assert!(machine.is_idle());
    told.push_str(&sent(&mut output));
    (reads, executed, told)
}

proptest! {
    #[test]
    fn each_request_is_answered_once_and_in_order(steps in prop::collection::vec(step(), 1..60)) {
        let (reads, executed, told) = history(&steps);
        let mut answers = told.as_str();
        for (number, reads) in reads.iter().enumerate() {
            let own = format!("$6\r\n{number:06}\r\n");
            let (unknown, overtaken) = (format!("-{UNKNOWN}\r\n"), format!("-{OVERTAKEN}\r\n"));
            if let Some(rest) = answers.strip_prefix(&own) {
                answers = rest;
                prop_assert!(*reads || executed[number] == 1, "{number} ran {} times", executed[number]);
            } else if let Some(rest) = answers.strip_prefix(&unknown) {
                answers = rest;
                prop_assert!(*reads || executed[number] <= 1, "{number} ran {} times", executed[number]);
            } else if let Some(rest) = answers.strip_prefix(&overtaken) {
                answers = rest;
                prop_assert!(*reads, "{number} changes something");
            } else if let Some(rest) = answers.strip_prefix(&format!("-{UNANSWERED}\r\n")) {
                answers = rest;
                let losses = steps.iter().filter(|step| matches!(step, QueueStep::Kill)).count();
                prop_assert!(*reads && losses > REPEATS_MAX as usize, "{number} after {losses} losses");
            } else {
                prop_assert!(false, "{} is not answered: {}", number, answers);
            }
        }
        prop_assert_eq!(answers, "");
    }
}

#[test]
fn a_primary_may_be_lost_at_every_byte() {
    let all = 3 * request(0).len();
    for cut in 0..=all {
        for executed in 0..=3 {
            for received in 0..=36 {
                let steps = [
                    QueueStep::Ask(3, 4),
                    QueueStep::Write(7, cut),
                    QueueStep::Execute(executed),
                    QueueStep::Receive(received),
                    QueueStep::Kill,
                ];
                let (_, executed, told) = history(&steps);
                assert!(executed[1..].iter().all(|times| *times <= 1), "{steps:?}: {executed:?}");
                assert_eq!(told.matches("$6").count() + told.matches("-ERR").count(), 3, "{told}");
            }
        }
    }
}
