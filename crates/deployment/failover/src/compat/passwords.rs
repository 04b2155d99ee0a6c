//! The record of the password file as df047ffd has kept it. A server now keeps these facts as `redoubt_agreement` says.
#![allow(deprecated)]

use crate::agreement::records::{ByName, PASSWORDS_READ, PRESENT, read, write};
use redoubt_acl::User;
use redoubt_agreement::passwords::digest;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::Topology;
use redoubt_ha::{ControlFormat, Fact};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// In place of a time: the running server and its deployment have dropped this password.
const DROPPED: i64 = 0;

/// The record of a server that follows a password file.
#[deprecated(note = "use `ServerFiles`")]
#[derive(Clone)]
pub struct PasswordHistory {
    path: PathBuf,
    /// For the digest of each password, the Unix time in milliseconds until which it is valid.
    valid_until: BTreeMap<String, i64>,
}

impl PasswordHistory {
    /// Reads the record in `dir`, at a start at which the file has this password. A start gives no grace, but one that has begun
    /// may last until `latest_ms`.
    pub fn open(dir: &Path, password: &str, (now_ms, latest_ms): (i64, i64)) -> PasswordHistory {
        let path = dir.join(PASSWORDS_READ);
        let parse = |(digest, time): (String, String)| match time.parse().unwrap_or(now_ms) {
            PRESENT => (digest, PRESENT),
            time => (digest, time.min(latest_ms)),
        };
        let valid_until = read(&path).unwrap_or_default().into_iter().map(parse).collect();
        let mut history = PasswordHistory { path, valid_until };
        history.replace(password, "", now_ms);
        history
    }

    /// Records that `password` replaces the file's last one, and `other` if that is not empty. Both are valid until `until_ms`.
    pub fn replace(&mut self, password: &str, other: &str, until_ms: i64) {
        self.valid_until.values_mut().filter(|time| **time == PRESENT).for_each(|time| *time = until_ms);
        self.valid_until.extend((!other.is_empty()).then(|| (digest(other), until_ms)));
        self.valid_until.insert(digest(password), PRESENT);
        self.store();
    }

    /// Takes the times of grace that the deployment knows of and this node does not, as after a start with an empty folder.
    pub fn adopt(&mut self, topology: &Topology) {
        for (digest, until_ms) in &topology.password_graces {
            self.valid_until.entry(digest.clone()).or_insert(*until_ms);
        }
    }

    /// Returns the entries that tell the deployment of each grace that has begun, and of each password that was dropped.
    pub fn news(&self, topology: &Topology, now_ms: i64) -> Vec<TopologyEntry> {
        let fact = |(digest, time): (&String, &i64)| {
            let grace = match (*time, topology.password_graces.get(digest)) {
                (DROPPED, Some(until_ms)) if *until_ms <= now_ms => None,
                (time, None) if (now_ms..PRESENT).contains(&time) => Some(time),
                _ => return None,
            };
            Some(TopologyEntry::Fact(Fact::PasswordGrace(digest.clone(), grace)))
        };
        self.valid_until.iter().filter(|_| topology.format >= ControlFormat::V3).filter_map(fact).collect()
    }

    /// True if the file has replaced this password.
    pub fn has_replaced(&self, password: &str) -> bool {
        self.valid_until.get(&digest(password)).is_some_and(|time| *time != PRESENT)
    }

    /// Gives a user from a saved line the file's password in place of those that it has replaced.
    pub(super) fn renew(&self, user: &mut User) {
        let present =
            self.valid_until.iter().find(|(known, time)| **time == PRESENT && **known != digest(""));
        if let Some((present, _)) = present
            && remove_passwords(user, self.valid_until.keys().filter(|known| *known != present))
            && !user.passwords().contains(present)
        {
            // The line is older than the file's last change, which has withdrawn all other passwords. This node may never have
            // read some of them, because they came from a command or from the file of another node.
            user.apply(b"resetpass").expect("it is a rule");
            user.apply(format!("#{present}").as_bytes()).expect("`replace` has computed this digest");
        }
    }

    /// True if the grace of a password has ended, and `note_dropped` has not been called since.
    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.expired(now_ms).next().is_some()
    }

    /// Takes the expired passwords from a user, unless a command has made one the `requirepass` again. A user who has no other gets
    /// `password`.
    pub fn drop_expired(&self, user: &mut User, now_ms: i64, (requirepass, password): (&str, &str)) {
        let kept = digest(requirepass);
        if remove_passwords(user, self.expired(now_ms).filter(|digest| **digest != kept))
            && user.passwords().is_empty()
        {
            add_password(user, password);
        }
    }

    /// Records that the passwords which had expired by this time are gone. A command may give them to a user again.
    pub fn note_dropped(&mut self, now_ms: i64) {
        self.valid_until.values_mut().filter(|time| **time <= now_ms).for_each(|time| *time = DROPPED);
        self.store();
    }

    fn expired(&self, now_ms: i64) -> impl Iterator<Item = &String> {
        let is_expired = move |time: &i64| (DROPPED + 1..=now_ms).contains(time);
        self.valid_until.iter().filter(move |(_, time)| is_expired(time)).map(|(digest, _)| digest)
    }

    fn store(&self) {
        let lines = self.valid_until.iter().map(|(digest, time)| (digest.clone(), time.to_string()));
        write(&self.path, &ByName::from_iter(lines));
    }
}

/// Returns true if the user had one of these digests.
fn remove_passwords<'d>(user: &mut User, digests: impl Iterator<Item = &'d String>) -> bool {
    digests.filter(|digest| user.apply(format!("!{digest}").as_bytes()).is_ok()).count() > 0
}

fn add_password(user: &mut User, password: &str) {
    user.apply(format!(">{password}").as_bytes()).expect("any text can be a password");
}
