//! Encrypted connections: clients whose certificate says who they are, and keys that wear out.

use super::ClientConnection;
use super::transport::ClientTransport;
use redoubt_acl::DenialContext;
use redoubt_config::CertificateName;
use redoubt_engine::client::flag;
use redoubt_os::socket::Socket;
use redoubt_os::tls;

impl ClientConnection {
    /// Closes the connection between two calls if its key is nearly used up. At the limit itself a reply would be cut off, and a
    /// client that repeats that call would double its write.
    #[inline]
    pub(super) fn close_if_key_is_worn(&mut self) {
        if let ClientTransport::Socket(Socket::Tls(socket)) = &mut self.socket
            && socket.has_worn_out_key()
        {
            let (shared, id) = (&self.state.shared, self.client.id);
            shared.close_within(shared.values().ha.drain_timeout, "TLS 1.2 cannot renew a key", |client| {
                client.id == id
            });
        }
    }

    /// Logs the client in as the user that its certificate names, if there is one who may log in (`tls-auth-clients-user`).
    #[cold]
    pub(super) fn log_in_certified(&mut self) {
        // On a port that takes both kinds of connection, only the first bytes have shown it.
        self.client.set(flag::TLS, matches!(self.socket.own(), Some(Socket::Tls(_))));
        let shared = &self.state.shared;
        let values = shared.values();
        let kind = values.tls.auth_clients_user;
        // Beyond `maxclients` only nodes log in.
        if self.client.has(flag::SURPLUS) {
            return;
        }
        let Some(certificate) =
            self.socket.own().and_then(Socket::certificate).filter(|_| kind != CertificateName::None)
        else {
            return;
        };
        let (names, users) = (tls::names(certificate, kind), shared.acl.users());
        let mut known = names.iter().filter_map(|name| users.get(name));
        if let Some(user) = known.find(|user| user.is_on()) {
            self.session.set_authenticated(true);
            self.session.become_user(user);
        } else if let Some(name) = names.last() {
            shared.acl.refused(&self.client, ("tls-cert", DenialContext::Toplevel), b"", name);
        }
    }
}
