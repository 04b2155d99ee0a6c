//! CLIENT REPLY: which commands a client wants to be answered.

/// CLIENT REPLY mode: which commands get a reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplyMode {
    /// All.
    #[default]
    On,
    /// None.
    Off,
    /// Not the one that asked for it.
    SkipThis,
    /// Not the next one.
    SkipNext,
}

impl ReplyMode {
    /// True if the reply to the next command is dropped.
    #[inline]
    pub fn mutes(self) -> bool {
        self != ReplyMode::On
    }

    /// Advances to the next command. Returns true if the reply of the one that just ran is to be dropped.
    pub fn step(&mut self) -> bool {
        match self {
            ReplyMode::On => false,
            ReplyMode::Off => true,
            ReplyMode::SkipThis => {
                *self = ReplyMode::SkipNext;
                true
            }
            ReplyMode::SkipNext => {
                *self = ReplyMode::On;
                true
            }
        }
    }

    /// Drops the reply to one command, unless none is answered anyway.
    pub fn skip(&mut self, one: ReplyMode) {
        if *self != ReplyMode::Off {
            *self = one;
        }
    }
}
