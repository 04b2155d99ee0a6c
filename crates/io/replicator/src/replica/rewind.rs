//! The member's side of a rewind: it stores the whole patch, applies it to its memory, and then adds it to its files in one step.
//! So a crash leaves the old copy or the new one.

use crate::apply::{self, Applier};
use crate::copy::replace::Replacement;
use crate::link::catch_up::CatchUpPhase;
use crate::link::transfer::{Keepalive, KeepaliveReader, SyncPayloadReader};
use crate::link::wire::SessionError;
use crate::stream::history_tag::HistoryTag;
use crate::{Origin, Replicated};
use redoubt_durability::aof::{self, rewrite};
use redoubt_durability::received::{ReceivedSnapshot, SnapshotDestination, crash_point};
use redoubt_engine::admission::situation::Situation;
use redoubt_persistence::aof::{CommandReader, RunningChecksum, annotate_follows, annotate_place};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;

/// One rewind of this member.
pub(super) struct Rewind<'s> {
    shared: &'s Arc<Replicated>,
    /// `dir`, if the patch is stored there beside an append-only file.
    dir: Option<PathBuf>,
    /// The patch, while it can become the next incremental file.
    patch: Option<ReceivedSnapshot>,
    size: u64,
}

impl<'s> Rewind<'s> {
    pub(super) fn new(shared: &'s Arc<Replicated>) -> Self {
        let values = shared.values();
        Rewind { shared, dir: values.appendonly.then(|| values.dir.clone()), patch: None, size: 0 }
    }
}

impl<'s> Replacement for Rewind<'s> {
    type Payload = (SyncPayloadReader<'s>, Keepalive);
    type Stored = Box<dyn Read>;
    type Installed = Box<dyn Read>;

    fn store(&mut self, (incoming, keepalive): Self::Payload) -> Result<Self::Stored, SessionError> {
        let (patch, size) = store(self.shared, self.dir.is_some(), incoming)?;
        let source = KeepaliveReader(patch.read()?, keepalive);
        (self.patch, self.size) = (Some(patch), size);
        crash_point(&*self.shared.folder(), "received");
        Ok(Box::new(source))
    }

    /// Only closes the old files: the patch joins them once it has shown that it can be applied.
    fn install(&mut self, source: Self::Stored) -> Result<Self::Installed, SessionError> {
        let shared = self.shared;
        shared.quiesce_blocking();
        let extends_files = rewrite::suspend(shared) && self.dir.as_ref() == Some(&shared.values().dir);
        self.patch.take_if(|_| !extends_files);
        shared.replication.distrust();
        Ok(source)
    }

    /// Runs the commands of the patch as a start would, and returns the position that it ends with.
    fn load(&mut self, source: Self::Installed) -> Result<Origin, SessionError> {
        let (shared, meter) = (self.shared, &self.shared.replication.replica.catch_up);
        let (mut reader, mut applier) =
            (CommandReader::new(source, 0, self.size), Applier::new(shared, apply::Origin::Loading));
        let mut reached = Origin::default();
        meter.begin(CatchUpPhase::Rewinding, 0..self.size);
        while let Some(chunk) = reader.next_chunk()? {
            if applier.feed(&mut chunk.bytes.to_vec()).is_err() || applier.faults() > 0 {
                return Err(SessionError::Diverged);
            }
            chunk.place.filter(|place| place.offset > 0).inspect(|place| reached.take_place(place));
            reached.advance(chunk.bytes);
            reached.select(applier.db());
            meter.advance(reader.position());
            crash_point(&*shared.folder(), "applying");
        }
        reached.stream().ok_or_else(|| SessionError::Other("the patch names no position".into()))?;
        crash_point(&*shared.folder(), "applied");
        Ok(reached)
    }

    fn resume_files(&mut self) -> Result<(), SessionError> {
        let shared = self.shared;
        if let Some(patch) = self.patch.take().filter(|_| shared.values().appendonly)
            && let Err(error) = extend_files(shared, patch)
        {
            tracing::error!(
                "The append-only file is written anew, because the rewind cannot be added to it: {error}"
            );
        }
        // Files that the patch has not extended need a snapshot, and none begins while the data are loaded.
        shared.situation.set(Situation::LOADING, false);
        rewrite::resume(shared);
        shared.store_all();
        tracing::info!(
            "This node is rewound: {} bytes have brought it to offset {}",
            self.size,
            shared.log.end()
        );
        Ok(())
    }
}

/// Returns the complete patch in a temporary file, and its size.
fn store(
    shared: &Replicated,
    appends: bool,
    mut incoming: SyncPayloadReader<'_>,
) -> io::Result<(ReceivedSnapshot, u64)> {
    shared.replication.replica.catch_up.begin(CatchUpPhase::Rewinding, 0..0);
    let mut patch = ReceivedSnapshot::create(
        shared,
        if appends { SnapshotDestination::Increment } else { SnapshotDestination::Nowhere },
    )?;
    // If the file is ever cut short, its data are in a stream that no primary knows.
    let (mut piece, unknown) = (Vec::new(), HistoryTag::other_id(shared.replication.history.lock().id()));
    annotate_follows(&mut piece, shared.data_end().offset);
    annotate_place(&mut piece, unknown.as_str(), 0);
    let (mut checksum, mut size) = (RunningChecksum::start(&mut piece), 0);
    while !piece.is_empty() {
        patch.write_all(&piece)?;
        size += piece.drain(..).len();
        (&mut incoming).take(256 * 1024).read_to_end(&mut piece)?;
        checksum.cover(&piece);
    }
    checksum.seal(&mut piece);
    patch.write_all(&piece)?;
    patch.flush().map(|()| (patch, (size + piece.len()) as u64))
}

fn extend_files(shared: &Arc<Replicated>, patch: ReceivedSnapshot) -> io::Result<()> {
    patch.install(shared)?;
    crash_point(&*shared.folder(), "installed");
    aof::start(shared, shared.aof.open_locked(shared)?)
}
