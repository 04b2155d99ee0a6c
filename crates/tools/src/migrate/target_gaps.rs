//! Finds out what a Redis or Valkey lacks as the new server. For Redoubt the tables of this program say that.

use super::copy::keys_of_types;
use super::plan::{receive_value, request_values, scan};
use super::profile::{ServerProfile, TargetGaps};
use super::report::called;
use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer};
use redoubt_client::remote::{Frame, text};
use redoubt_persistence::rdb;
use redoubt_status::parts;
use redoubt_store::{EncodingLimits, ValueRef};

/// The types that not every Redis and Valkey has, each with a command that comes with it.
const OPTIONAL_TYPES: [(&str, &str); 11] = [
    ("ReJSON-RL", "JSON.SET"),
    ("MBbloom--", "BF.SCANDUMP"),
    ("bloomfltr", "BF.LOAD"),
    ("MBbloomCF", "CF.ADD"),
    ("CMSk-TYPE", "CMS.INCRBY"),
    ("TopK-TYPE", "TOPK.ADD"),
    ("TDIS-TYPE", "TDIGEST.ADD"),
    ("TSDB-TYPE", "TS.ADD"),
    ("trietype0", "FT.SUGADD"),
    ("vectorset", "VADD"),
    ("array", "ARSET"),
];

impl TargetGaps {
    /// Asks the new server, in ways that a replica and a fenced server answer too. Returns `None` for Redoubt.
    pub(super) fn find(
        old: &ServerProfile,
        from: &RemoteServer,
        to: &mut RemoteServer,
    ) -> Result<Option<TargetGaps>, RemoteError> {
        if to.is_redoubt()? {
            return Ok(None);
        }
        // Without arguments these commands run nothing.
        let mut lacks = |command: &str| -> Result<bool, RemoteError> {
            Ok(RefusalKind::of(&text(&to.call(&[command])?)) == RefusalKind::UnknownCommand)
        };
        let mut gaps = TargetGaps::default();
        for (kind, command) in OPTIONAL_TYPES.into_iter().filter(|(kind, _)| old.types.contains_key(*kind)) {
            gaps.types.extend(lacks(command)?.then_some(kind));
        }
        if lacks("HPEXPIREAT")? {
            // INFO goes on counting a hash whose expiries were removed.
            let may_have = |db: &u32| {
                parts(old.info.get(&format!("db{db}"))).get("subexpiry").is_some_and(|count| *count != "0")
            };
            let mut databases = old.info.databases().map(|(db, _)| db).filter(may_have);
            gaps.timed_hash = databases.find_map(|db| refuse_timed_hashes(from, db).err());
        }
        for name in called(old) {
            let is_unknown = to.call(&["COMMAND", "INFO", name])? == Frame::Array(vec![Frame::Null]);
            gaps.commands.extend(is_unknown.then(|| name.to_owned()));
        }
        Ok(Some(gaps))
    }
}

/// Reads the hashes of a database, and fails at the first whose fields expire or that cannot be read.
fn refuse_timed_hashes(from: &RemoteServer, db: u32) -> Result<(), String> {
    scan(&mut from.open_for_reading()?, db, |client, keys| {
        let hashes = keys_of_types(client, keys, |kind| kind == "hash")?;
        request_values(client, &hashes)?;
        for key in &hashes {
            let Some((_, payload)) = receive_value(client, key)? else { continue };
            let value =
                rdb::restore(&payload, &EncodingLimits::default()).map_err(|error| error.to_string())?;
            if matches!(value.as_ref(), ValueRef::Hash(hash) if hash.next_expiry().is_some()) {
                return Err(format!("fields of '{}' expire", key.escape_ascii()));
            }
        }
        Ok(())
    })
}
