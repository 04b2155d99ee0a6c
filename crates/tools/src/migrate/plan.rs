//! The checks before a migration. The steps that change a server take a `CheckedMigration`, which only these checks make.

use super::fence::{CopyMark, MIN_REPLICAS, is_fenced, lift_fence};
use super::nodes::primaries;
use super::requirements::{
    CheckExemptions, TargetRequirements, ValueTransfer, check_databases, payload_version, readable_payload,
};
use super::target_guard::TargetGuard;
use super::{MigrateOptions, command_probe, identity, replicas, series_rules};
use crate::connection::{InfoFacts, RemoteServer};
use crate::holdings::{ServerHoldings, libraries};
use crate::progress::ProgressLine;
use redoubt_client::remote::{Frame, text};
use redoubt_config::Source;

/// Keys read in one go.
pub(super) const BATCH: usize = 200;

/// A source and a target that hold different data, of which the target can take those of the source.
pub(super) struct CheckedMigration<'o> {
    options: &'o MigrateOptions,
    to: &'o Source,
    guard: TargetGuard,
    /// The primaries of the target whose fences were lifted. Those of an earlier run, or of the move away from the target, would
    /// refuse the trial writes and the copy.
    lifted: Vec<RemoteServer>,
}

impl<'o> CheckedMigration<'o> {
    /// Checks both servers, of which the old one has `used` bytes of memory. `--force` waives only the check of `maxmemory`.
    pub(super) fn check(
        options: &'o MigrateOptions,
        to: &'o Source,
        used: u64,
    ) -> Result<CheckedMigration<'o>, String> {
        let mut plan = CheckedMigration { options, to, guard: TargetGuard::default(), lifted: Vec::new() };
        let (mut from, mut to) = plan.servers();
        let limit = to.info("memory")?.number("maxmemory").unwrap_or(0) * primaries(&mut to)?.len() as u64;
        if limit != 0 && used > limit && !options.forced {
            return Err(format!(
                "{} may use {limit} bytes of memory (maxmemory), and the old server uses {used}: raise it, or add --force",
                to.shown()
            ));
        }
        identity::refuse_same_data(&mut from, &mut to, options.copies && options.replaces)?;
        primaries(&mut from)?.iter_mut().try_for_each(RemoteServer::refuse_loading)?;
        if options.copies {
            let mut targets = primaries(&mut to)?;
            for target in &mut targets {
                target.refuse_replica()?;
                if !options.replaces {
                    refuse_keys(target)?;
                }
            }
            if !options.check {
                targets.into_iter().try_for_each(|target| plan.lift(target))?;
            }
            check_copy(&mut from, &mut to, options)?;
        } else if to.is_cluster()? {
            return Err(format!(
                "{} is a node of a cluster, which cannot follow another server. With --copy its keys are written into the cluster, one \
                 by one",
                to.address.shown()
            ));
        } else {
            refuse_lost_login(&mut from, &mut to)?;
            check_databases(&to, from.info("keyspace")?.databases().map(|(db, _)| db.into()))?;
        }
        Ok(plan)
    }

    /// Lifts the fence of a primary of the target, if it has one. The fence returns unless the copy takes over.
    fn lift(&mut self, mut target: RemoteServer) -> Result<(), String> {
        if is_fenced(&mut target)? {
            let mark = target.setting(MIN_REPLICAS)?;
            self.guard.watch(&target, &mark)?;
            lift_fence(&mut target, &[])?;
            self.lifted.push(target);
        }
        Ok(())
    }

    /// Begins a copy. If that does not come to `end_copy`, the target gets the fence of an unfinished copy.
    pub(super) fn begin_copy(&mut self) -> Result<(), String> {
        let (from, mut to) = self.servers();
        for mut target in primaries(&mut to)? {
            if command_probe::refusal(&mut target, &command_probe::FENCE)?.is_none() {
                self.guard.watch(&target, &CopyMark::Unfinished.with(&from).to_string())?;
            }
        }
        Ok(())
    }

    /// Ends a copy. A target that had a fence gets one again, unless it has taken over.
    pub(super) fn end_copy(mut self, has_taken_over: bool) -> Result<(), String> {
        if !has_taken_over && !self.lifted.is_empty() {
            return Ok(());
        }
        for target in &mut self.lifted {
            target.keep_settings()?;
            // A target that has restarted meanwhile has the fence of its configuration file again, and has just saved it.
            while is_fenced(target)? {
                lift_fence(target, &[])?;
                target.keep_settings()?;
            }
            replicas::lift_fences(target)?;
        }
        self.guard.release()
    }

    pub(super) fn options(&self) -> &'o MigrateOptions {
        self.options
    }

    /// Returns the source and the target.
    pub(super) fn servers(&self) -> (RemoteServer, RemoteServer) {
        (RemoteServer::primary_of(&self.options.from), RemoteServer::new(self.to))
    }

    /// Fails if a full sync would cost the target keys or libraries, unless `--replace` allows that.
    pub(super) fn allow_full_sync(&self) -> Result<(), String> {
        if self.options.replaces {
            return Ok(());
        }
        let (mut from, mut to) = self.servers();
        refuse_keys(&to)?;
        let own = libraries::read(&mut to)?;
        if own.is_empty() {
            return Ok(());
        }
        let coming = libraries::read(&mut from)?;
        let lost = own.iter().find(|(name, code)| coming.get(*name) != Some(code));
        lost.map_or(Ok(()), |(name, _)| Err(libraries::would_be_lost(&to, name)))
    }
}

/// Fails if the copy of the users would change the user as whom this program logs in at the target.
fn refuse_lost_login(from: &mut RemoteServer, to: &mut RemoteServer) -> Result<(), String> {
    let Some(user) = to.address.user.clone().filter(|user| user != "default") else { return Ok(()) };
    if !to.copies_users_of(from)? {
        return Ok(());
    }
    match (from.call(&["ACL", "GETUSER", &user])?, to.call(&["ACL", "GETUSER", &user])?) {
        (coming @ Frame::Array(_), own) if coming != own => Err(format!(
            "the user {user} differs between the deployments, and the copy would replace it. Make them alike, or set ha-follow-users no in both"
        )),
        _ => Ok(()),
    }
}

fn refuse_keys(to: &RemoteServer) -> Result<(), String> {
    match to.stored_keys()? {
        0 => Ok(()),
        keys => Err(format!(
            "{} has {keys} keys, which would be lost: add --replace if they may go",
            to.address.shown()
        )),
    }
}

/// Reads everything that a copy will read, and checks that the target takes it.
fn check_copy(
    from: &mut RemoteServer,
    to: &mut RemoteServer,
    options: &MigrateOptions,
) -> Result<(), String> {
    let mut holdings = ServerHoldings::read(from, options.skips_unknown)?;
    for mut target in primaries(to)? {
        holdings.check_target(&mut target, options.skips_unknown)?;
        if !options.replaces {
            holdings.refuse_overwriting(&mut target)?;
        }
    }
    let mut rules = ServerHoldings::default();
    println!("Reading all keys once, to check that {} can take them.", to.address.shown());
    let (mut requirements, version) = (TargetRequirements::new(to)?, payload_version(to)?);
    let (mut read, mut progress) = (0, ProgressLine::new());
    for mut source in primaries(from)? {
        if source.info("ha")?.is("ha_role", "witness") {
            return Err(format!("{} is a witness, which has no data", source.address.shown()));
        }
        for (db, _) in source.info("keyspace")?.databases() {
            let mut client = source.open_for_reading()?;
            scan(&mut client, db, |client, keys| {
                read += keys.len();
                progress.tell(|| format!("{read} keys read"));
                request_values(client, keys)?;
                let mut series = Vec::new();
                for key in keys {
                    let Some((_, value)) = receive_value(client, key)? else { continue };
                    series.extend(series_rules::is_series(&value).then_some(key));
                    requirements.add(
                        db.into(),
                        key,
                        ValueTransfer::Payload(&readable_payload(value, version)),
                    )?;
                }
                series
                    .into_iter()
                    .try_for_each(|key| series_rules::read(client, key).map(|calls| rules.add_calls(calls)))
            })?;
        }
    }
    let exemptions = CheckExemptions {
        is_emptied: options.replaces,
        ignores_maxmemory: options.forced,
        skips_unknown: options.skips_unknown,
        may_be_fenced: options.check && is_fenced(to)?,
    };
    primaries(to)?.iter_mut().try_for_each(|target| rules.check_target(target, options.skips_unknown))?;
    requirements.check(exemptions)
}

/// Selects a database, and passes all its keys to `each` in batches.
pub(super) fn scan(
    client: &mut RemoteServer,
    db: u32,
    mut each: impl FnMut(&mut RemoteServer, &[Vec<u8>]) -> Result<(), String>,
) -> Result<(), String> {
    super::nodes::select(client, db)?;
    let mut cursor = "0".to_owned();
    loop {
        let found = client.call(&["SCAN", &cursor, "COUNT", &BATCH.to_string()])?;
        let Frame::Array(parts) = found else { return Err(format!("SCAN: {}", text(&found))) };
        let [next, Frame::Array(keys)] = &parts[..] else { return Err("SCAN: no answer".into()) };
        let name = |key: &Frame| if let Frame::BulkString(name) = key { Some(name.clone()) } else { None };
        each(client, &keys.iter().filter_map(name).collect::<Vec<_>>())?;
        cursor = text(next);
        if cursor == "0" {
            return Ok(());
        }
    }
}

/// Asks for the values of keys, which `receive_value` then returns in order.
pub(super) fn request_values(client: &mut RemoteServer, keys: &[Vec<u8>]) -> Result<(), String> {
    let mut calls = keys.iter().flat_map(|key| [[b"PTTL".as_slice(), key], [b"DUMP".as_slice(), key]]);
    Ok(calls.try_for_each(|call| client.send(&call))?)
}

/// Returns the TTL in milliseconds, 0 for none, and the DUMP payload of a key; `None` if the key is gone.
pub(super) fn receive_value(client: &mut RemoteServer, key: &[u8]) -> Result<Option<(i64, Vec<u8>)>, String> {
    let failed = |why: String| format!("'{}' cannot be read: {why}", key.escape_ascii());
    let mut receive = || client.receive().map_err(|error| failed(error.to_string()));
    match (receive()?, receive()?) {
        (Frame::Integer(ttl), Frame::BulkString(value)) => {
            Ok(Some((if ttl == 0 { 1 } else { ttl.max(0) }, value)))
        }
        (Frame::Integer(_), Frame::Null) => Ok(None),
        (Frame::Integer(_), reply) | (reply, _) => Err(failed(text(&reply))),
    }
}
