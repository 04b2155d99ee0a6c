//! TLS: certificates and keys, read again when their files change.
//!
//! - `configs`, `files`: read them.
//! - `trust`: which certificates of others are believed.
//! - `ciphers`, `sessions`: how connections are encrypted, and resumed.
//! - `socket`: encrypted connections.
//! - `listener`: ports that take both plain and encrypted connections.
//! - `peer`: connections of threads to other servers, encrypted or not.
//! - `outgoing`: what programs reach a server with.
//! - `names`: whom the certificate of a client names.
//! - `no_configs`, `no_socket`: take the place of all that needs rustls, in a build without the feature `tls`.

mod listener;
mod outgoing;
mod peer;

#[cfg(feature = "tls")]
mod ciphers;
#[cfg(feature = "tls")]
mod configs;
#[cfg(feature = "tls")]
mod files;
#[cfg(feature = "tls")]
mod names;
#[cfg(not(feature = "tls"))]
mod no_configs;
#[cfg(not(feature = "tls"))]
mod no_socket;
#[cfg(feature = "tls")]
mod sessions;
#[cfg(feature = "tls")]
mod socket;
#[cfg(feature = "tls")]
mod trust;

pub(crate) use listener::AcceptedSocket;
pub use listener::{ListenerTls, MaybeTlsSocket};
pub use outgoing::Encryption;
pub use peer::PeerSocket;

#[cfg(feature = "tls")]
pub use {
    configs::{Tls, check},
    names::names,
    rustls::{ClientConfig, ServerConfig},
    socket::TlsSocket,
};
#[cfg(not(feature = "tls"))]
pub use {
    no_configs::{NoTls as Tls, check, names},
    no_socket::{ClientConfig, NoTlsSocket as TlsSocket, ServerConfig},
};
