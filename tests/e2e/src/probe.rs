//! Writes to each node directly and asks in the same breath who it is: so it is known which node acknowledged in which
//! epoch.

use crate::clock;
use crate::facts::InfoHa;
use crate::history::{Ack, ClientAction, RequestOutcome, RequestRecord};
use crate::outcome;
use crate::watch::ObservedState;
use redoubt_tests::TestClient;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

/// Between two writes to a node.
const PERIOD: Duration = Duration::from_millis(4);
/// Long, so that what a node that was stopped answers in the end is heard.
const TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT: Duration = Duration::from_millis(250);
/// The key of the set they write to.
pub const KEY: u32 = u32::MAX;

/// The requests and acknowledgements that probes recorded.
pub type ProbeResults = (Vec<RequestRecord>, Vec<Ack>);

/// Begins to probe, a thread for each node. Members added are numbers that `values` gives.
pub fn start(
    addresses: &[SocketAddr],
    tag: &str,
    known: &Arc<ObservedState>,
    values: &Arc<AtomicU32>,
) -> Vec<JoinHandle<ProbeResults>> {
    let begin = |(node, &address): (usize, &SocketAddr)| {
        let probe = WriteProbe {
            node,
            key: format!("{tag}:set:{KEY}"),
            known: Arc::clone(known),
            values: Arc::clone(values),
            before: None,
            found: ProbeResults::default(),
        };
        std::thread::spawn(move || probe.run(address))
    };
    addresses.iter().enumerate().map(begin).collect()
}

struct WriteProbe {
    node: usize,
    key: String,
    known: Arc<ObservedState>,
    values: Arc<AtomicU32>,
    /// The primary and epoch that last answered on this connection.
    before: Option<(String, u64)>,
    found: ProbeResults,
}

impl WriteProbe {
    fn run(mut self, address: SocketAddr) -> ProbeResults {
        let mut link = None;
        while !self.known.has_ended() {
            std::thread::sleep(PERIOD);
            let is_good = link.as_mut().is_some_and(|open| self.write(open));
            if !is_good {
                self.before = None;
                link = TestClient::connect_within(address, CONNECT).ok();
            }
        }
        self.found
    }

    /// False when the connection is of no further use.
    fn write(&mut self, link: &mut TestClient) -> bool {
        let value = self.values.fetch_add(1, Relaxed);
        let invoked = clock::now();
        let known = Arc::clone(&self.known);
        let sent =
            link.send(&["SADD", &self.key, &value.to_string()]).and_then(|()| link.send(&["INFO", "ha"]));
        let reply = sent.and_then(|()| link.read_unless(TIMEOUT, || known.has_ended()));
        let returned = clock::now();
        let (outcome, note) = outcome::of(&reply);
        let (node, worker) = (self.node as u8, u16::MAX - self.node as u16);
        let record = RequestRecord {
            worker,
            node,
            kind: ClientAction::Add,
            key: KEY,
            value,
            invoked,
            returned,
            outcome,
            note,
        };
        self.found.0.push(record);
        let facts = match reply {
            Ok(_) => link.read_unless(TIMEOUT, || known.has_ended()).and_then(|reply| InfoHa::read(&reply)),
            Err(_) => return false,
        };
        let Ok(facts) = facts else { return false };
        let is_primary = facts.get("ha_role") == "primary";
        let after = is_primary.then(|| (facts.node().to_owned(), facts.epoch()));
        let before = std::mem::replace(&mut self.before, after);
        // The same before and after: so it was the same in between.
        if let (RequestOutcome::Acked, Some((node, epoch))) = (outcome, &self.before)
            && before == self.before
        {
            self.found.1.push(Ack { node: node.clone(), epoch: *epoch, invoked, returned });
        }
        true
    }
}
