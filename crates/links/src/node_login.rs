//! How the nodes of a deployment log in to each other where clients do: by a key that they have agreed on, which no change of users and
//! passwords takes away. Nodes of earlier versions know of no key: they are shown `masterauth`.

use parking_lot::RwLock;
use redoubt_config::ReplicationValues;
use sha2::{Digest, Sha256};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The name by which a node logs in with the key. It is nobody's among the users.
const NODE: &str = "redoubt-node";

/// A name and a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// Name of the ACL user.
    pub user: String,
    /// Password of that user.
    pub password: String,
}

/// What the nodes know each other by.
#[derive(Default)]
pub struct NodeLogin {
    /// Made of the key: without TLS it can be overheard, and the key must not be.
    password: RwLock<Option<String>>,
    /// How often the primary has refused one.
    refused: AtomicUsize,
}

impl NodeLogin {
    /// The deployment has agreed on this key.
    pub fn agree(&self, key: &str) {
        let digest = Sha256::digest(format!("redoubt login {key}"));
        *self.password.write() = Some(digest.iter().map(|byte| format!("{byte:02x}")).collect());
    }

    /// Whether another node of the deployment logs in.
    pub fn accepts(&self, user: &[u8], password: &[u8]) -> bool {
        let is_it = |own: &String| Sha256::digest(own) == Sha256::digest(password);
        user == NODE.as_bytes() && self.password.read().as_ref().is_some_and(is_it)
    }

    /// What this node can log in with elsewhere, the surest first. None: nobody asks, as far as is known.
    pub fn all(&self, values: &ReplicationValues) -> Vec<Login> {
        let agreed = self.password.read().clone().map(|password| Login { user: NODE.into(), password });
        let ReplicationValues { masteruser, masterauth, .. } = values;
        let user = if masteruser.is_empty() { "default" } else { masteruser };
        let own = Login { user: user.into(), password: masterauth.clone() };
        agreed.into_iter().chain(Some(own).filter(|own| !own.password.is_empty())).collect()
    }

    /// What to log in with at the primary.
    pub(super) fn present(&self, values: &ReplicationValues) -> Option<Login> {
        let mut all = self.all(values);
        (!all.is_empty()).then(|| all.swap_remove(self.refused.load(Relaxed) % all.len()))
    }

    /// The primary does not know that: the next is tried.
    pub(super) fn refused(&self) {
        self.refused.fetch_add(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_config::Config;

    #[test]
    fn the_key_goes_before_the_password() {
        let values = |user: &str, password: &str| {
            let config =
                Config::new().with("masteruser", user).unwrap().with("masterauth", password).unwrap();
            config.values().replication
        };
        let nodes = NodeLogin::default();
        assert_eq!(nodes.all(&values("", "")), []);
        assert!(!nodes.accepts(NODE.as_bytes(), b""));
        let own = Login { user: "default".into(), password: "secret".into() };
        assert_eq!(nodes.present(&values("", "secret")), Some(own.clone()));
        nodes.agree("key");
        let first = nodes.present(&values("", "secret")).unwrap();
        assert!(nodes.accepts(first.user.as_bytes(), first.password.as_bytes()));
        assert!(
            !nodes.accepts(b"default", first.password.as_bytes()) && !nodes.accepts(NODE.as_bytes(), b"key")
        );
        nodes.refused();
        assert_eq!(nodes.present(&values("", "secret")), Some(own));
        nodes.refused();
        assert_eq!(nodes.present(&values("", "secret")), Some(first));
    }
}
