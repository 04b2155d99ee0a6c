//! Clients that send one write each and wait for its answer as long as it takes: what they are told is kept.

use anyhow::Result;
use redoubt_tests::TestClient;
use std::net::SocketAddr;
use std::time::Duration;

/// Connections that wait, and the key each has written.
#[derive(Debug, Default)]
pub struct WaitingWriters(Vec<(String, TestClient)>);

impl WaitingWriters {
    /// Has so many more clients send their write to this node.
    ///
    /// # Errors
    /// When it does not accept them.
    pub fn send(&mut self, address: SocketAddr, count: usize) -> Result<()> {
        for _ in 0..count {
            let key = format!("e2e:waiting:{:016x}", fastrand::u64(..));
            let mut link = TestClient::connect_within(address, Duration::from_secs(5))?;
            link.send(&["SET", &key, "1"])?;
            self.0.push((key, link));
        }
        Ok(())
    }

    /// The keys whose writers were told that they are written. Who has no answer within `patience` counts as not told.
    pub fn told(self, patience: Duration) -> Vec<String> {
        let is_told = |(key, mut link): (String, TestClient)| {
            let reply = link.read_unless(patience, || false);
            reply.is_ok_and(|reply| !reply.is_error()).then_some(key)
        };
        self.0.into_iter().filter_map(is_told).collect()
    }
}

/// Those of the keys that this node does not have.
///
/// # Errors
/// When it does not answer.
pub fn missing(address: SocketAddr, keys: Vec<String>) -> Result<Vec<String>> {
    let limit = Duration::from_secs(5);
    let mut link = TestClient::connect_within(address, limit)?;
    let mut missing = Vec::new();
    for key in keys {
        let reply = link.call_within(&["EXISTS", &key], limit)?;
        anyhow::ensure!(!reply.is_error(), "EXISTS: {reply}");
        if reply.int() == 0 {
            missing.push(key);
        }
    }
    Ok(missing)
}
