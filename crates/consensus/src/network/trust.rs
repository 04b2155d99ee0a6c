//! Keeps an open connection in step with the keyring: members tell each other their keys, and a connection ends when its
//! credential does.

use super::super::codec::{self, RecordKind};
use super::connections::Outbox;
use super::keyring::{Credential, Keyring, MemberKeys};
use super::wire::Frame;
use super::{Peer, RaftTransport};
use std::time::Duration;

/// Time in which the caller finishes its requests on a connection whose credential has ended.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// A peer that has passed the handshake, and its proof.
#[derive(Debug)]
pub(super) struct TrustedPeer {
    pub(super) peer: Peer,
    pub(super) credential: Credential,
    /// False for a caller on another machine.
    pub(super) is_local: bool,
}

/// Returns a value that is equal on both ends of a connection if they have the same password, and tells others nothing.
fn password_check(keyring: &Keyring, credential: &Credential) -> Option<[u8; 32]> {
    Some(keyring.secret_of(credential)?.sign(&keyring.passwords.first()?.0))
}

impl RaftTransport {
    /// Returns when the peer's credential is no longer accepted. Until then it sends a member the keys whenever they
    /// change.
    pub(super) async fn follow_keyring(&self, other: &TrustedPeer, out: &Outbox) {
        let (mut changes, mut told) = (self.keyring.subscribe(), None);
        loop {
            let keyring = changes.borrow_and_update().clone();
            if !keyring.credentials_of(other.peer.node, other.is_local).contains(&other.credential) {
                return;
            }
            if matches!(other.credential, Credential::Member(_)) && told.as_ref() != Some(&keyring.members) {
                let password = password_check(&keyring, &other.credential).filter(|_| told.is_none());
                let frame = Frame::Keys { members: keyring.members.clone(), password };
                if let Ok(bytes) = codec::encode(RecordKind::Frame, &frame) {
                    // The reader notices if the connection is over.
                    let _ = out.send(bytes).await;
                }
                told = Some(keyring.members);
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Handles the keys that a peer has sent. Only a member that has proved its own key is believed.
    pub(super) fn take_keys(&self, other: &TrustedPeer, members: MemberKeys, password: Option<[u8; 32]>) {
        if !matches!(other.credential, Credential::Member(_)) {
            return;
        }
        self.keyring.send_if_modified(|keyring| keyring.introduce(other.peer.node, members));
        if password.is_some() && password != password_check(&self.keyring.borrow(), &other.credential) {
            self.warn(format!(
                "{} has another password for nodes than this one. Set the same masterauth on all, so that new nodes can join",
                other.peer.address
            ));
        }
    }
}
