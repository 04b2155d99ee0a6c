//! Commands that the forwarding node writes into a client's session by itself.

/// The bytes of such commands, until they are sent.
#[derive(Default)]
pub(super) struct OwnCommands {
    bytes: Vec<u8>,
    sent: usize,
}

impl OwnCommands {
    pub(super) fn new(bytes: Vec<u8>) -> OwnCommands {
        OwnCommands { bytes, sent: 0 }
    }

    #[inline]
    pub(super) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    /// True if a part has been sent, so that the rest must follow before anything else.
    #[inline]
    pub(super) fn has_begun(&self) -> bool {
        self.sent > 0
    }

    /// Notes that bytes were sent. Frees all of them with the last.
    pub(super) fn note_sent(&mut self, count: usize) {
        assert!(count <= self.unsent().len(), "only unsent bytes are sent");
        self.sent += count;
        if self.sent == self.bytes.len() {
            *self = OwnCommands::default();
        }
    }
}
