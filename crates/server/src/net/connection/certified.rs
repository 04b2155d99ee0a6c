//! Clients whose certificate says who they are.

use super::ClientConnection;
use redoubt_acl::DenialContext;
use redoubt_config::CertificateName;
use redoubt_engine::client::flag;
use redoubt_os::socket::Socket;
use redoubt_os::tls;

impl ClientConnection {
    /// Logs the client in as the user that its certificate names, if there is one who may log in (`tls-auth-clients-user`).
    #[cold]
    pub(super) fn log_in_certified(&mut self) {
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
