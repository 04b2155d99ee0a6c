//! Clients that write large values all the time: more is on its way than a backlog holds.

use anyhow::{Result, ensure};
use redoubt_tests::TestClient;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const CONNECT: Duration = Duration::from_millis(250);
/// A value may take long on a busy machine.
const PATIENCE: Duration = Duration::from_secs(10);

/// Bytes that do not shrink.
pub fn value(bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes];
    fastrand::Rng::with_seed(bytes as u64).fill(&mut value);
    value
}

/// Running clients, each with one key. They end when this is dropped.
#[derive(Debug)]
pub struct HeavyLoad {
    acked: Arc<AtomicU64>,
    ended: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

impl HeavyLoad {
    /// Begins: so many clients, each through whichever node takes its writes.
    pub fn start(addresses: &[SocketAddr], clients: usize, bytes: usize) -> HeavyLoad {
        let (acked, ended) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let client = |number: usize| {
            let (acked, ended, addresses) = (Arc::clone(&acked), Arc::clone(&ended), addresses.to_vec());
            std::thread::spawn(move || write(number, &addresses, &value(bytes), &acked, &ended))
        };
        let clients = (0..clients).map(client).collect();
        HeavyLoad { acked, ended, clients }
    }

    /// Waits until so many more writes were acknowledged.
    ///
    /// # Errors
    /// When they are not within `timeout`.
    pub fn wait_acked(&self, more: u64, timeout: Duration) -> Result<()> {
        let (enough, deadline) = (self.acked.load(SeqCst) + more, Instant::now() + timeout);
        while self.acked.load(SeqCst) < enough {
            ensure!(Instant::now() < deadline, "{} of {enough} large writes", self.acked.load(SeqCst));
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }
}

impl Drop for HeavyLoad {
    fn drop(&mut self) {
        self.ended.store(true, SeqCst);
        for client in self.clients.drain(..) {
            // A client that has panicked has said why.
            let _ = client.join();
        }
    }
}

fn write(number: usize, addresses: &[SocketAddr], value: &[u8], acked: &AtomicU64, ended: &AtomicBool) {
    let key = format!("heavy:{number}");
    for node in number.. {
        let mut link = TestClient::connect_within(addresses[node % addresses.len()], CONNECT);
        while let Ok(open) = &mut link {
            let call = [&b"SET"[..], key.as_bytes(), value];
            let reply = open.call_unless(&call, PATIENCE, || ended.load(SeqCst));
            if ended.load(SeqCst) {
                return;
            }
            match reply {
                Ok(reply) if !reply.is_error() => drop(acked.fetch_add(1, SeqCst)),
                _ => break,
            }
        }
        if ended.load(SeqCst) {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
