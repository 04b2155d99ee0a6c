//! The sessions that this node serves for others, so that an inquiry can end one (docs/decisions/0053-exactly-once.md).

use crate::link::frames::LinkSession;
use redoubt_engine::client::{Client, Mail, flag};
use redoubt_locks::Mutex;
use redoubt_replication::ForwardedSessionId;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// The links of other nodes, for as long as they or any of their sessions last.
#[derive(Default)]
pub(crate) struct ServedLinks(Mutex<BTreeMap<u64, Weak<ServedLink>>>);

/// The sessions of one link by their numbers, which only grow.
#[derive(Default)]
struct ServedSessions {
    last: u32,
    /// `None` for a session that was ended before it had been opened.
    clients: BTreeMap<u32, Option<Arc<Client>>>,
}

/// A link that another node has opened to this one.
pub struct ServedLink {
    id: u64,
    sessions: Mutex<ServedSessions>,
    /// Counts the requests for the sessions' offsets.
    round: AtomicU64,
}

/// A session that may still run calls. Drop it only after the engine's session is closed.
pub struct ServedSession {
    link: Arc<ServedLink>,
    number: u32,
    /// The last round in which the session has named its offset.
    round: u64,
    /// True once a call of the session has blocked.
    has_blocked: bool,
    /// True if the output limit of clients applies.
    is_limited: AtomicBool,
}

impl ServedLinks {
    /// Adds a link, under an id that no other process has used.
    pub(crate) fn add(&self) -> Arc<ServedLink> {
        let id = RandomState::new().hash_one(());
        let link = Arc::new(ServedLink { id, sessions: Mutex::default(), round: 0.into() });
        let mut links = self.0.lock();
        links.retain(|_, link| link.strong_count() > 0);
        links.insert(id, Arc::downgrade(&link));
        link
    }

    /// Returns the session that the client with this id serves, if any.
    pub(crate) fn session_of(&self, client: u64) -> Option<ForwardedSessionId> {
        let links = Vec::from_iter(self.0.lock().values().filter_map(Weak::upgrade));
        links.iter().find_map(|link| {
            let sessions = link.sessions.lock();
            let (number, _) =
                sessions.clients.iter().find(|(_, own)| own.as_ref().is_some_and(|own| own.id == client))?;
            Some(ForwardedSessionId { link: link.id, number: *number })
        })
    }

    /// Ends a session, if it is one of this node. True once it can run no call any more.
    pub(crate) fn end(&self, session: ForwardedSessionId) -> bool {
        let Some(link) = self.0.lock().get(&session.link).and_then(Weak::upgrade) else { return true };
        let client = {
            let mut sessions = link.sessions.lock();
            if session.number > sessions.last {
                sessions.clients.insert(session.number, None);
            }
            sessions.clients.get(&session.number).cloned().flatten()
        };
        client
            .iter()
            .filter(|client| !client.mailbox.has_kill())
            .for_each(|client| client.interrupt(Mail::Kill));
        client.is_none()
    }
}

impl ServedLink {
    /// Notes a new session and its client. `None` if it must not be served, because its forwarder has given it up.
    pub fn admit(self: &Arc<Self>, session: &LinkSession, client: &Arc<Client>) -> Option<ServedSession> {
        let (mut sessions, number) = (self.sessions.lock(), session.number());
        sessions.last = number;
        if sessions.clients.remove(&number).is_some() {
            return None;
        }
        sessions.clients.insert(number, Some(Arc::clone(client)));
        Some(ServedSession {
            link: Arc::clone(self),
            number,
            round: self.round.load(Relaxed),
            has_blocked: false,
            is_limited: false.into(),
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn has_admitted(&self) -> bool {
        self.sessions.lock().last > 0
    }

    /// Has each session name its offset: one that waits now, and the others with their next reply.
    pub(crate) fn ask_for_offsets(&self) {
        self.round.fetch_add(1, Relaxed);
        let clients = Vec::from_iter(
            self.sessions
                .lock()
                .clients
                .values()
                .flatten()
                .filter(|it| it.has(flag::BLOCKED | flag::HELD))
                .cloned(),
        );
        clients.iter().for_each(|client| client.mailbox.wake());
    }
}

impl ServedSession {
    pub(crate) fn id(&self) -> ForwardedSessionId {
        ForwardedSessionId { link: self.link.id, number: self.number }
    }

    pub(crate) fn set_limited(&self, on: bool) {
        self.is_limited.store(on, Relaxed);
    }

    /// True if the output limit of clients applies, because the forwarding node has asked for that.
    pub fn is_limited(&self) -> bool {
        self.is_limited.load(Relaxed)
    }

    /// Notes that a call has blocked. The first one makes the offset due. It may be a repeat, and the offset tells the forwarding node
    /// that this call does not end its sessions, so that the earlier losses do not count against it.
    pub fn note_blocked(&mut self) {
        if !std::mem::replace(&mut self.has_blocked, true) {
            self.round = u64::MAX;
        }
    }

    /// True once after each request for the session's offset.
    #[inline]
    pub fn owes_offset(&mut self) -> bool {
        let round = self.link.round.load(Relaxed);
        std::mem::replace(&mut self.round, round) != round
    }
}

impl Drop for ServedSession {
    fn drop(&mut self) {
        self.link.sessions.lock().clients.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::frames::NodeLink;
    use std::rc::Rc;

    #[test]
    fn an_ended_session_is_killed_and_awaited_or_never_served() {
        let (links, far) = (ServedLinks::default(), Rc::new(NodeLink::default()));
        let (link, client) = (links.add(), Arc::new(Client::new(1, String::new(), String::new(), -1, 0)));
        let id = |number| ForwardedSessionId { link: link.id, number };
        let open = link.admit(&far.open(), &client).unwrap();
        assert!(links.end(id(2)) && !client.mailbox.has_kill());
        assert!(link.admit(&far.open(), &client).is_none());
        assert!(link.admit(&far.open(), &client).is_some());
        let first = id(1);
        drop(link);
        assert!(!links.end(first) && client.mailbox.has_kill(), "a session outlives its link");
        drop(open);
        assert!(links.end(first));
    }
}
