//! Checks at the start whether this folder is a copy. A copy of a running node must not take part, unless its settings make it a
//! deployment of its own.

use crate::network::RaftTransport;
use crate::storage::{FORK, IdentityStore};
use redoubt_ha::admission::DeploymentName;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

/// The notes with the last address and identity.
const ADDRESS: &str = "address";
const IDENTITY: &str = "identity";
/// The file that keeps a copy from starting, also while its original is down.
const MARK: &str = "copy-of-a-running-node";
/// The bits of a deployment's id that name the history of its data. They stay when the id changes.
pub const HISTORY_BITS: u128 = (1 << 48) - 1;

/// The settings that say which deployment a node belongs to.
#[derive(Debug, Clone, Default)]
pub struct DeploymentOrigin {
    /// `ha-name` and `ha-identity`.
    pub name: DeploymentName,
    /// `ha-fork`; empty if there is none.
    pub fork: String,
}

/// Returns the bits that a label, of which this is the digest, contributes to the id of a deployment; 0 without a label.
fn label_bits(digest: Option<&Vec<u8>>) -> u128 {
    digest.and_then(|digest| digest.first_chunk().copied()).map_or(0, u128::from_le_bytes) & !HISTORY_BITS
}

/// Returns the address that the last process has had, unless it was a name.
pub(crate) fn former_address(notes: &BTreeMap<String, Vec<u8>>) -> Option<SocketAddr> {
    std::str::from_utf8(notes.get(ADDRESS)?).ok()?.parse().ok()
}

/// Stores each address that this node finds for itself, for the next start.
pub(crate) async fn keep_address(net: Arc<RaftTransport>, identities: Arc<IdentityStore>) {
    let mut changes = net.own.subscribe();
    loop {
        let address = net.me().address.into_bytes();
        if !address.is_empty() && identities.now().await.notes.get(ADDRESS) != Some(&address) {
            // A disk that fails ends the whole node.
            drop(identities.change(|identity| drop(identity.notes.insert(ADDRESS.into(), address))).await);
        }
        // The sender lives as long as `net`.
        let _ = changes.changed().await;
    }
}

/// Gives the deployment another id if its labels have changed. All copies compute the same one, and to Raft they are a partition that
/// never heals. Otherwise fails if this node has another address than before, and still answers at that one.
pub(crate) async fn check(
    origin: &DeploymentOrigin,
    directory: &Path,
    net: &RaftTransport,
    identities: &IdentityStore,
) -> io::Result<()> {
    let (mut identity, mark) = (identities.now().await, directory.join(MARK));
    let before = identity.cluster;
    let former_bits = [FORK, IDENTITY].map(|note| label_bits(identity.notes.get(note)));
    for (note, label) in [(FORK, &origin.fork), (IDENTITY, &origin.name.identity)] {
        if !label.is_empty() {
            identity.notes.insert(note.into(), Sha256::digest(format!("{note} {label}")).to_vec());
        }
    }
    let [fork, name] = [FORK, IDENTITY].map(|note| label_bits(identity.notes.get(note)));
    if fork != former_bits[0] {
        // Members that joined an earlier fork have no note of it, so the new id cannot depend on the old one.
        identity.cluster = before.map(|id| (id & HISTORY_BITS) | (fork ^ name));
    } else if former_bits[1] != 0 {
        identity.cluster = before.map(|id| id ^ former_bits[1] ^ name);
    }
    let address = net.me().address;
    let former = identity.notes.get(ADDRESS).cloned().unwrap_or_default();
    if !address.is_empty() {
        identity.notes.insert(ADDRESS.into(), address.clone().into_bytes());
    }
    let (former, is_marked) = (String::from_utf8_lossy(&former), mark.try_exists()?);
    if let Some(cluster) = identity.cluster.filter(|_| identity.cluster != before) {
        tracing::warn!(
            "ha-fork or ha-identity is new: this folder belongs to a deployment of its own from now on"
        );
        net.set_cluster(cluster);
        if is_marked {
            std::fs::remove_file(&mark)?;
        }
    } else if !former.is_empty() && former != address && (is_marked || net.finds_itself_at(&former).await) {
        std::fs::File::create(&mark)?;
        return Err(io::Error::other(format!(
            "this folder is a copy of the node that was found running at {former}. Start all copies with 'ha-fork <new name>' to make \
             them a deployment of their own. If that node has stopped for good and this one is to replace it, remove {}",
            mark.display()
        )));
    }
    identities.change(|stored| *stored = identity).await.map(drop)
}
