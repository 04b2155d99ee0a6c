//! Commands that no client sent: those of an append-only file, and the stream of a primary.

pub use redoubt_engine::apply::{ApplyError, ApplyErrorKind, Fault, Origin, Relay};

use super::Replicated;
use redoubt_commands::operation::{ConnectionOp, ReplicationOp, ServerOp};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_config::Values;
use redoubt_engine::client::Client;
use redoubt_engine::session::{Admission, Batch, Host, Outcome, RunStatus, Session};
use redoubt_files::snapshot::emptied;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Runs a stream of commands on a server. One at a time writes the statistics' slot for streams.
pub struct Applier(redoubt_engine::apply::Applier);

impl Applier {
    /// One that begins on database 0.
    pub fn new(shared: &Arc<Replicated>, origin: Origin) -> Applier {
        let host = Box::new(StreamHost(Arc::clone(shared)));
        Applier(redoubt_engine::apply::Applier::new(shared, origin, host))
    }

    /// One whose commands see this client.
    pub fn of_client(shared: &Arc<Replicated>, origin: Origin, client: Arc<Client>) -> Applier {
        let host = Box::new(StreamHost(Arc::clone(shared)));
        Applier(redoubt_engine::apply::Applier::of_client(shared, origin, host, client))
    }
}

/// What a stream may have of the server: it says where it is, and asks where we are. Everything else in it is about data.
struct StreamHost(Arc<Replicated>);

impl Host for StreamHost {
    fn run(
        &mut self,
        session: &mut Session,
        op: ServerOp,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> Outcome {
        let replication = &self.0.replication;
        match op {
            ServerOp::Connection(ConnectionOp::Ping) => {
                if let [_, message] = args.words() {
                    // It may be a record.
                    replication.note_record(message);
                }
            }
            ServerOp::Replication(ReplicationOp::Replconf) => {
                if args.len() > 1 && args.is(1, "GETACK") {
                    replication.want_ack();
                }
            }
            _ => return Err(CommandError::text("ERR a stream of commands has no use for this one")),
        }
        session.reply(batch).ok();
        Ok(RunStatus::Done)
    }

    fn route(
        &mut self,
        _session: &mut Session,
        _command: &'static Command,
        _slot: Option<u16>,
        _values: &Values,
    ) -> Result<Option<Admission>, CommandError> {
        Ok(None)
    }

    fn looks_at_keys(&self, _op: ServerOp, _args: &Args<'_>) -> bool {
        true
    }

    fn emptied(&self) {
        emptied(&self.0);
    }

    fn another(&self) -> Box<dyn Host + Send> {
        Box::new(StreamHost(Arc::clone(&self.0)))
    }
}

impl Deref for Applier {
    type Target = redoubt_engine::apply::Applier;

    fn deref(&self) -> &redoubt_engine::apply::Applier {
        &self.0
    }
}

impl DerefMut for Applier {
    fn deref_mut(&mut self) -> &mut redoubt_engine::apply::Applier {
        &mut self.0
    }
}
