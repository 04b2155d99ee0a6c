//! The life of a node's copy of the data: its states, and the table of legal transitions. ARCHITECTURE.md has the diagram.

/// The state of the data in a node's memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyState {
    /// The data are whole, and other nodes may rely on them. A replica asks to resume from their position.
    #[default]
    Current,
    /// The data are whole, and no node relies on them. A replica asks for a rewind or a full sync.
    Outdated,
    /// As `Outdated`, while the new data arrive. A crash may leave the old files or the new ones.
    Receiving,
    /// The memory has a part of the new data.
    Loading,
    /// There are no usable data, and other nodes may not know that yet.
    Missing,
    /// There are no usable data, and no node relies on them. A replica asks for a full sync.
    Awaiting,
}

/// A step in the life of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyEvent {
    /// The start could not load the files.
    LoadFailed,
    /// The node leads, or follows another primary. A permission to replace the data ends with that.
    RoleChanged,
    /// The primary goes on from the position of the data.
    Resumed,
    /// No node relies on the data any more (rule 6), so they may be replaced.
    Released,
    /// New data begin to arrive.
    TransferBegun,
    /// The new data are stored, and the memory is about to change.
    Stored,
    /// The new data are in memory and in the files, with their position.
    Adopted,
    /// The replacement has failed.
    Aborted,
}

impl CopyState {
    /// Returns the state after an event; `None` if the event must not happen in this state.
    pub fn after(self, event: CopyEvent) -> Option<CopyState> {
        use CopyEvent::{
            Aborted, Adopted, LoadFailed, Released, Resumed, RoleChanged, Stored, TransferBegun,
        };
        use CopyState::{Awaiting, Current, Loading, Missing, Outdated, Receiving};
        Some(match (self, event) {
            (Current | Outdated, RoleChanged | Resumed) | (Loading, Adopted) => Current,
            (Current | Outdated, Released) | (Receiving, Aborted) => Outdated,
            (Outdated, TransferBegun) => Receiving,
            (Receiving | Awaiting, Stored) => Loading,
            (Current, LoadFailed) | (Missing | Awaiting, RoleChanged) => Missing,
            (Missing | Awaiting, Released) | (Awaiting, TransferBegun) | (Awaiting | Loading, Aborted) => {
                Awaiting
            }
            (Receiving | Loading, Released) => self,
            _ => return None,
        })
    }

    /// Takes a step.
    ///
    /// # Panics
    /// If the step is not legal: going on could lose writes.
    #[track_caller]
    pub fn step(&mut self, event: CopyEvent) {
        let Some(next) = self.after(event) else { panic!("a copy that is {self:?} must not meet {event:?}") };
        *self = next;
    }

    /// True if the memory has whole data, which may be read and saved.
    pub fn has_data(self) -> bool {
        matches!(self, CopyState::Current | CopyState::Outdated | CopyState::Receiving)
    }

    /// True if the node may tell others the position of its data.
    pub fn has_position(self) -> bool {
        matches!(self, CopyState::Current | CopyState::Outdated)
    }

    /// True if the data may be replaced.
    pub fn is_released(self) -> bool {
        !matches!(self, CopyState::Current | CopyState::Missing)
    }

    /// True if there are no data, and none are being loaded.
    pub fn is_lost(self) -> bool {
        matches!(self, CopyState::Missing | CopyState::Awaiting)
    }
}

#[cfg(test)]
mod tests {
    use super::CopyEvent::*;
    use super::CopyState::*;

    #[test]
    fn data_go_only_after_a_release_and_return_only_by_adoption() {
        for state in [Current, Outdated, Receiving, Loading, Missing, Awaiting] {
            for event in [LoadFailed, RoleChanged, Resumed, Released, TransferBegun, Stored, Adopted, Aborted]
            {
                let Some(next) = state.after(event) else { continue };
                let step = format!("{state:?} {event:?}");
                if state.has_data() && !next.has_data() {
                    assert!(event == LoadFailed || (state.is_released() && !state.has_position()), "{step}");
                }
                assert!(state.has_data() || !next.has_data() || event == Adopted, "{step}");
                assert!(state.is_released() || !next.is_released() || event == Released, "{step}");
                assert!(event != RoleChanged || !next.is_released(), "{step}");
            }
        }
    }
}
