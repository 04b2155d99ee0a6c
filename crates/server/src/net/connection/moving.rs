//! Moves the connection of a replica to the worker that writes.

use super::reading::RequestBuffer;
use super::transport::ClientTransport;
use super::writing::ReplyBuffer;
use super::{ClientConnection, ClientInput, beginning};
use crate::host::ClientState;
use crate::net::worker_state::WorkerState;
use redoubt_engine::session::Session;
use redoubt_os::socket::Socket;
use std::rc::Rc;
use std::sync::Arc;

/// The state of a connection on its way to another worker.
pub(crate) struct MovingConnection {
    socket: Socket,
    session: Session,
    state: ClientState,
    requests: RequestBuffer,
    replies: ReplyBuffer,
}

impl MovingConnection {
    /// Continues the connection on this thread's worker.
    pub(crate) fn arrive(self, worker: Rc<WorkerState>) -> ClientConnection {
        let MovingConnection { mut socket, session, state, requests, replies } = self;
        socket.register_here();
        let mut connection =
            ClientConnection::of_session(ClientTransport::Socket(socket), session, state, worker);
        (connection.requests, connection.replies) = (requests, replies);
        // The stream may have grown meanwhile.
        connection.client.mailbox.wake();
        connection
    }
}

impl ClientConnection {
    /// Returns the index of another worker that should serve this connection.
    #[inline]
    pub(super) fn better_worker(&self) -> Option<usize> {
        let worker = self.state.shared.replication.worker_for(self.state.replica.feed.as_ref()?)?;
        let is_fixed = matches!(self.socket.own(), None | Some(Socket::Memory(_)));
        let may_move =
            self.forwarder.is_none() && !is_fixed && !self.closing && self.input == ClientInput::Open;
        (may_move && worker != self.worker.local.borrow().index).then_some(worker)
    }

    /// Takes the state out of this connection, which then closes nothing when it is dropped.
    pub(super) fn depart(&mut self) -> Option<Box<MovingConnection>> {
        let ClientTransport::Socket(socket) = &mut self.socket else { return None };
        let shared = Arc::clone(&self.state.shared);
        let unused = Session::new(shared.core(), Arc::clone(&self.client), beginning(&shared, &self.client));
        self.has_moved = true;
        Some(Box::new(MovingConnection {
            socket: std::mem::replace(socket, Socket::Memory(tokio::io::duplex(1).0)),
            session: std::mem::replace(&mut self.session, unused),
            state: std::mem::replace(&mut self.state, ClientState::new(shared)),
            requests: std::mem::replace(&mut self.requests, RequestBuffer::new()),
            replies: std::mem::take(&mut self.replies),
        }))
    }
}
