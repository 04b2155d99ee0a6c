//! Beginning to append when the server starts.

use super::queue::AofQueue;
use super::writer::AofWriter;
use super::{ActiveAof, Appender, Policy};
use crate::Storage;
use crate::snapshot::any_field_expires;
use redoubt_clock::unix_ms;
use redoubt_engine::log::Consumer;
use redoubt_engine::version::REDIS_VERSION;
use redoubt_locks::Mutex;
use redoubt_persistence::aof::Directory;
use redoubt_persistence::{ErrorKind, rdb};
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Begins to append to the last incremental file of a folder, whose files have been loaded. If there are none, nothing
/// has been loaded either, and the folder begins with an empty base file.
///
/// # Errors
/// The error of the file system; nothing has begun then.
pub fn start(shared: &Arc<Storage>, directory: Directory) -> io::Result<()> {
    append_to(shared, directory, false)
}

/// Begins to append behind a base file of the data, which have been loaded from elsewhere. The files that a start has
/// not loaded are set aside.
///
/// # Errors
/// The error of the file system; nothing has begun then, and the data are where they were.
pub fn start_anew(shared: &Arc<Storage>) -> io::Result<()> {
    super::rewrite::write_base(shared)?;
    append_to(shared, shared.aof.open_locked(shared)?, shared.loading.is_on())
}

fn append_to(shared: &Arc<Storage>, mut directory: Directory, keeps_history: bool) -> io::Result<()> {
    let values = shared.values();
    for name in directory.set_aside_unused(keeps_history)? {
        tracing::warn!("A file that was not loaded is kept as {}/{name}", directory.folder_name());
    }
    for name in directory.remove_leftovers()? {
        tracing::info!("Removing the temporary file {name} that an interrupted rewrite has left");
    }
    if directory.is_empty() {
        let base = begin(&mut directory, values.aof_use_rdb_preamble.then(|| values.snapshot.options()))?;
        tracing::info!("Creating AOF base file {base} on server start");
    }
    let (file, size, new) = directory.open_last()?;
    let name = directory.manifest().files().last().map(|entry| entry.name.clone()).unwrap_or_default();
    let verb = if new { "Creating" } else { "Opening" };
    tracing::info!("{verb} AOF incr file {name} on server start");
    directory.settle()?;
    if !values.aof_disable_auto_gc {
        super::remove_history(&mut directory);
    }
    let total = directory.total_len()?;
    let base = directory.manifest().base.as_ref().map_or(Ok(0), |base| directory.len(base))?;
    let figures = &shared.aof.figures;
    figures.base_bytes.store(base, Relaxed);
    figures.older_bytes.store(total.saturating_sub(size), Relaxed);
    figures.last_bytes.store(size, Relaxed);
    let queue = Arc::new(AofQueue::new(&shared.memory.buffers));
    queue.timestamps.store(values.aof_timestamp_enabled, Relaxed);
    shared.lineage.stream_for_files().into_iter().for_each(|stream| queue.set_stream(stream));
    let directory = Arc::new(Mutex::new(directory));
    let hold = Arc::new(shared.log.local_hold());
    let (writer, thread) = AofWriter::new(shared, &queue, &directory, &hold, file, size)?.spawn()?;
    figures.rewritten();
    let consumer: Arc<dyn Consumer> = Arc::clone(&queue) as _;
    shared.log.attach(Arc::clone(&consumer), Policy::of(&values).holds(shared).then_some(&*hold));
    let appender = Appender { queue, consumer, hold, writer, thread };
    let is_too_new = has_newer_base(&directory.lock(), values.snapshot.options().version);
    let mut running = shared.aof.running.lock();
    // A CONFIG SET that came while the files were opened has not found this appender.
    appender.configure(shared, &shared.values(), false);
    *running = Some(ActiveAof { directory, appender: Some(appender), awaits_base: false });
    drop(running);
    // Only the versions from 12 on can hold expiries of fields.
    if is_too_new
        && (values.snapshot.options().version >= rdb::VERSION_MAX
            || !shared.while_all_held(any_field_expires))
    {
        tracing::info!("The append-only file is rewritten in the version that 'rdb-version' says");
        shared.aof.schedule_rewrite();
    }
    Ok(())
}

/// True if the base file is a snapshot of a later version than this or of the other dialect, which the server that is to read it may not know.
fn has_newer_base(directory: &Directory, version: u32) -> bool {
    let Some(base) = &directory.manifest().base else { return false };
    let mut magic = [0; 9];
    let read = directory.read(base).and_then(|mut file| file.read_exact(&mut magic));
    let number =
        |magic: &str| magic.strip_prefix("REDIS").or(magic.strip_prefix("VALKEY"))?.parse::<u32>().ok();
    // Valkey reads the versions of Redis up to 11, and then its own.
    let is_readable = |found: u32| found == version || found <= version.min(rdb::VERSION_DEFAULT);
    read.is_ok() && std::str::from_utf8(&magic).ok().and_then(number).is_some_and(|found| !is_readable(found))
}

/// Writes a base file without keys: a snapshot, or no commands. Returns its name.
fn begin(directory: &mut Directory, snapshot: Option<rdb::Options>) -> io::Result<String> {
    let folder = directory.make_folder()?;
    let mut file = folder.create(&directory.temporary_base())?;
    if let Some(options) = snapshot {
        let written = rdb::Writer::new(file, options).and_then(|mut base| {
            base.aux(b"redis-ver", REDIS_VERSION.as_bytes())?;
            base.aux(b"redis-bits", b"64")?;
            base.aux(b"ctime", (unix_ms() / 1000).to_string().as_bytes())?;
            base.aux(b"aof-base", b"1")?;
            base.finish()
        });
        file = written.map_err(|error| match error.kind {
            ErrorKind::Io(error) => error,
            other => io::Error::other(other.to_string()),
        })?;
    }
    file.sync()?;
    Ok(directory.finish_rewrite(snapshot.is_some(), false, 0)?.base)
}
