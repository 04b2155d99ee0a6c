//! Checks a history of requests, and the final data, against the guarantees.

use crate::clock;
use crate::history::{Ack, ClientAction, ClientHistory, NodeSample, RequestOutcome, RequestRecord};
use anyhow::{Result, bail};
use redoubt_sim::linear::{self, RegisterOp};
use redoubt_tests::TestClient;
use redoubt_tests::TestReply;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(10);
/// So many of a kind are told.
const TOLD: usize = 5;

/// The data read from a server at the end of a test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinalData {
    registers: BTreeMap<u32, u32>,
    sets: BTreeMap<u32, BTreeSet<u32>>,
    counters: BTreeMap<u32, u32>,
    lists: BTreeMap<u32, Vec<u32>>,
    /// Start and end time of the read.
    read: (u64, u64),
}

impl FinalData {
    /// Reads what a history has left at a server.
    ///
    /// # Errors
    /// When the server does not answer, or with an error.
    pub fn read(address: SocketAddr, history: &ClientHistory) -> Result<FinalData> {
        FinalData::through(TestClient::connect_within(address, PATIENCE)?, history)
    }

    /// As `read`, of a replica's own data.
    ///
    /// # Errors
    /// As `read`.
    pub fn read_local(address: SocketAddr, history: &ClientHistory) -> Result<FinalData> {
        let mut link = TestClient::connect_within(address, PATIENCE)?;
        // Who does not know it has no other data than its own.
        link.call_within(&["READONLY"], PATIENCE)?;
        FinalData::through(link, history)
    }

    fn through(mut link: TestClient, history: &ClientHistory) -> Result<FinalData> {
        let mut keys: BTreeSet<(ClientAction, u32)> = BTreeSet::new();
        for record in &history.records {
            let kind = if record.kind == ClientAction::Get { ClientAction::Set } else { record.kind };
            keys.insert((kind, record.key));
        }
        let mut data = FinalData { read: (clock::now(), 0), ..FinalData::default() };
        for (kind, key) in keys {
            let name = |name| format!("{}:{name}:{key}", history.tag);
            match kind {
                ClientAction::Set | ClientAction::Get => {
                    data.registers.insert(key, number(&ask(&mut link, &["GET", &name("reg")])?)?);
                }
                ClientAction::Count => {
                    data.counters.insert(key, number(&ask(&mut link, &["GET", &name("count")])?)?);
                }
                ClientAction::Add => {
                    data.sets.insert(key, numbers(&ask(&mut link, &["SMEMBERS", &name("set")])?)?);
                }
                ClientAction::Append => {
                    data.lists.insert(key, numbers(&ask(&mut link, &["LRANGE", &name("list"), "0", "-1"])?)?);
                }
            }
        }
        data.read.1 = clock::now();
        Ok(data)
    }

    /// True if both servers have the same data.
    pub fn agrees(&self, other: &FinalData) -> bool {
        FinalData { read: other.read, ..self.clone() } == *other
    }
}

fn ask(link: &mut TestClient, words: &[&str]) -> Result<TestReply> {
    match link.call_within(words, PATIENCE)? {
        TestReply::Error(text) => bail!("{} was answered with {text}", words.join(" ")),
        reply => Ok(reply),
    }
}

fn number(reply: &TestReply) -> Result<u32> {
    if reply.is_nil() { Ok(0) } else { Ok(reply.text().parse()?) }
}

fn numbers<C: FromIterator<u32>>(reply: &TestReply) -> Result<C> {
    reply.list().iter().map(number).collect()
}

/// Returns the violations in a history; empty if all guarantees held.
pub fn check(history: &ClientHistory, data: &FinalData) -> Vec<String> {
    let mut wrong = lost(history, data);
    wrong.extend(counted(history, data));
    wrong.extend(appended(history, data));
    wrong.extend(linear::violation(&operations(history, data)).map(|why| format!("not linearizable: {why}")));
    wrong.extend(overlap(&history.acks).map(|(_, why)| why));
    wrong.extend(claims(&history.samples));
    wrong
}

/// A time in which one node was lost, or about to be, and all others were well.
#[derive(Clone, Debug)]
pub struct SingleFailure {
    /// The node.
    pub node: usize,
    /// By [`crate::clock`].
    pub time: std::ops::Range<u64>,
}

/// Returns the requests to the other nodes that such a failure has left with an unknown outcome. A client's own timeout says nothing.
pub fn unknown_to_survivors(history: &ClientHistory, failures: &[SingleFailure]) -> Vec<String> {
    let is_spared = |record: &RequestRecord, failure: &SingleFailure| {
        usize::from(record.node) != failure.node
            && failure.time.contains(&record.invoked)
            && failure.time.contains(&record.returned)
    };
    let told = history.records.iter().filter(|record| {
        record.note.as_deref().is_some_and(|note| note.contains("the primary was lost"))
            && failures.iter().any(|failure| is_spared(record, failure))
    });
    few("unknown after a single failure", told.collect(), RequestOutcome::Unknown)
}

/// Number of acknowledged writes that are missing.
pub fn count_lost(history: &ClientHistory, data: &FinalData) -> usize {
    let acked = history.records.iter().filter(|record| record.outcome == RequestOutcome::Acked);
    acked.filter(|record| is_missing(record, data)).count()
}

fn is_missing(record: &RequestRecord, data: &FinalData) -> bool {
    match record.kind {
        ClientAction::Add => data.sets.get(&record.key).is_none_or(|set| !set.contains(&record.value)),
        ClientAction::Append => data.lists.get(&record.key).is_none_or(|list| !list.contains(&record.value)),
        _ => false,
    }
}

fn lost(history: &ClientHistory, data: &FinalData) -> Vec<String> {
    let adds = history.records.iter().filter(|record| record.kind == ClientAction::Add);
    let (missing, other): (Vec<&RequestRecord>, Vec<&RequestRecord>) =
        adds.partition(|record| is_missing(record, data));
    let mut wrong = few("acknowledged and lost", missing, RequestOutcome::Acked);
    wrong.extend(few("refused, and there", other, RequestOutcome::Refused));
    wrong
}

/// The first of those with the outcome, in words.
fn few(what: &str, records: Vec<&RequestRecord>, outcome: RequestOutcome) -> Vec<String> {
    let matching: Vec<&RequestRecord> =
        records.into_iter().filter(|record| record.outcome == outcome).collect();
    if matching.is_empty() {
        return Vec::new();
    }
    let told: Vec<String> = matching.iter().take(TOLD).map(|record| format!("  {record:?}")).collect();
    vec![format!("{} {what}:\n{}", matching.len(), told.join("\n"))]
}

/// Counters never give a number twice, nor a smaller one later.
fn counted(history: &ClientHistory, data: &FinalData) -> Vec<String> {
    let mut wrong = Vec::new();
    for (&key, &end) in &data.counters {
        let all =
            history.records.iter().filter(|record| (record.kind, record.key) == (ClientAction::Count, key));
        let (acked, others): (Vec<&RequestRecord>, Vec<&RequestRecord>) =
            all.partition(|record| record.outcome == RequestOutcome::Acked);
        let open = others.iter().filter(|record| record.outcome == RequestOutcome::Unknown).count();
        let highest = acked.iter().map(|record| record.value).max().unwrap_or(0);
        if end < highest || end as usize > acked.len() + open {
            wrong.push(format!(
                "counter {key} is {end} in the end; {highest} was the highest acknowledged of {}, {open} are open",
                acked.len()
            ));
        }
        wrong.extend(out_of_order(acked).map(|why| format!("counter {key}: {why}")));
    }
    wrong
}

/// Two replies whose numbers contradict the order of time.
fn out_of_order(mut acked: Vec<&RequestRecord>) -> Option<String> {
    acked.sort_by_key(|record| record.value);
    // From the highest number down: nobody with a higher one may have been over before this one began.
    let mut earliest: Option<&RequestRecord> = None;
    for record in acked.iter().rev() {
        if let Some(later) = earliest
            && (later.value == record.value || later.returned < record.invoked)
        {
            return Some(format!("out of order:\n  {later:?}\n  {record:?}"));
        }
        if earliest.is_none_or(|later| record.returned < later.returned) {
            earliest = Some(record);
        }
    }
    let twice = acked.windows(2).find(|pair| pair[0].value == pair[1].value)?;
    Some(format!("given twice:\n  {:?}\n  {:?}", twice[0], twice[1]))
}

/// A writer's list holds what it appended, in that order, each once.
fn appended(history: &ClientHistory, data: &FinalData) -> Vec<String> {
    let mut wrong = Vec::new();
    for (&key, list) in &data.lists {
        let places: BTreeMap<u32, usize> =
            list.iter().enumerate().map(|(place, value)| (*value, place)).collect();
        if places.len() != list.len() {
            wrong.push(format!("list {key} holds something twice"));
        }
        let mut last = None;
        for record in
            history.records.iter().filter(|record| (record.kind, record.key) == (ClientAction::Append, key))
        {
            let place = places.get(&record.value).copied();
            match (record.outcome, place) {
                (RequestOutcome::Acked, None) => wrong.push(format!("acknowledged and lost: {record:?}")),
                (RequestOutcome::Refused, Some(_)) => wrong.push(format!("refused, and there: {record:?}")),
                (RequestOutcome::Acked, Some(place)) if last.is_some_and(|last| last > place) => {
                    wrong.push(format!("out of order in its list: {record:?}"));
                }
                _ => {}
            }
            // What is unknown may have come at any time.
            if record.outcome == RequestOutcome::Acked {
                last = place.or(last);
            }
        }
    }
    wrong.truncate(TOLD);
    wrong
}

fn operations(history: &ClientHistory, data: &FinalData) -> Vec<RegisterOp> {
    let mut operations = Vec::new();
    for record in &history.records {
        let write = match (record.kind, record.outcome) {
            (_, RequestOutcome::Refused) | (ClientAction::Get, RequestOutcome::Unknown) => continue,
            (ClientAction::Set, _) => true,
            (ClientAction::Get, _) => false,
            _ => continue,
        };
        let returned = (record.outcome == RequestOutcome::Acked).then_some(record.returned);
        operations.push(RegisterOp {
            key: record.key,
            write,
            value: record.value,
            invoked: record.invoked,
            returned,
        });
    }
    for (&key, &value) in &data.registers {
        let (invoked, returned) = (data.read.0, Some(data.read.1));
        operations.push(RegisterOp { key, write: false, value, invoked, returned });
    }
    operations
}

/// Detects a node that acknowledged a write sent after another node had acknowledged in a later epoch. Returns the
/// overlap in nanoseconds and a description.
pub fn overlap(acks: &[Ack]) -> Option<(u64, String)> {
    let mut epochs: BTreeMap<u64, Vec<&Ack>> = BTreeMap::new();
    for ack in acks {
        epochs.entry(ack.epoch).or_default().push(ack);
    }
    if let Some((epoch, _)) = epochs.iter().find(|(_, acks)| acks.iter().any(|ack| ack.node != acks[0].node))
    {
        return Some((u64::MAX, format!("two nodes acknowledged in epoch {epoch}")));
    }
    let mut first_later: Option<&Ack> = None;
    let mut worst: Option<(u64, String)> = None;
    for acks in epochs.values().rev() {
        let last = acks.iter().max_by_key(|ack| ack.invoked).expect("an epoch has acks");
        if let Some(later) = first_later.filter(|later| later.returned < last.invoked) {
            let time = last.invoked - later.returned;
            if worst.as_ref().is_none_or(|(longest, _)| time > *longest) {
                let why = format!(
                    "two primaries acknowledge, for {:.3} ms:\n  {last:?}\n  {later:?}",
                    clock::ms(time)
                );
                worst = Some((time, why));
            }
        }
        let first = acks.iter().min_by_key(|ack| ack.returned).expect("an epoch has acks");
        if first_later.is_none_or(|later| first.returned < later.returned) {
            first_later = Some(first);
        }
    }
    worst
}

/// Epochs grow, have one primary each, and nobody has a lease once another has one in a later epoch.
fn claims(samples: &[NodeSample]) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut newest: BTreeMap<(&str, u64), u64> = BTreeMap::new();
    let mut primaries: BTreeMap<u64, &str> = BTreeMap::new();
    let mut ordered: Vec<&NodeSample> = samples.iter().filter(|sample| sample.epoch > 0).collect();
    ordered.sort_by_key(|sample| sample.asked);
    for sample in &ordered {
        let newest = newest.entry((&sample.node, sample.incarnation)).or_default();
        if sample.epoch < *newest {
            wrong.push(format!("an epoch went back from {newest}: {sample:?}"));
        }
        *newest = sample.epoch.max(*newest);
        let primary = primaries.entry(sample.epoch).or_insert(&sample.primary);
        if *primary != sample.primary {
            wrong.push(format!("epoch {} has the primaries {primary} and {}", sample.epoch, sample.primary));
        }
    }
    let serving = ordered.iter().filter(|sample| sample.serves);
    let leases = serving.map(|sample| Ack {
        node: sample.node.clone(),
        epoch: sample.epoch,
        invoked: sample.asked,
        returned: sample.answered,
    });
    wrong.extend(overlap(&leases.collect::<Vec<_>>()).map(|(_, why)| format!("two leases: {why}")));
    wrong.truncate(TOLD);
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: ClientAction, value: u32, times: (u64, u64), outcome: RequestOutcome) -> RequestRecord {
        let (invoked, returned) = times;
        RequestRecord { worker: 0, node: 0, kind, key: 0, value, invoked, returned, outcome, note: None }
    }

    fn history(records: Vec<RequestRecord>) -> ClientHistory {
        ClientHistory { records, ..ClientHistory::default() }
    }

    fn wrong(records: Vec<RequestRecord>, data: &FinalData) -> String {
        check(&history(records), data).join("; ")
    }

    #[test]
    fn a_survivor_must_not_be_told_that_an_outcome_is_unknown() {
        let told = |node, times, note: &str| {
            let record = RequestRecord {
                node,
                note: Some(note.into()),
                ..record(ClientAction::Add, 1, times, RequestOutcome::Unknown)
            };
            unknown_to_survivors(&history(vec![record]), &[SingleFailure { node: 0, time: 5..9 }]).len()
        };
        let lost = "ERR the primary was lost before it answered";
        assert_eq!(
            [told(1, (5, 8), lost), told(0, (5, 8), lost), told(1, (5, 9), lost), told(1, (5, 8), "timeout")],
            [1, 0, 0, 0]
        );
    }

    #[test]
    fn what_is_lost_is_found() {
        let data = FinalData { sets: [(0, [1, 3].into())].into(), ..FinalData::default() };
        let add = |value, outcome| record(ClientAction::Add, value, (1, 2), outcome);
        assert_eq!(
            wrong(
                vec![
                    add(1, RequestOutcome::Acked),
                    add(2, RequestOutcome::Unknown),
                    add(3, RequestOutcome::Unknown)
                ],
                &data
            ),
            ""
        );
        assert!(wrong(vec![add(2, RequestOutcome::Acked)], &data).contains("acknowledged and lost"));
        assert!(wrong(vec![add(3, RequestOutcome::Refused)], &data).contains("refused, and there"));
        assert_eq!(
            count_lost(&history(vec![add(1, RequestOutcome::Acked), add(2, RequestOutcome::Acked)]), &data),
            1
        );
    }

    #[test]
    fn counters_go_up() {
        let count = |value, times, outcome| record(ClientAction::Count, value, times, outcome);
        let end = |value| FinalData { counters: [(0, value)].into(), ..FinalData::default() };
        let (one, two) = (count(1, (1, 2), RequestOutcome::Acked), count(2, (3, 4), RequestOutcome::Acked));
        let open = count(0, (5, 6), RequestOutcome::Unknown);
        assert_eq!(wrong(vec![one.clone(), two.clone()], &end(2)), "");
        assert_eq!(wrong(vec![one.clone(), two.clone(), open], &end(3)), "");
        assert!(wrong(vec![one.clone(), two.clone()], &end(3)).contains("in the end"));
        assert!(wrong(vec![one.clone(), two.clone()], &end(1)).contains("in the end"));
        assert!(wrong(vec![one.clone(), one.clone()], &end(2)).contains("out of order"));
        let back = count(1, (5, 6), RequestOutcome::Acked);
        assert!(wrong(vec![two, back], &end(2)).contains("out of order"));
    }

    #[test]
    fn lists_keep_their_order() {
        let append = |value, outcome| record(ClientAction::Append, value, (1, 2), outcome);
        let end = |list: &[u32]| FinalData { lists: [(0, list.to_vec())].into(), ..FinalData::default() };
        let both = vec![append(1, RequestOutcome::Acked), append(2, RequestOutcome::Acked)];
        assert_eq!(wrong(both.clone(), &end(&[1, 2])), "");
        assert!(wrong(both.clone(), &end(&[2, 1])).contains("out of order"));
        assert!(wrong(both.clone(), &end(&[1])).contains("lost"));
        assert!(wrong(both, &end(&[1, 2, 2])).contains("twice"));
        assert!(wrong(vec![append(1, RequestOutcome::Refused)], &end(&[1])).contains("refused"));
    }

    #[test]
    fn registers_are_judged() {
        let set = |value, times| record(ClientAction::Set, value, times, RequestOutcome::Acked);
        let data = FinalData { registers: [(0, 1)].into(), read: (9, 10), ..FinalData::default() };
        assert_eq!(wrong(vec![set(1, (1, 2))], &data), "");
        assert!(wrong(vec![set(1, (1, 2)), set(2, (3, 4))], &data).contains("linearizable"));
    }

    #[test]
    fn two_primaries_are_found() {
        let ack = |node: &str, epoch, invoked, returned| Ack { node: node.into(), epoch, invoked, returned };
        assert_eq!(overlap(&[ack("a", 1, 1, 2), ack("b", 2, 3, 4), ack("a", 3, 5, 6)]), None);
        assert_eq!(overlap(&[ack("a", 1, 1, 9), ack("b", 2, 3, 4)]), None, "it may have come before");
        let (time, why) = overlap(&[ack("a", 1, 1, 2), ack("b", 2, 3, 4), ack("a", 1, 7, 8)]).unwrap();
        assert!(time == 3 && why.contains("two primaries"));
        assert!(overlap(&[ack("a", 1, 1, 2), ack("b", 1, 3, 4)]).is_some());
    }

    #[test]
    fn claims_are_judged() {
        let said = |node: &str, epoch, primary: &str, serves, asked| NodeSample {
            node: node.into(),
            incarnation: 1,
            epoch,
            primary: primary.into(),
            serves,
            asked,
            answered: asked + 1,
        };
        let fine = [said("a", 1, "a", true, 1), said("b", 2, "b", true, 3), said("a", 1, "a", false, 5)];
        assert!(claims(&fine).is_empty());
        assert_eq!(claims(&[said("a", 2, "a", true, 1), said("a", 1, "a", false, 3)]).len(), 1);
        assert_eq!(claims(&[said("a", 2, "a", true, 1), said("b", 2, "b", false, 3)]).len(), 1);
        assert_eq!(claims(&[said("b", 2, "b", true, 1), said("a", 1, "a", true, 3)]).len(), 1);
    }
}
