//! Deprecated ways to end a server.

use crate::handle::Handle;
use crate::shutdown::{Shutdown, shut_down_if_changed};

impl Handle {
    /// Ends the server as [`close`](Self::close) does, but also if its data cannot be saved. Only the log says so then.
    #[deprecated(note = "`close` reports whether the data were saved, and works through a shared handle")]
    pub fn shutdown(self) {
        // Dropping the handle ends a server that is still running.
        let _ = self
            .end_by(|shared| shut_down_if_changed(shared, Shutdown { save: None, force: true, now: false }));
    }

    /// Makes the server end without saving a snapshot or handing over; `wait` returns once it has.
    #[deprecated(note = "this can lose acknowledged writes: use `close`")]
    pub fn request_stop(&self) {
        self.stop_at_once();
    }
}
