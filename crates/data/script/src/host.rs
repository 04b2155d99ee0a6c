//! Interface from a running script to the server. The functions that scripts call live as long as the interpreter, but
//! a host only as long as one script.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::ptr::NonNull;

/// Server that a script runs in: it executes the script's commands and takes its log lines.
pub trait ScriptHost {
    /// Runs a command. Its reply, errors too, goes to `answer`, in RESP3 or RESP2.
    fn call(&mut self, words: &[&[u8]], resp3: bool, answer: &mut Vec<u8>);

    /// Writes to the server's log: 0 is debug, 3 is a warning.
    fn log(&mut self, level: u8, text: &[u8]);

    /// Notes an error in the script's reply, for statistics. `text` is `None` for an error that `call` has answered before.
    fn note_error(&mut self, _text: Option<&[u8]>) {}

    /// Returns the reason if the script has to end now. Called every few microseconds, and before each command.
    fn look(&mut self) -> Option<AbortReason> {
        None
    }

    /// True if the script is to be suspended now, until `Engine::resume`. Called before each `look`.
    fn suspends(&mut self) -> bool {
        false
    }

    /// True if the user may run this command; none if there is no such command.
    fn may_run(&mut self, _words: &[&[u8]]) -> Option<bool> {
        None
    }
}

/// The reason why the server aborts a running script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AbortReason {
    /// The script was killed on request.
    Killed,
}

/// A slot with a pointer to the `ScriptHost` of the running script, through which Lua callbacks reach it. Empty between
/// runs.
#[derive(Default)]
pub(crate) struct HostCell(Cell<Option<NonNull<dyn ScriptHost>>>);

impl HostCell {
    /// Lends the host to `borrow` while `work` runs.
    pub(crate) fn lend<R>(&self, host: &mut dyn ScriptHost, work: impl FnOnce() -> R) -> R {
        /// Guard that takes the host back when dropped, also after a panic.
        struct LendGuard<'s>(&'s HostCell);
        impl Drop for LendGuard<'_> {
            fn drop(&mut self) {
                self.0.0.set(None);
            }
        }
        let host = NonNull::from(host);
        // SAFETY: only the lifetime changes. `LendGuard` empties the slot before the borrow of `host` ends.
        self.0.set(Some(unsafe {
            std::mem::transmute::<NonNull<dyn ScriptHost + '_>, NonNull<dyn ScriptHost>>(host)
        }));
        let _loan = LendGuard(self);
        work()
    }

    /// Calls `work` with the host. `None` if no host is lent, or it is already borrowed.
    pub(crate) fn borrow<R>(&self, work: impl FnOnce(&mut dyn ScriptHost) -> R) -> Option<R> {
        let mut host = self.0.take()?;
        // SAFETY: `lend` is still running, so the host lives and is borrowed for it alone; taking it out of the slot keeps everybody
        // else from it meanwhile.
        let result = work(unsafe { host.as_mut() });
        self.0.set(Some(host));
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Counter(usize);

    impl ScriptHost for Counter {
        fn call(&mut self, _: &[&[u8]], _: bool, _: &mut Vec<u8>) {
            self.0 += 1;
        }

        fn log(&mut self, _: u8, _: &[u8]) {}
    }

    #[test]
    fn a_host_is_there_while_it_is_lent_and_for_one_at_a_time() {
        let (slot, mut counter) = (HostCell::default(), Counter(0));
        assert!(slot.borrow(|_| ()).is_none());
        let twice = slot.lend(&mut counter, || {
            slot.borrow(|host| {
                host.call(&[], false, &mut Vec::new());
                slot.borrow(|_| ()).is_none()
            })
        });
        assert_eq!(twice, Some(true));
        assert!(slot.borrow(|_| ()).is_none());
        assert_eq!(counter.0, 1);
    }
}
