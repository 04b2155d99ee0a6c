//! Full syncs: one snapshot for all replicas that wait for one, streamed to their connections as it is made.

use super::feed::Feed;
use crate::Replicated;
use bytes::Bytes;
use redoubt_durability::snapshot::{Format, SnapshotError, Target};
use redoubt_engine::data::memory::Memory;
use redoubt_engine::version::REDIS_VERSION;
use redoubt_persistence::rdb;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

/// Bytes that are queued for a replica at a time.
const CHUNK_BYTES: usize = 256 * 1024;

/// Starts a snapshot for the replicas that wait for one, unless another one runs: then they go on waiting.
pub(crate) fn start(shared: &Arc<Replicated>) {
    let replication = &shared.replication;
    let waiting = std::mem::take(&mut *replication.primary.gathering.lock());
    let (no_data, waiting): (Vec<_>, Vec<_>) =
        waiting.into_iter().partition(|feed| feed.peer().functions_only);
    no_data.iter().for_each(|feed| send_functions(shared, feed));
    let Some(first) = waiting.first() else { return };
    let valkey = first.peer().valkey;
    // Those that need another format have the next snapshot.
    let (feeds, others): (Vec<_>, Vec<_>) =
        waiting.into_iter().partition(|feed| feed.peer().valkey == valkey);
    replication.primary.gathering.lock().extend(others);
    let target = Box::new(FullSyncTarget::new(shared, feeds.clone()));
    let format = if valkey { Format::ForValkey } else { Format::Portable };
    let of_cut = Arc::clone(shared);
    let aux = move |_| of_cut.replication.describe(&of_cut);
    if shared.snapshots.start(shared, format, aux, vec![target]).is_err() {
        if feeds.iter().any(|feed| feed.peer().member.is_some()) {
            shared.snapshots.want_turn();
        }
        replication.primary.gathering.lock().extend(feeds);
    }
}

/// Sends a snapshot with only the function libraries and no keys (`redis-cli --functions-rdb`).
fn send_functions(shared: &Replicated, feed: &Feed) {
    let file = || {
        let options = rdb::Options { version: rdb::VERSION_MIN_WRITTEN, ..rdb::Options::default() };
        let mut writer = rdb::Writer::new(Vec::new(), options)?;
        writer.aux(b"redis-ver", REDIS_VERSION.as_bytes())?;
        for library in shared.loading.functions().all() {
            writer.function(&library)?;
        }
        writer.finish()
    };
    let offset = shared.log.end();
    feed.cut(offset, true);
    let answer = match feed.peer().psync {
        true => format!("+FULLRESYNC {} {offset}\r\n", shared.replication.history.lock().id()),
        false => String::new(),
    };
    let sent = file().map(|file: Vec<u8>| {
        feed.push(Bytes::from(answer))
            && feed.push_header(Bytes::from(format!("${}\r\n", file.len())))
            && feed.push(Bytes::from(file))
    });
    feed.finish(matches!(sent, Ok(true)));
}

/// Snapshot target of a full sync: streams to the replicas' connections, and spools to a file for replicas that need
/// the length in advance.
struct FullSyncTarget {
    shared: Arc<Replicated>,
    /// Replicas that can do without the length.
    streamed: Vec<Arc<Feed>>,
    /// Replicas that need the length first, and the file that holds the snapshot for them.
    spooled: Vec<Arc<Feed>>,
    spool: Option<File>,
    /// Ends the snapshot for the former.
    mark: [u8; 40],
    offset: u64,
    begun: bool,
}

impl FullSyncTarget {
    fn new(shared: &Arc<Replicated>, feeds: Vec<Arc<Feed>>) -> FullSyncTarget {
        let mut rng = fastrand::Rng::new();
        let mark = std::array::from_fn(|_| b"0123456789abcdef"[rng.usize(0..16)]);
        let diskless = shared.values().replication.repl_diskless_sync;
        let (streamed, spooled) = feeds.into_iter().partition(|feed| feed.peer().eof && diskless);
        FullSyncTarget {
            shared: Arc::clone(shared),
            streamed,
            spooled,
            spool: None,
            mark,
            offset: 0,
            begun: false,
        }
    }

    /// Answers PSYNC, now that the offset is known.
    fn greet(&mut self) -> io::Result<()> {
        let id = *self.shared.replication.history.lock().id();
        let answer = |feed: &Feed| match feed.peer().psync {
            true => format!("+FULLRESYNC {id} {}\r\n", self.offset),
            false => String::new(),
        };
        let mark = String::from_utf8_lossy(&self.mark).into_owned();
        for feed in &self.streamed {
            feed.push(Bytes::from(format!("{}$EOF:{mark}\r\n", answer(feed))));
        }
        for feed in &self.spooled {
            feed.push(Bytes::from(answer(feed)));
        }
        if !self.spooled.is_empty() {
            self.spool = Some(nameless_file(&self.shared.place())?);
        }
        Ok(())
    }
}

impl Target for FullSyncTarget {
    fn cut(&mut self, offset: u64) {
        self.offset = offset;
        self.streamed.iter().for_each(|feed| feed.cut(offset, false));
        self.spooled.iter().for_each(|feed| feed.cut(offset, true));
        // Whoever loads the snapshot cannot know which database the stream was at; a replica's stream is as it is.
        if !self.shared.follows() {
            self.shared.log.reselect();
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if !self.begun {
            self.begun = true;
            if bytes.starts_with(b"REDIS0012") || bytes.starts_with(b"VALKEY") {
                self.streamed.iter().chain(&self.spooled).for_each(|feed| feed.note_new_format());
            }
            self.greet()?;
        }
        if let Some(spool) = &mut self.spool {
            spool.write_all(bytes)?;
        }
        if !self.streamed.is_empty() {
            for piece in bytes.chunks(CHUNK_BYTES) {
                let chunk = self.shared.memory.booked_copy(piece);
                self.streamed.retain(|feed| feed.push(chunk.clone()));
            }
        }
        if self.streamed.is_empty() && self.spooled.is_empty() {
            return Err(io::Error::other("all replicas are gone"));
        }
        Ok(())
    }

    fn end(mut self: Box<Self>, outcome: Result<(), SnapshotError>) {
        if let Err(error) = &outcome {
            tracing::warn!("the snapshot for replicas failed: {error}");
        }
        for feed in std::mem::take(&mut self.streamed) {
            match outcome {
                Ok(()) => feed.finish_with(Bytes::copy_from_slice(&self.mark)),
                Err(_) => feed.finish(false),
            }
        }
        let spooled = std::mem::take(&mut self.spooled);
        match self.spool.take().filter(|_| outcome.is_ok()) {
            Some(spool) if !spooled.is_empty() => send_later(Arc::clone(&self.shared), spool, spooled),
            _ => spooled.iter().for_each(|feed| feed.finish(false)),
        }
    }
}

/// A file that is gone once it is closed.
fn nameless_file(folder: &Path) -> io::Result<File> {
    let path = folder.join(format!("temp-repl-{}.rdb", std::process::id()));
    let file = redoubt_fsync::private_file().read(true).write(true).create_new(true).open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

/// Sends the file to the replicas, on a thread of its own: whoever made it need not wait for them.
fn send_later(shared: Arc<Replicated>, spool: File, feeds: Vec<Arc<Feed>>) {
    let sent = feeds.clone();
    let started = redoubt_threads::spawn("full-sync", move || {
        let outcome = send(spool, &feeds, &shared.memory);
        feeds.iter().for_each(|feed| feed.finish(outcome.is_ok()));
    });
    if let Err(error) = started {
        tracing::error!("no full sync: could not start a thread: {error}");
        sent.iter().for_each(|feed| feed.finish(false));
    }
}

fn send(mut spool: File, feeds: &[Arc<Feed>], memory: &Memory) -> io::Result<()> {
    let header = Bytes::from(format!("${}\r\n", spool.seek(SeekFrom::End(0))?));
    spool.seek(SeekFrom::Start(0))?;
    let mut left: Vec<&Arc<Feed>> = feeds.iter().filter(|feed| feed.push_header(header.clone())).collect();
    let mut buffer = vec![0; CHUNK_BYTES];
    while !left.is_empty() {
        let count = spool.read(&mut buffer)?;
        if count == 0 {
            break;
        }
        let chunk = memory.booked_copy(&buffer[..count]);
        left.retain(|feed| feed.push(chunk.clone()));
    }
    Ok(())
}
