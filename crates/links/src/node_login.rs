//! Authentication between the nodes of a deployment on the client port. They use a shared key that no change of users
//! or passwords revokes. Nodes of earlier versions have no key and are sent `masterauth`.

use parking_lot::RwLock;
use redoubt_config::ReplicationValues;
use sha2::{Digest, Sha256};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The name by which a node logs in with the key. It is nobody's among the users.
const NODE: &str = "redoubt-node";

/// User name and password with which a node logs in to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCredentials {
    /// Name of the ACL user.
    pub user: String,
    /// Password of that user.
    pub password: String,
}

/// The shared secret with which nodes authenticate each other on the client port.
#[derive(Default)]
pub struct NodeLogin {
    /// Made of the key: without TLS it can be overheard, and the key must not be.
    password: RwLock<Option<String>>,
    /// Number of logins that the primary has refused.
    refused: AtomicUsize,
}

impl NodeLogin {
    /// Derives the nodes' login password from the key that the deployment has agreed on, and stores it.
    pub fn agree(&self, key: &str) {
        let digest = Sha256::digest(format!("redoubt login {key}"));
        *self.password.write() = Some(digest.iter().map(|byte| format!("{byte:02x}")).collect());
    }

    /// True if these are the credentials of another node of the deployment.
    pub fn accepts(&self, user: &[u8], password: &[u8]) -> bool {
        let is_it = |own: &String| Sha256::digest(own) == Sha256::digest(password);
        user == NODE.as_bytes() && self.password.read().as_ref().is_some_and(is_it)
    }

    /// Returns this node's credentials for other nodes, most reliable first. Empty if no login is known to be needed.
    pub fn all(&self, values: &ReplicationValues) -> Vec<NodeCredentials> {
        let agreed =
            self.password.read().clone().map(|password| NodeCredentials { user: NODE.into(), password });
        let ReplicationValues { masteruser, masterauth, .. } = values;
        let user = if masteruser.is_empty() { "default" } else { masteruser };
        let own = NodeCredentials { user: user.into(), password: masterauth.clone() };
        agreed.into_iter().chain(Some(own).filter(|own| !own.password.is_empty())).collect()
    }

    /// Returns the credentials to try next at the primary.
    pub(super) fn present(&self, values: &ReplicationValues) -> Option<NodeCredentials> {
        let mut all = self.all(values);
        (!all.is_empty()).then(|| all.swap_remove(self.refused.load(Relaxed) % all.len()))
    }

    /// Notes that the primary refused the credentials, so that the next ones are tried.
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
        let own = NodeCredentials { user: "default".into(), password: "secret".into() };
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
