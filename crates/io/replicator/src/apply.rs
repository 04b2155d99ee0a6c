//! Commands that no client sent: those of an append-only file, and the stream of a primary.

pub use redoubt_engine::apply::{ApplyError, ApplyErrorKind, Fault, Origin, Relay};

use super::Replicated;
use redoubt_commands::operation::{ConnectionOp, ReplicationOp, ServerOp};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_config::Values;
use redoubt_durability::snapshot::emptied;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::client::Client;
use redoubt_engine::commit::permit::Permit;
use redoubt_engine::scripting::scripts::EVAL_RECORD;
use redoubt_engine::session::interpreter::remember_script;
use redoubt_engine::session::{Admission, Batch, Host, OpResult, RunStatus, Session};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Executes the commands of an append-only file or of a primary's replication stream on this server. Only one applier
/// at a time writes the statistics' slot for streams.
pub struct Applier(redoubt_engine::apply::StreamApplier);

impl Applier {
    /// Creates an applier that starts on database 0.
    pub fn new(shared: &Arc<Replicated>, origin: Origin) -> Applier {
        let host = Box::new(StreamHost(Arc::clone(shared)));
        Applier(redoubt_engine::apply::StreamApplier::new(shared, origin, host))
    }

    /// Creates an applier whose commands run as this client.
    pub fn of_client(shared: &Arc<Replicated>, origin: Origin, client: Arc<Client>) -> Applier {
        let host = Box::new(StreamHost(Arc::clone(shared)));
        Applier(redoubt_engine::apply::StreamApplier::of_client(shared, origin, host, client))
    }
}

/// Host for the server commands in a replication stream: records of positions, events and scripts, and requests for acknowledgement. All other
/// commands in it are about data.
struct StreamHost(Arc<Replicated>);

impl Host for StreamHost {
    fn run(
        &mut self,
        session: &mut Session,
        op: ServerOp,
        args: &Args<'_>,
        _permit: &Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        let replication = &self.0.replication;
        match op {
            ServerOp::Connection(ConnectionOp::Ping) => {
                if let [_, message] = args.words() {
                    let was_partial = self.0.situation.any(Situation::PARTIAL);
                    // It may be a record.
                    replication.note_record(message);
                    crate::compare::note_record(&self.0, message);
                    if was_partial && self.0.lineage.is_whole(&self.0) {
                        // An import has ended.
                        self.0.store_all();
                    }
                    session.replay_events(message, &mut batch.ctx);
                    if let Some(body) = message.strip_prefix(EVAL_RECORD) {
                        remember_script(&self.0, body, false);
                    }
                }
            }
            ServerOp::Replication(ReplicationOp::Replconf) => {
                if args.len() > 1 && args.is(1, "GETACK") {
                    replication.want_ack();
                    // See `Replication::announce_removal`.
                    if let (Some(slots), 3) = (&self.0.slots, args.len())
                        && let Ok(index) = args.int(2)
                    {
                        slots.note_removal(index as u64);
                    }
                }
            }
            _ => return Err(CommandError::text("ERR this command is not allowed in a replication stream")),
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
}

impl Deref for Applier {
    type Target = redoubt_engine::apply::StreamApplier;

    fn deref(&self) -> &redoubt_engine::apply::StreamApplier {
        &self.0
    }
}

impl DerefMut for Applier {
    fn deref_mut(&mut self) -> &mut redoubt_engine::apply::StreamApplier {
        &mut self.0
    }
}
