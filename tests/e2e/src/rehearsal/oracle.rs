//! Compares the data of a server with the model, element by element.

use super::machines::{CLIENT_TIMEOUT, log_in};
use super::observations::{Count, Observations, now};
use super::values::{Call, FAR_DEADLINE, Series, call};
use super::writer::{Ledger, number};
use anyhow::{Context, Result, bail};
use fastrand::Rng;
use redoubt_tests::client::encode;
use redoubt_tests::{TestClient, TestReply};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

/// The time that a node may take to apply the last write, or to answer reads again.
const PATIENCE: Duration = Duration::from_secs(30);
/// The errors that are about the state of a node, and say nothing about its data.
const UNAVAILABLE: [&str; 4] = ["LOADING", "CLUSTERDOWN", "MASTERDOWN", "BUSY"];

/// The part of a series that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The oldest element, the newest, and a few that are drawn.
    Sample,
    /// All elements.
    Whole,
}

/// A call, and the words that its reply must have.
struct Question {
    call: Call,
    /// The word after which the answer begins. Without one, it begins with the reply.
    label: Option<&'static str>,
    answer: Vec<String>,
    may_be_missing: bool,
}

/// Compares a node's own copy of a series with the model. The series does not change meanwhile.
///
/// # Errors
/// When the node answers no reads.
pub fn compare_copy(
    address: SocketAddr,
    ledger: &Ledger,
    extent: Extent,
    rng: &mut Rng,
    seen: &mut Observations,
) -> Result<()> {
    let (series, _turn) = (&ledger.series, ledger.turn.lock().expect("no client panics"));
    let (added, deadline) = (ledger.acknowledged.load(SeqCst), now() + PATIENCE);
    let present = series.present(added);
    let drawn = (0..(200_000 / series.element_bytes).min(20)).map(|_| rng.u64(present.clone()));
    let numbers = match extent {
        Extent::Sample => Vec::from_iter(drawn.chain([present.start, present.end - 1])),
        Extent::Whole => Vec::from_iter(present),
    };
    let attempt = || {
        let mut link = log_in(address)?;
        link.call_within(&["READONLY"], CLIENT_TIMEOUT)?;
        let found = read_counter(&mut link, series)?;
        let differences =
            if found == added { differences(&mut link, series, added, &numbers)? } else { vec![] };
        anyhow::Ok((found, differences))
    };
    loop {
        match attempt() {
            Ok((found, differences)) if found >= added || now() > deadline => {
                note(seen, &address.to_string(), series, added..=added, found, differences);
                return Ok(());
            }
            Err(error) if now() > deadline => return Err(error).context(format!("reading {}", series.name)),
            _ => std::thread::sleep(Duration::from_millis(2)),
        }
    }
}

/// Compares all of a series in a restored backup with the model at the backup's moment, which must be in `allowed`.
///
/// # Errors
/// When the server answers no reads.
pub fn compare_backup(
    link: &mut TestClient,
    series: &Series,
    allowed: RangeInclusive<u64>,
    seen: &mut Observations,
) -> Result<()> {
    let found = read_counter(link, series)?;
    let differences = differences(link, series, found, &Vec::from_iter(series.present(found)))?;
    note(seen, "the backup", series, allowed, found, differences);
    Ok(())
}

fn note(
    seen: &mut Observations,
    place: &str,
    series: &Series,
    allowed: RangeInclusive<u64>,
    found: u64,
    differences: Vec<String>,
) {
    seen.counts.push(Count { place: format!("{} in {place}", series.counter()), allowed, found });
    let count = differences.len();
    seen.differences
        .extend(differences.first().map(|first| format!("{count} wrong replies in {place}: {first}")));
}

fn read_counter(link: &mut TestClient, series: &Series) -> Result<u64> {
    number(&link.call_within(&["GET", &series.counter()], CLIENT_TIMEOUT)?)
}

/// Reads these elements, and the size and the expiry of their keys. Returns the wrong replies.
fn differences(link: &mut TestClient, series: &Series, added: u64, numbers: &[u64]) -> Result<Vec<String>> {
    let mut wrong = Vec::new();
    for (batch, numbers) in numbers.chunks((200_000 / series.element_bytes).min(200)).enumerate() {
        // The first elements of a whole series are in all its keys.
        let with_key = batch as u64 * numbers.len() as u64 <= series.keys;
        let questions = Vec::from_iter(numbers.iter().flat_map(|at| questions(series, *at, added, with_key)));
        link.send_raw(&Vec::from_iter(questions.iter().map(|question| encode(&question.call))).concat())?;
        for question in questions {
            let reply = link.read()?;
            if matches!(&reply, TestReply::Error(text) if UNAVAILABLE.iter().any(|code| text.starts_with(code)))
            {
                bail!("{reply}");
            }
            wrong.extend(question.judge(reply));
        }
    }
    Ok(wrong)
}

fn questions(series: &Series, number: u64, added: u64, with_key: bool) -> Vec<Question> {
    let element = series.element(number, added);
    let ask = |call, label, answer| Question { call, label, answer, may_be_missing: element.expires_soon() };
    let mut all = Vec::from_iter(
        (series.kind.read)(&element).into_iter().map(|(call, answer)| ask(call, None, answer)),
    );
    if with_key {
        all.extend((series.kind.size)(&element).map(|query| ask(query.call, query.label, call![query.size])));
        all.extend(
            series.has_deadline.then(|| ask(call!["PEXPIRETIME", element.key()], None, call![FAR_DEADLINE])),
        );
    }
    all
}

impl Question {
    /// Describes the reply, if it is wrong.
    fn judge(&self, reply: TestReply) -> Option<String> {
        let mut words = Vec::new();
        flatten(reply, &mut words);
        let after_label = |label| words.iter().position(|word| word == label).map_or(0, |at| at + 1);
        let found = &words[self.label.map_or(0, after_label)..];
        let is_right = match found {
            [] => self.answer.is_empty() || self.may_be_missing,
            _ => !self.answer.is_empty() && found.starts_with(&self.answer),
        };
        let short =
            |words: &[String]| Vec::from_iter(words.iter().map(|word| format!("{word:.40}"))).join(" ");
        (!is_right).then(|| {
            format!("{} is '{}', and not '{}'", short(&self.call), short(found), short(&self.answer))
        })
    }
}

fn flatten(reply: TestReply, words: &mut Vec<String>) {
    match reply {
        TestReply::Nil | TestReply::NilArray => {}
        TestReply::Array(replies) => replies.into_iter().for_each(|reply| flatten(reply, words)),
        other => words.push(other.text()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_model_s_answer_is_right() {
        let is_right = |label, answer: &[&str], may_be_missing, reply: &[&str]| {
            let answer = answer.iter().map(|word| word.to_string()).collect();
            let reply =
                TestReply::Array(reply.iter().map(|word| TestReply::Bulk(word.as_bytes().into())).collect());
            Question { call: call!["GET"], label, answer, may_be_missing }.judge(reply).is_none()
        };
        assert!(is_right(None, &["a"], false, &["a", "idle"]) && !is_right(None, &["a"], false, &["b"]));
        assert!(is_right(None, &["a"], true, &[]) && !is_right(None, &["a"], false, &[]));
        assert!(!is_right(None, &["a"], true, &["b"]) && !is_right(None, &[], false, &["a"]));
        assert!(is_right(Some("n"), &["2"], false, &["m", "1", "n", "2"]));
        assert!(!is_right(Some("m"), &["2"], false, &["m", "1", "n", "2"]));
    }
}
