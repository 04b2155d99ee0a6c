//! The way for servers that feed no replicas, as managed services are: keys are read there and written here, first all of them, then
//! those that keyspace events name. It cannot promise what a replica can: see `LIMITS`.

use super::changes::{ChangeListener, LISTEN, SourceKey, write_calls};
use super::fence::SourceWriteStop;

use super::indexes;
use super::libraries::{self, NamedLibraries};
use super::nodes::{ClusterWriter, TRIES_MAX, primaries, refuse_moving_slots, select};
use super::plan::{BATCH, CheckedMigration, receive_value, request_values, scan};
use super::requirements::{with_hint, without_evictions};
use crate::connection::{InfoFacts, RefusalKind, RemoteServer};
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_server::persistence::rdb::{RestoreCall, RestoreExpiry};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Warning about the limits of copying key by key.
pub(super) const LIMITS: &str = "\
Keys are copied one by one, so the new server never has them as they were at one moment. A change arrives when its event does, and \
events are lost if that connection breaks. If clients write meanwhile, the cutover makes the old server refuse them. Scripts that clients call by \
their digest (EVALSHA) are not copied: libraries send them again when they are missing. Search indexes are created as FT.INFO \
    shows them.";
/// Time between two lines.
const LINE: Duration = Duration::from_secs(5);
/// Keys that are named of those left out.
const UNKNOWN_NAMED: usize = 100;

/// Copies keys from one source server to the target of a migration.
struct Copier<'s> {
    from: RemoteServer,
    to: ClusterWriter<'s>,
    db: Option<u32>,
    /// Keys that have changed on the old server since they were copied.
    changes: ChangeListener,
    /// Keys of types that the new server does not know; none where they are an error.
    left_out: Option<BTreeSet<SourceKey>>,
}

impl Copier<'_> {
    fn select(&mut self, db: u32) -> Result<(), String> {
        if self.db != Some(db) {
            select(&mut self.from, db)?;
            self.to.select(db)?;
            self.db = Some(db);
        }
        Ok(())
    }

    /// Copies keys of one database to the target, following MOVED redirects. Keys that the source lacks are deleted there.
    fn copy(&mut self, db: u32, keys: &[Vec<u8>]) -> Result<(), String> {
        let mut rest = self.try_copy(db, keys)?;
        for _ in 0..TRIES_MAX {
            if rest.is_empty() {
                return Ok(());
            }
            rest = self.try_copy(db, &rest)?;
        }
        Err(format!("'{}': no node takes it", String::from_utf8_lossy(&rest[0])))
    }

    /// Makes one attempt to copy keys to the target. Returns those that were redirected to another node and must be
    /// sent again.
    fn try_copy(&mut self, db: u32, keys: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, String> {
        self.select(db)?;
        let connections: Vec<usize> = keys.iter().map(|key| self.to.connection_of(key)).collect();
        request_values(&mut self.from, keys)?;
        for (key, connection) in keys.iter().zip(&connections) {
            let to = self.to.client(*connection);
            match receive_value(&mut self.from, key)? {
                Some((ttl, value)) => {
                    let expiry = RestoreExpiry::After(ttl);
                    RestoreCall { expiry, replace: true, ..RestoreCall::new(key, &value) }
                        .with_words(|words| to.send(words))
                }
                None => to.send(&[b"DEL".as_slice(), key]),
            }?;
        }
        let (mut elsewhere, mut unknown) = (Vec::new(), Vec::new());
        for (key, connection) in keys.iter().zip(connections) {
            match self.to.client(connection).receive()? {
                OwnedFrame::Error(error) if self.to.learn(&error)? => elsewhere.push(key.clone()),
                // What was there under this name is not what is there now.
                OwnedFrame::Error(error)
                    if self.left_out.is_some() && RefusalKind::of(&error) == RefusalKind::UnknownFormat =>
                {
                    unknown.push((key, connection));
                }
                OwnedFrame::Error(error) => {
                    return Err(format!("'{}': {}", String::from_utf8_lossy(key), with_hint(&error)));
                }
                _ => {}
            }
        }
        for (key, connection) in unknown {
            self.to.client(connection).send(&[b"DEL".as_slice(), key])?;
            self.to.client(connection).receive()?;
            let left_out = self.left_out.get_or_insert_default();
            if left_out.insert((db, key.clone())) && left_out.len() <= UNKNOWN_NAMED {
                println!("'{}' of database {db} is left out: its type is not known", key.escape_ascii());
            }
        }
        Ok(elsewhere)
    }

    /// Copies keys that have changed. Returns how many there were.
    fn catch_up(&mut self) -> Result<usize, String> {
        let keys = self.changes.take()?;
        for same_db in keys.chunk_by(|one, other| one.0 == other.0) {
            for batch in same_db.chunks(BATCH) {
                let names: Vec<Vec<u8>> = batch.iter().map(|(_, key)| key.clone()).collect();
                self.copy(batch[0].0, &names)?;
            }
        }
        Ok(keys.len())
    }
}

/// The function libraries and search indexes that have been copied. No event reports their changes.
#[derive(Default)]
struct CopiedDefinitions {
    libraries: NamedLibraries,
    indexes: Vec<String>,
    /// Definitions of indexes that the target has refused.
    refused: usize,
}

impl CopiedDefinitions {
    /// Gives each primary of the target the libraries that have changed and the indexes that are new.
    fn update(&mut self, plan: &CheckedMigration<'_>) -> Result<(), String> {
        let (mut from, mut to) = plan.servers();
        let mut libraries = libraries::read(&mut from)?;
        libraries.retain(|name, code| self.libraries.get(name) != Some(code));
        let mut names = indexes::names(&mut from, plan.options().skips_unknown)?;
        names.retain(|name| !self.indexes.contains(name));
        let definitions = indexes::definitions(&mut from.open()?, &names)?;
        indexes::name_existing(&mut to.open()?, &definitions)?;
        for mut primary in primaries(&mut to)? {
            libraries::load(&mut primary, &libraries)?;
            self.refused += indexes::define(&mut primary.open()?, &definitions)?;
        }
        self.libraries.extend(libraries);
        self.indexes.extend(names);
        Ok(())
    }
}

/// Copies all functions, indexes and keys to the new server, then keeps copying changed keys until `wait` has returned.
/// `wait` returns true if the new server is to take over.
pub(super) fn run(
    plan: &CheckedMigration<'_>,
    wait: impl FnOnce() -> bool + Send + 'static,
) -> Result<(), String> {
    let mut stop = SourceWriteStop::default();
    let outcome = copy(plan, wait, &mut stop);
    stop.finish(outcome.is_ok());
    outcome
}

fn count_writes(sources: &mut [RemoteServer]) -> Result<u64, String> {
    sources.iter_mut().map(|source| Ok(write_calls(&source.info("commandstats")?))).sum()
}

fn copy(
    plan: &CheckedMigration<'_>,
    wait: impl FnOnce() -> bool + Send + 'static,
    stop: &mut SourceWriteStop,
) -> Result<(), String> {
    println!("{LIMITS}\n");
    let ((mut from, to), options) = (plan.servers(), plan.options());
    let (owners, mut sources) = (refuse_moving_slots(&mut from)?, primaries(&mut from)?);
    let (mut copiers, writes) = (Vec::new(), count_writes(&mut sources)?);
    for source in &sources {
        let (changes, left_out) = (ChangeListener::start(source)?, options.skips_unknown.then(BTreeSet::new));
        copiers.push(Copier {
            from: source.open_for_reading()?,
            to: ClusterWriter::new(&to)?,
            db: None,
            changes,
            left_out,
        });
    }
    if options.replaces {
        empty_target(plan)?;
    }
    let mut definitions = CopiedDefinitions::default();
    without_evictions(&to, || {
        definitions.update(plan)?;
        copy_all(&mut sources, &mut copiers)?;
        let takes_over = follow(&mut copiers, wait)?;

        catch_up(&mut copiers)?;
        if takes_over && count_writes(&mut sources)? != writes {
            let last_changes = || catch_up(&mut copiers).and_then(|_| definitions.update(plan));
            let Some(why) = stop.run(&sources, &to, last_changes)? else { return Ok(()) };
            println!(
                "Writes cannot be stopped from here: {why}. Stop the clients; the copy ends when no key changes."
            );
        }
        while catch_up(&mut copiers)? > 0 {}
        println!("The old server still accepts writes. Later ones are not copied.");
        definitions.update(plan)
    })?;
    copiers.iter_mut().try_for_each(|copier| copier.changes.finish())?;
    if refuse_moving_slots(&mut from)? != owners {
        return Err("slots have moved meanwhile, so keys may be missing. Begin again with --replace".into());
    }
    let left_out: usize =
        copiers.iter().filter_map(|copier| copier.left_out.as_ref()).map(BTreeSet::len).sum();
    if left_out > 0 {
        println!("{left_out} keys were left out, whose types the new server does not know");
    }
    indexes::require_all(definitions.refused, options.skips_unknown)
}

fn empty_target(plan: &CheckedMigration<'_>) -> Result<(), String> {
    let (_, mut to) = plan.servers();
    let targets = primaries(&mut to)?;
    let counts = targets.iter().map(RemoteServer::stored_keys).collect::<Result<Vec<_>, _>>()?;
    for (mut target, keys) in targets.into_iter().zip(counts).filter(|(_, keys)| *keys > 0) {
        println!("{keys} keys of {} are deleted (--replace).", target.address.shown());
        target.order(&["FLUSHALL"])?;
    }
    Ok(())
}

/// Copies the keys that the sources have now.
fn copy_all(sources: &mut [RemoteServer], copiers: &mut [Copier<'_>]) -> Result<(), String> {
    let total = sources.iter_mut().map(RemoteServer::keys).sum::<Result<u64, _>>()?;
    let (mut copied, mut line) = (0, Instant::now());
    for (source, copier) in sources.iter_mut().zip(copiers) {
        for (db, _) in source.info("keyspace")?.databases() {
            scan(&mut source.open()?, db, |_, keys| {
                if line.elapsed() >= LINE {
                    line = Instant::now();
                    println!("{copied} of {total} keys");
                }
                copied += keys.len();
                copier.copy(db, keys)
            })?;
        }
    }
    println!("{copied} keys copied");
    Ok(())
}

/// Copies the keys that have changed, after a pause in which events gather. Returns their number.
fn catch_up(copiers: &mut [Copier<'_>]) -> Result<usize, String> {
    std::thread::sleep(LISTEN);
    copiers.iter_mut().map(Copier::catch_up).sum()
}

/// Keeps copying changed keys until `wait` has returned, and returns its answer.
fn follow(copiers: &mut [Copier<'_>], wait: impl FnOnce() -> bool + Send + 'static) -> Result<bool, String> {
    // On a thread of its own: a failure must not wait for the operator.
    let waiting = redoubt_threads::spawn("prompt", wait).map_err(|error| error.to_string())?;
    while !waiting.is_finished() {
        catch_up(copiers)?;
    }
    Ok(waiting.join().unwrap_or(false))
}
