//! Settings: TLS.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "TLS", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("tls-port", int(0, 65535), "0")
        .of_node()
        .about("the TCP port for clients with TLS; 0: none"),
    Setting::new("tls-cert-file", ValueKind::Text, "")
        .of_node()
        .about("the server's certificate and its chain, in PEM"),
    Setting::new("tls-key-file", ValueKind::Text, "")
        .of_node()
        .about("the private key of that certificate, in PEM"),
    Setting::new("tls-key-file-pass", ValueKind::Text, "")
        .secret()
        .of_node()
        .about("the passphrase of that key"),
    Setting::new("tls-client-cert-file", ValueKind::Text, "")
        .of_node()
        .about("the certificate for outgoing connections; empty: the server's"),
    Setting::new("tls-client-key-file", ValueKind::Text, "")
        .of_node()
        .about("the private key of that certificate"),
    Setting::new("tls-client-key-file-pass", ValueKind::Text, "")
        .secret()
        .of_node()
        .about("the passphrase of that key"),
    Setting::new("tls-dh-params-file", ValueKind::Text, "").no_effect(TLS),
    Setting::new("tls-ca-cert-file", ValueKind::Text, "")
        .of_node()
        .about("the authorities whose certificates are trusted, in PEM"),
    Setting::new("tls-ca-cert-dir", ValueKind::Text, "").of_node().about("a folder with such files"),
    Setting::new("tls-auth-clients", ValueKind::Choice(&["no", "yes", "optional"]), "yes").about(
        "whether clients must show a certificate. With `optional` they need not, but a certificate that they do show must be valid",
    ),
    Setting::new("tls-protocols", ValueKind::Text, "")
        .about("the allowed versions, such as `TLSv1.2 TLSv1.3`"),
    Setting::new("tls-ciphers", ValueKind::Text, "").about("the allowed ciphers of TLS 1.2"),
    Setting::new("tls-ciphersuites", ValueKind::Text, "").about("the allowed ciphers of TLS 1.3"),
    Setting::new("tls-prefer-server-ciphers", ValueKind::Bool, "no")
        .about("the server's order of ciphers decides, not the client's"),
    Setting::new("tls-session-caching", ValueKind::Bool, "yes")
        .about("clients may resume a session without a full handshake"),
    Setting::new("tls-session-cache-size", int(0, I32), "20480").about("how many sessions are kept for that"),
    Setting::new("tls-session-cache-timeout", int(0, I32), "300")
        .about("how many seconds a session is kept"),
    Setting::new("tls-replication", ValueKind::Bool, "no")
        .about("a replica connects to its primary with TLS; with failover, all nodes talk with TLS"),
    Setting::new("tls-cluster", ValueKind::Bool, "no").about("all traffic between nodes uses TLS"),
];
