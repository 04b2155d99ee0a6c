//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::forwarder::{ClientSide, Forwarder};
use crate::link::frames::LinkDriver;
use redoubt_os::socket::Socket;
use std::task::Context;
use tokio::io::DuplexStream;

/// Serves the socket of a node that has asked for channels, and gives `accept` each that it opens.
///
/// # Errors
/// When the socket ends.
#[deprecated(note = "the server serves links by itself")]
pub async fn serve_channels(
    socket: &mut Socket,
    mut accept: impl FnMut(DuplexStream),
) -> std::io::Result<()> {
    let adopt = |mut session| {
        let (mut own, theirs) = tokio::io::duplex(64 * 1024);
        tokio::task::spawn_local(async move { tokio::io::copy_bidirectional(&mut session, &mut own).await });
        accept(theirs);
    };
    LinkDriver::default().run(socket, Default::default(), adopt).await
}

impl Forwarder {
    #[doc(hidden)]
    #[deprecated(note = "it is called `is_backlogged` now")]
    pub fn is_choked(&self) -> bool {
        self.is_backlogged()
    }

    #[doc(hidden)]
    #[deprecated(note = "only `poll` reports a lost link")]
    pub fn flush(&mut self, cx: &mut Context<'_>, _: &mut ClientSide<'_>) -> Option<bool> {
        self.write(cx);
        Some(false)
    }
}

/// The former task of a witness. Its subscribers now get their messages as those of other shards do.
pub mod witness {
    /// Returns at once.
    #[deprecated(note = "a witness begins to listen with its first subscriber")]
    #[allow(clippy::unused_async, reason = "callers await it")]
    pub async fn tap_primary(_context: std::sync::Arc<crate::ForwardingContext>) {}
}
