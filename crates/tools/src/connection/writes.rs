//! Finds out whether a primary takes writes, without changing its data.

use super::{RefusalKind, RemoteError, RemoteServer};
use redoubt_client::remote::slot_of;
use redoubt_status::{ServerInfo, WriteVerdict};
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// Time for a new primary to get its replicas.
const PATIENCE: Duration = Duration::from_secs(5);

/// Returns a random key name in `slot`. It begins as `like` does, since a user may be limited to such keys. A hash tag in
/// `like` must be of that slot.
pub(crate) fn probe_key(like: &[u8], slot: u16) -> Vec<u8> {
    let (prefix, random) = (&like[..like.len().min(128)], RandomState::new().hash_one(slot));
    let mut names =
        (0u64..).map(|number| [prefix, format!(":probe:{random:x}:{number}").as_bytes()].concat());
    names.find(|name| slot_of(name) == slot).expect("the numbers reach every slot")
}

impl RemoteServer {
    /// Completes the INFO of a primary that publishes no verdict on writes, by a SET in `slot` that needs a key which does not exist.
    /// A reply that says nothing about other clients leaves the verdict unknown.
    pub(crate) fn try_write(&mut self, info: &mut ServerInfo, slot: u16) -> Result<(), RemoteError> {
        if WriteVerdict::of(info) != WriteVerdict::Unknown {
            return Ok(());
        }
        let (status, error) = match self.run(&[b"SET".as_slice(), &probe_key(b"redoubt", slot), b"", b"XX"]) {
            Ok(_) => ("ok", String::new()),
            Err(RemoteError::Refused { reply, .. }) => match RefusalKind::of(&reply) {
                RefusalKind::Forbidden | RefusalKind::Redirected | RefusalKind::UnknownCommand => {
                    return Ok(());
                }
                _ => ("refused", reply),
            },
            Err(error) => return Err(error),
        };
        let fields =
            vec![("redoubt_write_status".into(), status.into()), ("redoubt_write_error".into(), error)];
        info.sections.push(("Server".into(), fields));
        Ok(())
    }

    /// Fails unless the server refuses a write in `slot`, as a replica or under a fence. The writes need a key that does not exist.
    pub(crate) fn require_refusal(&mut self, slot: u16) -> Result<(), String> {
        let (key, mut why) = (probe_key(b"redoubt", slot), String::new());
        // The first passes a full memory, and the user may have the right to only one of them.
        for words in [&[b"DEL".as_slice(), &key][..], &[b"SET", &key, b"", b"XX"]] {
            match self.run(words) {
                Ok(_) => return Err(format!("{} still takes writes", self.shown())),
                Err(error) if error.refusal() == Some(RefusalKind::NoWrites) => return Ok(()),
                Err(RemoteError::Refused { reply, .. }) => why = reply,
                Err(error) => return Err(error.into()),
            }
        }
        println!("WARNING: it was not checked that {} refuses all writes: {why}", self.shown());
        Ok(())
    }

    /// Waits until the primary at this address, which is no cluster, takes writes. The error has the cause and the remedy.
    pub(crate) fn await_writes(&self) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let mut primary = self.data_node();
            let mut info = primary.info_of(&["server", "replication", "ha"])?;
            primary.try_write(&mut info, 0)?;
            match WriteVerdict::of(&info) {
                WriteVerdict::Runs => return Ok(()),
                WriteVerdict::Unknown => {
                    println!("It was not checked that {} takes writes.", self.shown());
                    return Ok(());
                }
                _ if began.elapsed() < PATIENCE => std::thread::sleep(super::RETRY),
                WriteVerdict::Stopped(stop) => return Err(stop.finding(&self.shown()).1),
                _ => return Err(format!("{} is no primary.", self.shown())),
            }
        }
    }
}
