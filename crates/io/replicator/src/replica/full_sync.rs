//! The full sync of a replica: the primary's snapshot is stored and checked, and only then replaces the files and the data.

use crate::copy::replace::{Replacement, clear};
use crate::link::PrimaryLinkState;
use crate::link::transfer::{self, Keepalive, KeepaliveReader, Spool, SyncPayloadReader};
use crate::link::wire::SessionError;
use crate::{Origin, Replicated};
use redoubt_durability::aof::rewrite;
use redoubt_durability::loader::{self, Options};
use redoubt_durability::received::{SnapshotDestination, resume_persistence, set_damaged_aside};
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::data::loading::Loaded;
use redoubt_engine::session::interpreter::remember_field;
use redoubt_replication::ReplId;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The place from which a snapshot is loaded.
pub(super) enum SnapshotSource<'s> {
    /// The socket, on a server that has nothing to lose or no room.
    Socket(SyncPayloadReader<'s>),
    Spool(Spool),
}

/// One full sync of this replica.
pub(super) struct FullSync<'s> {
    shared: &'s Arc<Replicated>,
    state: &'s PrimaryLinkState,
    /// The replication id and offset of the snapshot.
    position: (ReplId, u64),
    /// The file that the snapshot becomes, and `dir`, as the settings were at the start.
    destination: (SnapshotDestination, PathBuf),
    /// True if keys of the snapshot were left out.
    differs: bool,
}

impl<'s> FullSync<'s> {
    pub(super) fn new(
        shared: &'s Arc<Replicated>,
        state: &'s PrimaryLinkState,
        position: (ReplId, u64),
    ) -> Self {
        let destination = (SnapshotDestination::of(shared), shared.values().dir.clone());
        FullSync { shared, state, position, destination, differs: false }
    }

    fn load_from(&self, source: impl Read) -> Result<Loaded, SessionError> {
        let shared = self.shared;
        clear(shared);
        // The stream behind the snapshot may extend the life of a key that has expired by now.
        let options = Options { verify: true, keep_expired: true, replace: true, before: 0 };
        shared.loading.begin(self.state.sync_read.load(Relaxed));
        let loaded = loader::load(shared, source, "the snapshot of the primary", &options);
        shared.loading.end();
        Ok(loaded?.0)
    }
}

impl<'s> Replacement for FullSync<'s> {
    type Payload = (SyncPayloadReader<'s>, Keepalive);
    type Stored = (SnapshotSource<'s>, Keepalive);
    type Installed = (Box<dyn Read + 's>, bool);

    fn store(&mut self, (incoming, keepalive): Self::Payload) -> Result<Self::Stored, SessionError> {
        let (shared, destination, has_data) =
            (self.shared, &self.destination.0, transfer::has_data(self.shared));
        let needs_spool =
            has_data || shared.replication.damage().is_some() || *destination != SnapshotDestination::Nowhere;
        let spool = if needs_spool { Spool::open(shared, self.state, destination.clone())? } else { None };
        let Some(mut spool) = spool else { return Ok((SnapshotSource::Socket(incoming), keepalive)) };
        // A new member must not tell READONLY clients that their keys do not exist.
        if !has_data && shared.replication.is_watched() {
            shared.situation.set(Situation::LOADING, true);
        }
        spool.fill(shared, incoming, |_| ())?;
        if let Spool::Disk(file) = &mut spool
            && has_data
            && shared.replication.has_foreign_data()
        {
            file.keep_replaced();
        }
        Ok((SnapshotSource::Spool(spool), keepalive))
    }

    fn install(&mut self, (source, keepalive): Self::Stored) -> Result<Self::Installed, SessionError> {
        let shared = self.shared;
        let spool = match source {
            SnapshotSource::Socket(incoming) => return Ok((Box::new(incoming), false)),
            SnapshotSource::Spool(spool) => spool,
        };
        if self.destination != (SnapshotDestination::of(shared), shared.values().dir.clone()) {
            return Err(SessionError::Other(
                "the persistence settings have changed during the full sync".into(),
            ));
        }
        rewrite::disable(shared);
        if shared.replication.damage().is_some() {
            set_damaged_aside(shared)?;
        }
        let source = spool.install(shared).inspect_err(|_| {
            if shared.replication.copy_state().has_data() {
                rewrite::resume(shared)
            }
        })?;
        Ok((Box::new(KeepaliveReader(source, keepalive)), true))
    }

    fn load(&mut self, (mut source, is_stored): Self::Installed) -> Result<Origin, SessionError> {
        let (shared, mut origin) = (self.shared, Origin::default());
        let loaded = self
            .load_from(&mut source)
            .and_then(|loaded| Ok(std::io::copy(&mut source, &mut std::io::sink()).map(|_| loaded)?));
        let loaded = loaded.inspect_err(|error| match is_stored {
            true if *shared.stop.borrow() => {}
            true => shared.fail(&format!("the stored snapshot of a full sync cannot be loaded: {error}")),
            // A part of the primary's data is worse than none.
            false => shared.replication.go_on_empty(shared),
        })?;
        for (name, value) in &loaded.aux {
            origin.note(name, value);
            remember_field(shared, name, value);
        }
        origin.resume_at(self.position);
        self.differs = loaded.unknown > 0;
        loaded.tell_unknown();
        shared.loading.keep(loaded);
        shared.replication.note_outside(*origin.outside());
        self.state.spool_failures.store(0, Relaxed);
        Ok(origin)
    }

    fn resume_files(&mut self) -> Result<(), SessionError> {
        resume_persistence(self.shared, &self.destination.0, self.differs)
            .map_err(SessionError::NotStored)?;
        tracing::info!("MASTER <-> REPLICA sync: Finished with success");
        Ok(())
    }
}
