//! The login of Sentinels that have another one than the server which they watch. An address has room for only one.

use super::{RefusalKind, RemoteServer, TIMEOUT};
use crate::encryption;
use redoubt_client::remote::Remote;
use redoubt_config::Source;
use std::sync::OnceLock;

/// An address with the login of its server, and the same with that of its Sentinels.
static SEPARATE: OnceLock<(Source, Source)> = OnceLock::new();

/// Returns an address with the login that its Sentinels take.
pub(crate) fn for_sentinels(address: &Source) -> Source {
    SEPARATE.get().filter(|(server, _)| server == address).map_or(address, |(_, sentinels)| sentinels).clone()
}

/// Finds out which of the address's own login and `other` the Sentinels take, and gives the address the one that their server takes.
pub(super) fn separate(address: &mut Source, other: &Source) {
    let remote = |address: &Source| Remote::new(address, &encryption::installed());
    let is_accepted = |login: &&Source| {
        login
            .hosts
            .iter()
            .any(|(host, port)| remote(login).and_then(|remote| remote.connect(host, *port, TIMEOUT)).is_ok())
    };
    let Some(sentinels) =
        [&*address, other].into_iter().filter(|login| login.password.is_some()).find(is_accepted).cloned()
    else {
        return;
    };
    let Ok(primary) = remote(&sentinels).and_then(|remote| remote.find(TIMEOUT)) else { return };
    let logs_in = |login: &&Source| match RemoteServer::new(login).at(primary.clone()).run(&["PING"]) {
        Ok(_) => true,
        Err(error) => matches!(error.refusal(), Some(RefusalKind::Forbidden | RefusalKind::Loading)),
    };
    let server = [&*address, other].into_iter().find(logs_in).cloned();
    if let Some(server) = server.filter(|server| *server != sentinels)
        && SEPARATE.set((server.clone(), sentinels)).is_ok()
    {
        *address = server;
    }
}
