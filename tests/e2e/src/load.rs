//! Clients that write and read all the time, whatever happens, and note what came of it.

use crate::clock;
use crate::history::{ClientAction, ClientHistory, RequestOutcome, RequestRecord};
use crate::slow::{self, RequestCalls};
use crate::watch::{self, ObservedState};
use crate::{outcome, probe};
use anyhow::Result;
use fastrand::Rng;
use redoubt_tests::TestClient;
use redoubt_tests::TestReply;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const CONNECT: Duration = Duration::from_millis(250);
/// Before the next attempt after a failed one.
const PAUSE: Duration = Duration::from_millis(2);
/// After the first refusal a plain client stays where it is, as a rule; one in so many goes elsewhere.
const MOVES: u32 = 8;
/// Between two requests of a slow client, so that the others have the keys most of the time.
const SLOW_PACE: Duration = Duration::from_millis(400);

/// The node to which a load client connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientTarget {
    /// To some node; to the next when the connection fails or the node says that it cannot write.
    Any,
    /// To the primary, as INFO ha names it.
    Primary,
    /// To this node and no other.
    Only(usize),
}

/// Configuration of the client load.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// A client each.
    pub clients: Vec<ClientTarget>,
    /// A further client each, which makes its requests with slow scripts and long commands.
    pub slow_clients: Vec<ClientTarget>,
    /// Registers, sets and counters; few, so that clients meet.
    pub keys: u32,
    /// Between two requests of a client.
    pub pace: Duration,
    /// A client's reply timeout.
    pub patience: Duration,
    /// True if clients only add members to sets and read nothing.
    pub plain: bool,
    /// True if every node is probed.
    pub probes: bool,
}

impl Default for LoadOptions {
    fn default() -> LoadOptions {
        LoadOptions {
            clients: [ClientTarget::Primary, ClientTarget::Any].repeat(4),
            slow_clients: Vec::new(),
            keys: 8,
            pace: Duration::from_millis(1),
            patience: Duration::from_secs(2),
            plain: false,
            probes: true,
        }
    }
}

/// Running clients.
#[derive(Debug)]
pub struct ClientLoad {
    tag: String,
    /// The live state shared with the client threads.
    pub known: Arc<ObservedState>,
    clients: Vec<JoinHandle<Vec<RequestRecord>>>,
    probes: Vec<JoinHandle<probe::ProbeResults>>,
    watch: Vec<JoinHandle<Vec<crate::history::NodeSample>>>,
}

impl ClientLoad {
    /// Begins. Every load has keys of its own.
    pub fn start(addresses: &[SocketAddr], options: &LoadOptions) -> ClientLoad {
        let tag = format!("e2e:{:08x}", fastrand::u32(..));
        let (known, values) = (Arc::new(ObservedState::default()), Arc::new(AtomicU32::new(1)));
        let client = |(number, aim): (usize, &ClientTarget)| {
            let client = LoadClient {
                number: number as u16,
                aim: *aim,
                is_slow: number >= options.clients.len(),
                tag: tag.clone(),
                addresses: addresses.to_vec(),
                next: number % addresses.len(),
                options: options.clone(),
                known: Arc::clone(&known),
                values: Arc::clone(&values),
                link: None,
                records: Vec::new(),
                rng: Rng::new(),
            };
            std::thread::spawn(move || client.run())
        };
        let clients = options.clients.iter().chain(&options.slow_clients).enumerate().map(client).collect();
        let probed = if options.probes { addresses } else { &[] };
        let probes = probe::start(probed, &tag, &known, &values);
        let watch = watch::start(addresses, &known);
        ClientLoad { tag, known, clients, probes, watch }
    }

    /// Waits until so many more writes were acknowledged.
    ///
    /// # Errors
    /// When they are not within `timeout`.
    pub fn wait_acked(&self, more: u64, timeout: Duration) -> Result<()> {
        let (enough, deadline) = (self.known.acked.load(SeqCst) + more, Instant::now() + timeout);
        while self.known.acked.load(SeqCst) < enough {
            let so_far = self.known.acked.load(SeqCst);
            anyhow::ensure!(Instant::now() < deadline, "{so_far} of {enough} writes within {timeout:?}");
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Stops all clients and returns their history.
    ///
    /// # Panics
    /// When one of them did.
    pub fn finish(self) -> ClientHistory {
        self.known.ended.store(true, SeqCst);
        let mut history = ClientHistory { tag: self.tag, ..ClientHistory::default() };
        for client in self.clients {
            history.records.extend(client.join().expect("a client does not panic"));
        }
        for probe in self.probes {
            let (records, acks) = probe.join().expect("a probe does not panic");
            history.records.extend(records);
            history.acks.extend(acks);
        }
        for watch in self.watch {
            history.samples.extend(watch.join().expect("the watch does not panic"));
        }
        history
    }
}

struct LoadClient {
    number: u16,
    aim: ClientTarget,
    is_slow: bool,
    tag: String,
    addresses: Vec<SocketAddr>,
    /// The next node to try, if the client may use any.
    next: usize,
    options: LoadOptions,
    known: Arc<ObservedState>,
    values: Arc<AtomicU32>,
    link: Option<(usize, TestClient)>,
    records: Vec<RequestRecord>,
    rng: Rng,
}

impl LoadClient {
    fn run(mut self) -> Vec<RequestRecord> {
        while !self.known.has_ended() {
            if self.connect() {
                self.request();
                std::thread::sleep(if self.is_slow { SLOW_PACE } else { self.options.pace });
            } else {
                std::thread::sleep(PAUSE);
            }
        }
        self.records
    }

    /// Connects to the target node if needed. Returns true if connected.
    fn connect(&mut self) -> bool {
        let wanted = match self.aim {
            ClientTarget::Any => Some(self.next),
            ClientTarget::Primary => self.known.primary(),
            ClientTarget::Only(node) => Some(node),
        };
        let Some(wanted) = wanted else { return false };
        if self.link.as_ref().is_some_and(|(node, _)| *node == wanted) {
            return true;
        }
        self.link =
            TestClient::connect_within(self.addresses[wanted], CONNECT).ok().map(|link| (wanted, link));
        if self.link.is_none() {
            self.go_on();
        }
        self.link.is_some()
    }

    fn go_on(&mut self) {
        self.next = (self.next + 1) % self.addresses.len();
    }

    fn request(&mut self) {
        let (kind, key, mut value) = self.choose();
        let words = words(&self.tag, kind, key, value);
        let calls =
            if self.is_slow { slow::calls(&mut self.rng, kind, &words[1], value) } else { vec![words] };
        let Some((node, mut link)) = self.link.take() else { return };
        let (aim, known) = (self.aim, Arc::clone(&self.known));
        let is_void = move || {
            known.has_ended()
                || (aim == ClientTarget::Primary && known.primary().is_some_and(|other| other != node))
        };
        let invoked = clock::now();
        let reply = call_all(&mut link, &calls, self.options.patience, is_void);
        let returned = clock::now();
        let (mut outcome, mut note) = outcome::of(&reply);
        match (&reply, kind) {
            (Ok(TestReply::Int(count)), ClientAction::Count) => value = *count as u32,
            (Ok(TestReply::Bulk(read)), ClientAction::Get) => {
                value = std::str::from_utf8(read).ok().and_then(|read| read.parse().ok()).unwrap_or(u32::MAX);
            }
            (Ok(reply), ClientAction::Count) if !reply.is_error() => {
                (outcome, note) = (RequestOutcome::Unknown, Some(reply.to_string().into()));
            }
            _ => {}
        }
        let worker = self.number;
        let record =
            RequestRecord { worker, node: node as u8, kind, key, value, invoked, returned, outcome, note };
        if record.is_acked_write() {
            self.known.on_ack(returned);
        }
        // An error may have left a transaction open.
        let is_usable = reply.is_ok_and(|reply| calls.len() == 1 || !reply.is_error());
        self.afterwards(node, link, &record, is_usable);
        self.records.push(record);
    }

    /// Keeps the connection, or gives it up.
    fn afterwards(&mut self, node: usize, link: TestClient, record: &RequestRecord, is_usable: bool) {
        let refused = record.outcome == RequestOutcome::Refused;
        let is_replica = record.note.as_deref().is_some_and(|note| note.starts_with("READONLY"));
        let stays = is_usable && !is_replica && !(refused && self.rng.u32(0..MOVES) == 0);
        if stays {
            self.link = Some((node, link));
        } else {
            self.go_on();
        }
        if record.outcome != RequestOutcome::Acked {
            std::thread::sleep(PAUSE);
        }
    }

    fn choose(&mut self) -> (ClientAction, u32, u32) {
        let key = self.rng.u32(0..self.options.keys);
        let value = self.values.fetch_add(1, Relaxed);
        let kind = match self.rng.u8(0..10) {
            _ if self.options.plain => ClientAction::Add,
            0..3 => ClientAction::Set,
            3..6 => ClientAction::Get,
            6..8 => ClientAction::Add,
            8 => ClientAction::Count,
            _ => ClientAction::Append,
        };
        match kind {
            ClientAction::Append => (kind, u32::from(self.number), value),
            ClientAction::Get | ClientAction::Count => (kind, key, 0),
            _ => (kind, key, value),
        }
    }
}

/// Makes calls one after the other, and returns the first error or the last reply. Of a transaction that is the reply of its
/// one command.
fn call_all(
    link: &mut TestClient,
    calls: &RequestCalls,
    patience: Duration,
    is_void: impl Fn() -> bool,
) -> Result<TestReply> {
    let mut reply = TestReply::Nil;
    for words in calls {
        reply = link.call_unless(words, patience, &is_void)?;
        if reply.is_error() {
            break;
        }
    }
    Ok(match reply {
        TestReply::Array(mut replies) if replies.len() == 1 => replies.remove(0),
        reply => reply,
    })
}

fn words(tag: &str, kind: ClientAction, key: u32, value: u32) -> Vec<String> {
    let (command, name) = match kind {
        ClientAction::Set => ("SET", "reg"),
        ClientAction::Get => ("GET", "reg"),
        ClientAction::Add => ("SADD", "set"),
        ClientAction::Count => ("INCR", "count"),
        ClientAction::Append => ("RPUSH", "list"),
    };
    let mut words = vec![command.to_owned(), format!("{tag}:{name}:{key}")];
    if !matches!(kind, ClientAction::Get | ClientAction::Count) {
        words.push(value.to_string());
    }
    words
}
