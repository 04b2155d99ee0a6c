//! Changes of indexes in a cluster: the nodes agree on the new definitions through Raft, and then each shard follows them.

use crate::error::CommandError;
use crate::search_call::ShardCaller;
use redoubt_store::Indexes;
use redoubt_store::search::codec::{decode, encode};
use redoubt_store::search::{AgreedDefinitions, Catalog, CatalogStanding, OwnedCall};

pub(super) const SHARD_READ: &str = "FT._SHARDREAD";
pub(super) const SHARD_WRITE: &str = "FT._SHARDWRITE";
/// Attempts at a change while other nodes commit theirs first.
const ATTEMPTS: usize = 200;

/// A shard's answer to `FT._SHARDREAD ... CATALOG`: the version that it knows, the standing of its catalog, and its definitions.
type ShardCatalog = (u64, CatalogStanding, Vec<OwnedCall>);

/// Returns this shard's answer to `CATALOG`.
pub(super) fn describe_catalog(indexes: &Indexes) -> Vec<u8> {
    let catalog = indexes.catalog();
    encode::<ShardCatalog>(&(indexes.agreed().version, indexes.standing(), catalog.definitions()))
}

/// Applies `change` to the agreed definitions, commits the result, and has all shards follow it. `change` runs again if
/// another change comes first.
///
/// # Errors
/// The error of `change`, or the reason why a shard or the Raft group does not answer.
pub fn change_agreed(
    indexes: &Indexes,
    shards: &dyn ShardCaller,
    mut change: impl FnMut(&mut Catalog) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    for _ in 0..ATTEMPTS {
        let agreed = indexes.agreed();
        let answers = shards.call_all(SHARD_READ, &[b"CATALOG"])?;
        let answers =
            answers.iter().map(|answer| decode(answer)).collect::<Result<Vec<ShardCatalog>, _>>()?;
        if let Some((version, ..)) = answers.iter().find(|(version, ..)| *version > agreed.version) {
            shards.await_version(*version)?;
            continue;
        }
        let catalogs: Vec<_> = answers.into_iter().map(|(_, standing, calls)| (standing, calls)).collect();
        let mut catalog = Catalog::of_definitions(&agreed.next_base(&catalogs));
        change(&mut catalog)?;
        let mut next =
            AgreedDefinitions { version: agreed.version, calls: Some(catalog.definitions().into()) };
        // A flush stands until the next version, also if the change restores the same definitions.
        let is_flushed =
            catalogs.iter().any(|(standing, _)| *standing == CatalogStanding::ChangedSince(agreed.version));
        if next != agreed || is_flushed {
            next.version += 1;
            if !shards.agree(&next)? {
                continue;
            }
        }
        return shards.call_all(SHARD_WRITE, &[b"AGREED", next.version.to_string().as_bytes()]).map(drop);
    }
    Err(CommandError::text("TRYAGAIN Other clients keep changing the search indexes"))
}
