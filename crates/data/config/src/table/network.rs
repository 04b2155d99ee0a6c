//! Settings: network.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Network", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("bind", ValueKind::Words, "* -::*")
        .of_node()
        .about("the addresses to listen on. If an address begins with `-`, the server starts even where that address does not exist"),
    Setting::new("port", int(0, 65535), "6379")
        .of_node()
        .about("the TCP port for clients without TLS. With 0, the server opens no such port if it has a `tls-port` or a `unixsocket`. If it has neither, it picks a free port, and listens only on loopback unless `bind` is set"),
    Setting::new("unixsocket", ValueKind::Text, "")
        .at_start()
        .about("the path of a Unix socket to listen on as well"),
    Setting::new("unixsocketperm", ValueKind::Octal, "0")
        .at_start()
        .about("the permissions of that socket; with 0, the umask decides"),
    Setting::new("protected-mode", ValueKind::Bool, "yes")
        .of_node()
        .about("while the default user has no password, only clients on this machine are served"),
    Setting::new("tcp-backlog", int(0, I32), "511")
        .at_start()
        .about("how many new connections the kernel queues"),
    Setting::new("tcp-keepalive", int(0, I32), "300")
        .about("seconds of silence after which TCP probes a client; 0: never"),
    Setting::new("timeout", int(0, I32), "0")
        .about("seconds after which an idle client is disconnected; 0: never"),
    Setting::new("bind-source-addr", ValueKind::Text, "")
        .of_node()
        .about("the local address of outgoing connections; empty: the system chooses"),
    Setting::new("socket-mark-id", int(0, 4_294_967_295), "0")
        .at_start()
        .no_effect("marks are a matter of the host's firewall; the server sets none"),
    Setting::new("max-new-connections-per-cycle", int(1, 1000), "10")
        .no_effect("a worker accepts between requests, not in cycles"),
    Setting::new("max-new-tls-connections-per-cycle", int(1, 1000), "1").no_effect(TLS),
];
