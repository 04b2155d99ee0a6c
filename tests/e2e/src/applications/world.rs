//! State that the applications of a round share: addresses, the present login, the phase and the faults found.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

/// Locks what a client that panicked may have left locked.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Phase of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoundPhase {
    /// Users ask for work.
    Open,
    /// The applications finish the work that they have.
    Closing,
    /// All clients end.
    Over,
}

/// A user and a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppLogin {
    /// The user.
    pub user: String,
    /// The password.
    pub password: String,
}

/// State that the applications of a round share.
#[derive(Debug)]
pub struct AppContext {
    /// Addresses of the nodes.
    pub addresses: Vec<SocketAddr>,
    /// True if each node takes all commands, so that plain clients can be used.
    pub is_simple: bool,
    /// Calls that succeeded.
    pub calls: AtomicU64,
    /// Calls that failed.
    pub failures: AtomicU64,
    login: Mutex<AppLogin>,
    phase: AtomicU8,
    wrong: Mutex<Vec<String>>,
    /// The threads of clients, each with the last phase in which it works.
    clients: Mutex<Vec<(RoundPhase, JoinHandle<()>)>>,
    begun: Instant,
}

impl AppContext {
    /// One whose users begin to ask for work.
    pub fn new(addresses: Vec<SocketAddr>, is_simple: bool, login: AppLogin) -> Arc<AppContext> {
        Arc::new(AppContext {
            addresses,
            is_simple,
            calls: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            login: Mutex::new(login),
            phase: AtomicU8::new(RoundPhase::Open as u8),
            wrong: Mutex::default(),
            clients: Mutex::default(),
            begun: Instant::now(),
        })
    }

    /// True until the round has gone beyond this phase.
    pub fn is_in(&self, phase: RoundPhase) -> bool {
        self.phase.load(SeqCst) <= phase as u8
    }

    /// Goes on to a phase, and waits for the clients of earlier ones. Otherwise the last call of such a client could add work
    /// after an application has found that none is left.
    ///
    /// # Panics
    /// When one of them did.
    pub fn enter(&self, phase: RoundPhase) {
        self.phase.store(phase as u8, SeqCst);
        let ending: Vec<_> = lock(&self.clients).extract_if(.., |(last, _)| *last < phase).collect();
        for (_, client) in ending {
            client.join().expect("a client does not panic");
        }
    }

    /// Changes the login for new connections.
    pub fn set_login(&self, login: AppLogin) {
        *lock(&self.login) = login;
    }

    /// Returns the login for new connections.
    pub fn login(&self) -> AppLogin {
        lock(&self.login).clone()
    }

    /// Records a violation of an application's guarantees.
    pub fn violated(&self, what: impl Into<String>) {
        let what = format!("{:.3} s after the start: {}", self.begun.elapsed().as_secs_f64(), what.into());
        lock(&self.wrong).push(what);
    }

    /// Returns the faults found so far.
    pub fn wrong(&self) -> Vec<String> {
        lock(&self.wrong).clone()
    }

    /// Keeps a client's thread until the phase `last` is over.
    pub(super) fn keep(&self, last: RoundPhase, client: JoinHandle<()>) {
        lock(&self.clients).push((last, client));
    }

    /// Ends all clients.
    ///
    /// # Panics
    /// When one of them did.
    pub fn end(&self) {
        self.enter(RoundPhase::Over);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_begins_after_the_last_call_that_adds_work() {
        let login = AppLogin { user: String::new(), password: String::new() };
        let world = AppContext::new(Vec::new(), true, login);
        let own = Arc::clone(&world);
        let delayed_call = move || {
            while own.is_in(RoundPhase::Open) {
                std::thread::yield_now();
            }
            own.calls.fetch_add(1, SeqCst);
        };
        world.keep(RoundPhase::Open, std::thread::spawn(delayed_call));
        world.enter(RoundPhase::Closing);
        assert_eq!(world.calls.load(SeqCst), 1);
    }
}
