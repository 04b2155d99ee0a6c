//! The start of a session, and the commands that change its state before requests are sent.

use super::own_commands::OwnCommands;

/// The phase of the session that gets a client's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum SessionPhase {
    /// There is no session.
    #[default]
    Absent,
    /// This many replies to the setup commands are awaited.
    Setup(usize),
    Ready,
}

/// The phase of the session, and its setup commands.
#[derive(Default)]
pub(super) struct SessionHandshake {
    phase: SessionPhase,
    setup: OwnCommands,
}

impl SessionHandshake {
    /// True if requests may be sent.
    #[inline]
    pub(super) fn is_ready(&self) -> bool {
        self.phase == SessionPhase::Ready
    }

    /// True if the next reply is that of a setup command.
    #[inline]
    pub(super) fn awaits_reply(&self) -> bool {
        matches!(self.phase, SessionPhase::Setup(_))
    }

    /// Has `setup` sent first, and its `replies` replies awaited.
    pub(super) fn begin(&mut self, setup: Vec<u8>, replies: usize) {
        self.setup = OwnCommands::new(setup);
        self.phase = if replies == 0 { SessionPhase::Ready } else { SessionPhase::Setup(replies) };
    }

    #[inline]
    pub(super) fn unsent(&self) -> &[u8] {
        self.setup.unsent()
    }

    pub(super) fn note_sent(&mut self, count: usize) {
        self.setup.note_sent(count);
    }

    pub(super) fn note_reply(&mut self) {
        self.phase = match self.phase {
            SessionPhase::Setup(1) => SessionPhase::Ready,
            SessionPhase::Setup(left) => SessionPhase::Setup(left - 1),
            phase => unreachable!("no reply to a setup command is awaited in the phase {phase:?}"),
        };
    }

    /// Notes that the session has ended.
    pub(super) fn end(&mut self) {
        *self = SessionHandshake::default();
    }
}
