//! Fills the deployment, and then changes all series at a steady pace through the service ports of all nodes.

use super::machines::Machines;
use super::observations::{NODES, Observations, now};
use super::values::Series;
use super::writer::{Journal, Ledger, Writer};
use anyhow::{Result, ensure};
use fastrand::Rng;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

const CLIENTS_PER_NODE: usize = 2;
/// The transactions that each client sends in a second. The servers could take many more, so a busy computer keeps this pace.
const RATE: u32 = 20;
/// The bytes that a transaction adds, if its elements are large enough. The load writes about 4 MB a second.
const TRANSACTION_BYTES: usize = 50_000;
const TRANSACTION_ELEMENTS_MAX: u64 = 8;
/// The time for which the filling of a series may make no progress.
const FILL_PATIENCE: Duration = Duration::from_secs(30);

/// The series and the clients that change them. The clients end on drop.
#[derive(Debug, Default)]
pub struct Load {
    /// The series.
    pub ledgers: Vec<Arc<Ledger>>,
    journals: Vec<Arc<Mutex<Journal>>>,
    threads: Vec<JoinHandle<()>>,
    is_over: Arc<AtomicBool>,
}

impl Load {
    /// Writes all elements of a new series through a node.
    ///
    /// # Errors
    /// When the deployment does not take them.
    pub fn fill(&mut self, machines: &Machines, node: usize, series: Series) -> Result<()> {
        let (mut writer, journal) = self.writer(machines, node, &series.name);
        let (batch, elements) = ((250_000 / series.element_bytes as u64).min(250), series.elements());
        let ledger = Ledger::new(series);
        let (mut added, mut last_progress) = (0, now());
        while added < elements {
            if writer.connect() {
                writer.add(&ledger, batch.min(elements - added));
            }
            let found = ledger.acknowledged.load(SeqCst);
            if found > added {
                (added, last_progress) = (found, now());
            }
            let journal = journal.lock().expect("no client panics");
            let error = journal.record.errors.last();
            ensure!(
                now() < last_progress + FILL_PATIENCE,
                "{} cannot be filled: {error:?}",
                ledger.series.name
            );
        }
        self.ledgers.push(Arc::new(ledger));
        Ok(())
    }

    /// Starts the clients.
    pub fn start(&mut self, machines: &Machines, rng: &mut Rng) {
        for client in 0..NODES * CLIENTS_PER_NODE {
            let (writer, journal) = self.writer(machines, client % NODES, &client.to_string());
            journal.lock().expect("no client panics").record.usual_rate = RATE;
            let (ledgers, rng) = (self.ledgers.clone(), rng.fork());
            self.threads.push(std::thread::spawn(move || keep_writing(writer, &ledgers, rng)));
        }
    }

    /// Moves all that the clients have seen since the last call into a record.
    pub fn hand_in(&self, seen: &mut Observations) {
        for journal in &self.journals {
            let mut journal = journal.lock().expect("no client panics");
            seen.counts.append(&mut journal.counts);
            seen.differences.append(&mut journal.differences);
            let record = &mut journal.record;
            // The clients that have filled the series have no pace.
            seen.clients.extend((record.usual_rate > 0).then(|| record.clone()));
            record.acknowledged.clear();
            record.errors.clear();
        }
    }

    /// Returns the size of the largest value whose kind has no cursor.
    pub fn largest_copy_bytes(&self) -> u64 {
        let copied =
            self.ledgers.iter().map(|ledger| &ledger.series).filter(|series| !series.kind.has_cursor);
        copied.map(Series::value_bytes).max().unwrap_or(0)
    }

    /// True if each client has had a write acknowledged after this time.
    pub fn has_served_all_since(&self, time: Duration) -> bool {
        self.journals.iter().all(|journal| {
            let record = &journal.lock().expect("no client panics").record;
            record.usual_rate == 0 || record.acknowledged.last() > Some(&time)
        })
    }

    fn writer(&mut self, machines: &Machines, node: usize, name: &str) -> (Writer, Arc<Mutex<Journal>>) {
        let mut journal = Journal::default();
        journal.record.node = node;
        let journal = Arc::new(Mutex::new(journal));
        self.journals.push(Arc::clone(&journal));
        let addresses = (node..node + NODES).map(|node| machines.service_address(node % NODES)).collect();
        (Writer::new(name, addresses, Arc::clone(&journal), Arc::clone(&self.is_over)), journal)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, SeqCst);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn keep_writing(mut writer: Writer, ledgers: &[Arc<Ledger>], mut rng: Rng) {
    let elements = |ledger: &Ledger| (TRANSACTION_BYTES / ledger.series.element_bytes).max(1) as u64;
    // Half of the transactions go to the series with large elements, which bring the bytes that cause rewrites.
    let mut choices = Vec::from_iter(ledgers);
    let bulky = Vec::from_iter(ledgers.iter().filter(|ledger| elements(ledger) <= TRANSACTION_ELEMENTS_MAX));
    choices.extend(bulky.into_iter().cycle().take(ledgers.len()));
    let interval = Duration::from_secs(1) / RATE;
    let mut due = now() + interval.mul_f64(rng.f64());
    while !writer.is_over() {
        std::thread::sleep(due.saturating_sub(now()));
        // A client makes up for a late turn of the scheduler, but not for a stall.
        due = (due + interval).max(now().saturating_sub(2 * interval));
        if !writer.connect() {
            continue;
        }
        let drawn = (0..100).map(|_| choices[rng.usize(..choices.len())]);
        if let Some((ledger, _turn)) =
            { drawn }.find_map(|ledger| Some((ledger, ledger.turn.try_lock().ok()?)))
        {
            writer.add(ledger, elements(ledger).min(TRANSACTION_ELEMENTS_MAX));
        }
    }
}
