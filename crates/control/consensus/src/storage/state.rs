//! Type-erased access to the replicated state. Only [`PublishedState`] knows the type, so openraft is compiled once, in
//! this crate, and not in every crate that defines a state.

use super::super::codec::CodecError;
use super::super::types::{EncodedOutcome, Facts, Proposal};
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Notification that an entry was applied or a snapshot installed, with the resulting state.
#[derive(Debug, Clone)]
pub struct Applied<F: Facts> {
    /// The index of the entry.
    pub index: u64,
    /// The facts from then on.
    pub facts: Arc<F>,
    /// The entry's outcome; `None` for a snapshot, and for the sum of several entries.
    pub outcome: Option<F::Outcome>,
}

/// The state machine's operations on the replicated state, independent of its type.
pub(super) trait ErasedState: Debug + Send + Sync {
    /// Replaces the state with a snapshot whose last entry is `index`.
    fn load(&mut self, snapshot: &[u8], index: u64) -> io::Result<()>;

    /// Applies entry `index` and returns its outcome. `is_replayed`: it was committed before the start.
    fn apply(&mut self, proposal: &Proposal, index: u64, is_replayed: bool) -> io::Result<EncodedOutcome>;

    /// Publishes the state, if `apply` has left that to a later entry.
    fn publish(&mut self);

    /// Returns the current state, for a snapshot.
    fn now(&self) -> Arc<dyn Encode>;
}

/// Replicated state that can be encoded as a snapshot.
pub(super) trait Encode: Debug + Send + Sync {
    fn encode(&self) -> Result<Vec<u8>, CodecError>;
}

impl<F: Facts> Encode for F {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        self.to_snapshot()
    }
}

/// Replicated state that publishes each change on a channel.
#[derive(Debug)]
pub(super) struct PublishedState<F: Facts> {
    facts: Arc<F>,
    told: UnboundedSender<Applied<F>>,
    /// The index of the last entry, while its state is not published, with its outcome if it is the only such entry.
    folded: Option<(u64, Option<F::Outcome>)>,
}

impl<F: Facts> PublishedState<F> {
    /// Returns the state of a new deployment and the receiver of its changes.
    pub(super) fn new() -> (PublishedState<F>, UnboundedReceiver<Applied<F>>) {
        let (told, applied) = unbounded_channel();
        (PublishedState { facts: Arc::default(), told, folded: None }, applied)
    }

    fn tell(&self, index: u64, outcome: Option<F::Outcome>) {
        // Nobody listens while the node ends.
        let _ = self.told.send(Applied { index, facts: Arc::clone(&self.facts), outcome });
    }
}

impl<F: Facts> ErasedState for PublishedState<F> {
    fn load(&mut self, snapshot: &[u8], index: u64) -> io::Result<()> {
        self.facts = Arc::new(F::from_snapshot(snapshot)?);
        self.tell(index, None);
        Ok(())
    }

    fn apply(&mut self, proposal: &Proposal, index: u64, is_replayed: bool) -> io::Result<EncodedOutcome> {
        // An entry this version cannot read would be applied by others and not here: better to stop.
        let entry: F::Entry = F::decode_entry(&proposal.0).inspect_err(|error| {
            tracing::error!(
                "The nodes have agreed on something that this version cannot read. Start the version that the others have: {error}"
            );
        })?;
        let outcome = Arc::make_mut(&mut self.facts).apply(&entry);
        let reply = EncodedOutcome::new(&outcome)?;
        let may_fold = F::may_fold(&outcome, is_replayed);
        self.folded = Some((index, self.folded.is_none().then_some(outcome)));
        if !may_fold {
            self.publish();
        }
        Ok(reply)
    }

    fn publish(&mut self) {
        if let Some((index, outcome)) = self.folded.take() {
            self.tell(index, outcome);
        }
    }

    fn now(&self) -> Arc<dyn Encode> {
        Arc::<F>::clone(&self.facts)
    }
}
