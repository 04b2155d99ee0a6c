//! The choice of the way in which a copy learns of the changes at a source.

use super::change_events::EventListener;
use super::change_stream::StreamListener;
use super::changes::{SourceChanges, UnnamedKeys};
use super::command_probe;
use crate::connection::RemoteServer;

/// A subscription to the changes of a server.
pub(super) enum ChangeListener {
    Stream(StreamListener),
    Events(EventListener),
}

impl ChangeListener {
    /// Subscribes. A stream may take seconds to begin, so those of all shards are asked for before any is awaited.
    pub(super) fn start(source: &RemoteServer) -> Result<ChangeListener, String> {
        Ok(match command_probe::refusal(&mut source.reopened(), &command_probe::STREAM)? {
            None => ChangeListener::Stream(StreamListener::start(source)?),
            Some(_) => ChangeListener::Events(EventListener::start(source)?),
        })
    }

    /// Waits until all further changes are reported. Returns the keys for which that cannot be promised.
    pub(super) fn await_start(&mut self, source: &RemoteServer) -> Result<UnnamedKeys, String> {
        match self.take() {
            // For example, the source cannot write the snapshot.
            Err(why) if matches!(self, ChangeListener::Stream(_)) => {
                println!("The copy follows keyspace events, because {why}");
                *self = ChangeListener::Events(EventListener::start(source)?);
                self.await_start(source)
            }
            first => Ok(first?.unnamed),
        }
    }

    /// Returns all changes between the previous call and this one. Fails if some may be missing.
    pub(super) fn take(&mut self) -> Result<SourceChanges, String> {
        match self {
            ChangeListener::Stream(listener) => listener.take(),
            ChangeListener::Events(listener) => listener.take(),
        }
    }
}
