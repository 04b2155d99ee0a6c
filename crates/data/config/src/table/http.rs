//! Settings: the HTTP port. They are our own.

use super::*;

pub(super) const GROUP: Group = Group { title: "HTTP port: metrics, probes, status page", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("http-port", int(0, 65535), "0")
        .at_start()
        .about("metrics, probes and the status page: [monitoring](monitoring.md); 0: none"),
    Setting::new("http-bind", ValueKind::Words, "127.0.0.1 -::1")
        .at_start()
        .about("the addresses of `http-port`"),
];
