//! A client that adds elements to series, and always learns whether a write has run.
//!
//! Each change is a transaction that also counts its elements. A write without a reply may still be on its way, so each client has a
//! *tally*: a key that it increments and watches after every transaction. Incrementing the tally on a new connection fails any
//! transaction of the old one, and the series' counter then says for good what has happened.

use super::machines::{CLIENT_TIMEOUT, log_in};
use super::observations::{ClientRecord, Count, now};
use super::values::{Call, Series, call};
use anyhow::{Context, Result, bail};
use redoubt_tests::client::encode;
use redoubt_tests::{TestClient, TestReply};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A series, and the number of elements that have been added to it.
#[derive(Debug)]
pub struct Ledger {
    /// The series.
    pub series: Series,
    /// Is held by the client that changes the series, or compares it.
    pub turn: Mutex<()>,
    /// The number of additions that are acknowledged.
    pub acknowledged: AtomicU64,
    /// The highest number that a transaction has aimed for.
    pub sent: AtomicU64,
}

impl Ledger {
    /// Returns the ledger of a series that is still empty.
    pub fn new(series: Series) -> Ledger {
        Ledger { series, turn: Mutex::new(()), acknowledged: AtomicU64::new(0), sent: AtomicU64::new(0) }
    }
}

/// The observations of one client.
#[derive(Debug, Default)]
pub struct Journal {
    /// Its requests.
    pub record: ClientRecord,
    /// The counters that its replies have shown.
    pub counts: Vec<Count>,
    /// The commands that have failed inside its transactions.
    pub differences: Vec<String>,
}

/// One client.
#[derive(Debug)]
pub struct Writer {
    /// The key of its tally.
    tally: String,
    /// The values that the tally may have.
    tallied: RangeInclusive<u64>,
    /// The service ports, that of its own node first.
    addresses: Vec<SocketAddr>,
    /// The connection to its own node, on which the tally is watched.
    link: Option<TestClient>,
    /// The time for which it waits for a reply.
    timeout: Duration,
    journal: Arc<Mutex<Journal>>,
    is_over: Arc<AtomicBool>,
}

/// The time for which a client waits at another node than its own.
const DETOUR_TIMEOUT: Duration = Duration::from_millis(300);

impl Writer {
    /// Returns a client of the first of these addresses, which gives up once `is_over` is set.
    pub fn new(
        name: &str,
        addresses: Vec<SocketAddr>,
        journal: Arc<Mutex<Journal>>,
        is_over: Arc<AtomicBool>,
    ) -> Writer {
        Writer {
            tally: format!("tally:{name}"),
            tallied: 0..=0,
            addresses,
            link: None,
            timeout: CLIENT_TIMEOUT,
            journal,
            is_over,
        }
    }

    /// True once the client is to give up.
    pub fn is_over(&self) -> bool {
        self.is_over.load(SeqCst)
    }

    /// Connects to its own node, unless it is connected. Returns false if that fails.
    pub fn connect(&mut self) -> bool {
        if self.link.is_none() {
            let began = now();
            self.link = self.open(self.addresses[0]).inspect_err(|error| self.note_error(began, error)).ok();
        }
        self.link.is_some()
    }

    /// Tries once to add so many elements. The client must be connected, and the caller must hold the ledger's turn.
    pub fn add(&mut self, ledger: &Ledger, elements: u64) {
        let (began, before) = (now(), ledger.acknowledged.load(SeqCst));
        ledger.sent.fetch_max(before + elements, SeqCst);
        let mut link = self.link.take().expect("the client is connected");
        let (allowed, found) = match self.transact(&mut link, &ledger.series, before, elements) {
            Ok(found) => {
                self.link = Some(link);
                // A transaction that a failover has kept from running fails, because it has watched a key.
                let Some(found) = found else { return };
                self.journal().record.acknowledged.push(now());
                (before + elements..=before + elements, found)
            }
            Err(error) => {
                drop(link);
                self.note_error(began, &error);
                let Some(found) = self.settle(&ledger.series) else { return };
                (before..=before + elements, found)
            }
        };
        ledger.acknowledged.store(found, SeqCst);
        self.journal().counts.push(Count { place: ledger.series.counter(), allowed, found });
    }

    /// Returns the series' counter after the transaction, or `None` if that has not run.
    fn transact(
        &mut self,
        link: &mut TestClient,
        series: &Series,
        before: u64,
        elements: u64,
    ) -> Result<Option<u64>> {
        let mut calls = vec![call!["MULTI"], call!["INCRBY", series.counter(), elements]];
        calls.extend(series.changes(before..before + elements));
        calls.push(call!["EXEC"]);
        let Some(TestReply::Array(replies)) = self.send_and_watch(link, &calls)?.pop() else {
            return Ok(None);
        };
        if let Some((call, error)) = calls[1..].iter().zip(&replies).find(|(_, reply)| reply.is_error()) {
            self.journal().differences.push(format!("{} {} has failed: {error}", call[0], call[1]));
        }
        number(&replies[0]).map(Some)
    }

    /// Sends the calls in one pipeline, which ends by incrementing and watching the tally. Returns their replies.
    fn send_and_watch(&mut self, link: &mut TestClient, calls: &[Call]) -> Result<Vec<TestReply>> {
        let tail = [call!["INCR", self.tally], call!["WATCH", self.tally]];
        let (least, most) = (self.tallied.start() + 1, self.tallied.end() + 1);
        self.tallied = least - 1..=most;
        link.send_raw(&Vec::from_iter(calls.iter().chain(&tail).map(|call| encode(call))).concat())?;
        let mut replies = Vec::new();
        for _ in 0..calls.len() + tail.len() {
            match link.read_unless(self.timeout, || self.is_over())? {
                TestReply::Error(text) => bail!("{text}"),
                reply => replies.push(reply),
            }
        }
        let found = number(&replies.split_off(calls.len())[0])?;
        self.journal().counts.push(Count { place: self.tally.clone(), allowed: least..=most, found });
        self.tallied = found..=most.max(found);
        Ok(replies)
    }

    fn open(&mut self, address: SocketAddr) -> Result<TestClient> {
        let mut link = log_in(address)?;
        self.send_and_watch(&mut link, &[])?;
        Ok(link)
    }

    /// Returns the series' counter once no earlier transaction can change it, through whichever node answers.
    fn settle(&mut self, series: &Series) -> Option<u64> {
        for address in self.addresses.clone().into_iter().cycle() {
            // A client that waits at a sick node would seem not to be served by its own.
            self.timeout = if address == self.addresses[0] { CLIENT_TIMEOUT } else { DETOUR_TIMEOUT };
            let timeout = self.timeout;
            let read =
                |mut link: TestClient| number(&link.call_within(&["GET", &series.counter()], timeout)?);
            let outcome = self.open(address).and_then(read);
            self.timeout = CLIENT_TIMEOUT;
            match outcome {
                Ok(found) => return Some(found),
                Err(_) if self.is_over() => break,
                Err(_) => std::thread::sleep(Duration::from_millis(20)),
            }
        }
        None
    }

    fn note_error(&self, began: Duration, error: &anyhow::Error) {
        self.journal().record.errors.push((began..now(), format!("{error:#}")));
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().expect("no client panics")
    }
}

/// Reads the reply to INCR or GET of a counter.
///
/// # Errors
/// When the reply is an error, or no number.
pub fn number(reply: &TestReply) -> Result<u64> {
    match reply {
        TestReply::Nil => Ok(0),
        TestReply::Int(_) | TestReply::Bulk(_) => reply.text().parse().context("reading a counter"),
        other => bail!("{other}"),
    }
}
