//! Sessions that clients resume with a shorter handshake (`tls-session-cache-size`, `tls-session-cache-timeout`).

use redoubt_clock::steady_ms;
use redoubt_locks::Mutex;
use rustls::server::StoresServerSessions;
use std::collections::{HashMap, VecDeque};

/// Cache of recent TLS sessions, for resumption.
#[derive(Debug)]
pub(super) struct TlsSessionCache {
    /// Largest number of sessions that are kept.
    most: usize,
    lives_ms: i64,
    kept: Mutex<CachedSessions>,
}

/// The state behind the lock of a `TlsSessionCache`: the sessions by id, and their order by age.
#[derive(Debug, Default)]
struct CachedSessions {
    /// Each session by its id, with the time since when it is known, by `steady_ms`.
    sessions: HashMap<Vec<u8>, (Vec<u8>, i64)>,
    /// The same times, oldest first, also of sessions that are gone.
    ages: VecDeque<(i64, Vec<u8>)>,
}

impl TlsSessionCache {
    pub(super) fn new(most: usize, seconds: u64) -> TlsSessionCache {
        let lives_ms = i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1000);
        TlsSessionCache { most, lives_ms, kept: Mutex::default() }
    }

    /// Forgets what is too old or too much at `now`.
    fn forget(&self, kept: &mut CachedSessions, now: i64) {
        while let Some((since, _)) = kept.ages.front()
            && (now - since >= self.lives_ms || kept.ages.len() > self.most)
        {
            let Some((since, id)) = kept.ages.pop_front() else { return };
            // The id may have been used again.
            if kept.sessions.get(&id).is_some_and(|(_, at)| *at == since) {
                kept.sessions.remove(&id);
            }
        }
    }

    fn put_at(&self, id: Vec<u8>, session: Vec<u8>, now: i64) -> bool {
        let mut kept = self.kept.lock();
        kept.sessions.insert(id.clone(), (session, now));
        kept.ages.push_back((now, id));
        self.forget(&mut kept, now);
        true
    }

    fn get_at(&self, id: &[u8], now: i64) -> Option<Vec<u8>> {
        let mut kept = self.kept.lock();
        self.forget(&mut kept, now);
        kept.sessions.get(id).map(|(session, _)| session.clone())
    }
}

impl StoresServerSessions for TlsSessionCache {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        self.put_at(id, session, steady_ms())
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.get_at(id, steady_ms())
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        let session = self.get(id);
        self.kept.lock().sessions.remove(id);
        session
    }

    fn can_cache(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_sessions_are_kept_for_some_time() {
        let sessions = TlsSessionCache::new(2, 10);
        for (id, now) in [(1, 0), (2, 1000), (3, 2000)] {
            sessions.put_at(vec![id], vec![id], now);
        }
        assert_eq!([1, 2, 3].map(|id| sessions.get_at(&[id], 9000).is_some()), [false, true, true]);
        assert_eq!([2, 3].map(|id| sessions.get_at(&[id], 11_500).is_some()), [false, true]);
        assert_eq!((sessions.take(&[9]), sessions.kept.lock().ages.len()), (None, 1));
    }
}
