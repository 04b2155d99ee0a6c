//! A connection that is another node's link. Each session on it is served like a connection of that node's client.

use super::ClientConnection;
use super::transport::ClientTransport;
use crate::net::worker_state::{ConnectionGuard, WorkerState};
use crate::state::Shared;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::errors::NOT_PRIMARY;
use redoubt_engine::client::{Client, Mail, flag};
use redoubt_forwarding::{LinkSession, ServedLink, adopt_state, serve_link};
use redoubt_resp::Reply;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::task::Poll;

impl ClientConnection {
    /// Serves the sessions that another node opens on this connection, until it ends.
    pub(super) async fn serve_link(&mut self) {
        let (client, shared, worker) = (&self.client, &self.state.shared, &self.worker);
        let (ClientTransport::Socket(socket), Some(node)) = (&mut self.socket, &shared.node) else { return };
        let killed = poll_fn(|cx| {
            let is_killed = client.mailbox.poll(cx.waker())
                && client.mailbox.take().iter().any(|mail| matches!(mail, Mail::Kill));
            if is_killed { Poll::Ready(()) } else { Poll::Pending }
        });
        let mut counted = Weak::new();
        let accept = |session, link: &_| adopt((session, link), (client, &mut counted), shared, worker);
        tokio::select! {
            biased;
            () = killed => {}
            _ = serve_link(&node.forwarding, (socket, client.id), accept) => {}
        }
    }

    /// Takes over the state that has come with the requests just read. If that fails they are refused, and the other node
    /// tries again: a new user may be known here in a moment.
    #[inline]
    pub(super) fn follow_state(&mut self) {
        if let Some(state) = self.socket.session().and_then(LinkSession::take_state)
            && let Some((node, served)) =
                self.state.shared.node.as_ref().zip(self.state.forwarding.served.as_ref())
            && adopt_state(state, (&node.forwarding, served), &mut self.session, &mut self.replies.output)
                .is_none()
        {
            Reply::new(&mut self.replies.output.buffer, false).error(NOT_PRIMARY);
            self.closing = true;
        }
    }

    /// Drops the copies of the replies that the forwarding node has confirmed.
    #[inline]
    pub(super) fn follow_confirmations(&self) {
        if let Some(count @ 1..) = self.socket.session().map(LinkSession::take_confirmed) {
            self.session.confirm_replies(count);
        }
    }

    /// Tells the forwarding node, if that is due, the offset behind which its unanswered calls run. A reply must follow, since an idle
    /// session is not read.
    #[inline]
    pub(super) fn report_offset(&mut self) {
        if self.session.records_outcomes()
            && self.state.forwarding.served.as_mut().is_some_and(|served| served.owes_offset())
            && let Some(offset) = self.session.unanswered_since()
        {
            let mut push = Reply::new(&mut self.replies.output.buffer, true);
            push.push(1);
            push.int(offset as i64);
        }
    }

    /// Tells the forwarding node the ids for which a call waits that was just parked, so that it can move, and the offset if that is due.
    pub(super) fn report_parked(&mut self) {
        if let Some(words) = self.session.resolved_words()
            && self.socket.session().is_some()
        {
            let mut push = Reply::new(&mut self.replies.output.buffer, true);
            push.push(words.len());
            words.iter().for_each(|word| push.bulk(word));
        }
        if let Some(served) = self.state.forwarding.served.as_mut().filter(|_| self.client.has(flag::BLOCKED))
        {
            served.note_blocked();
            self.report_offset();
        }
    }
}

/// Serves a session of the connection `link` on the same worker. It never counts towards `maxclients`.
fn adopt(
    (session, served_link): (LinkSession, &Arc<ServedLink>),
    (link, socket): (&Client, &mut Weak<Arc<()>>),
    shared: &Arc<Shared>,
    worker: &Rc<WorkerState>,
) {
    let client =
        Arc::new(Client::new(shared.next_client_id(), link.addr.clone(), link.laddr.clone(), -1, unix_ms()));
    let Some(served) = served_link.admit(&session, &client) else { return };
    let counted =
        ConnectionGuard { core: Arc::clone(shared), id: client.id, load: Arc::new(1.into()), _on_end: None };
    shared.connected.fetch_add(1, Relaxed);
    shared.note_node(&client, true);
    shared.clients.insert(client.id, Arc::clone(&client));
    shared.peers.logins().inherit(client.id, link.id);
    let mut connection = Box::new(ClientConnection::over(
        ClientTransport::Session(session),
        Arc::clone(shared),
        client,
        Rc::clone(worker),
    ));
    let state = &mut connection.state.forwarding;
    (state.socket, state.served) = (socket.upgrade(), Some(served));
    state.begin_forwarded(&connection.client, &shared.forward);
    *socket = state.socket.as_ref().map(Arc::downgrade).unwrap_or_default();
    // WAIT is also about what the client wrote in an earlier session.
    connection.session.set_written(shared.log.end());
    // Boxed as a trait object, because a connection's task starts this one.
    let task: Pin<Box<dyn Future<Output = _>>> = Box::pin(connection.run());
    tokio::task::spawn_local(async move {
        let _counted = counted;
        task.await;
    });
}
