//! Redoubt inside your program: a Redis-compatible server with failover built in, as a library.
//!
//! ```
//! use redoubt_server::{Config, Server, words};
//!
//! let config = Config::new().with("bind", "127.0.0.1")?.with("port", "0")?.with("save", "")?;
//! let server = Server::builder().config(config).start()?;
//!
//! // Run commands without a socket.
//! server.query::<()>(words!["SET", "visits", 41])?;
//! let visits: u64 = server.query(["INCR", "visits"])?;
//! assert_eq!(visits, 42);
//!
//! // Other programs connect as to any Redis.
//! let address = server.addresses()[0];
//! # assert_ne!(address.port(), 0);
//! server.close()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Further calls
//!
//! All of them work in plain threads and in async programs. [`Handle::query_async`], [`Handle::ready`] and the other async calls need no
//! particular runtime. The server writes its log through the crate `tracing`.
//!
//! | | |
//! |---|---|
//! | [`Handle::client`] | run commands, pipelines and transactions, by blocking or with `.await` |
//! | [`Handle::subscribe`] | listen to channels |
//! | [`Handle::configure`], [`Handle::setting`] | change and read settings while the server runs |
//! | [`Handle::wait_for_term`] | do work that only one program of a deployment may do |
//! | [`Handle::role_changes`], [`Handle::role`] | be told when this server becomes a primary or a replica |
//! | [`Handle::wait_until_ready`] | wait until commands on data are answered |
//! | [`Handle::close`] | save the data and end the server |
//!
//! # Failover
//!
//! Three programs that have the server inside are a deployment: each names all of them, and they elect a primary.
//!
//! ```no_run
//! use redoubt_server::{Config, Server};
//! use std::time::Duration;
//!
//! let config = Config::new()
//!     .with("dir", "/var/lib/my-program")?
//!     .with("ha-enabled", "yes")?
//!     .with("ha-peers", "10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379")?;
//! let server = Server::builder().config(config).start()?;
//! while let Some(term) = server.wait_for_term() {
//!     // No write of this client succeeds once another program leads.
//!     let mut client = term.client();
//!     while !term.ends_within(Duration::from_secs(1)) {
//!         if let Err(error) = client.query::<()>(["INCR", "ticks"]) {
//!             eprintln!("the job has failed: {error}");
//!         }
//!     }
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Settings are those of `redis.conf`, and [`Config::from_file`] reads such files.

mod arenas;
mod cron;
mod drain;
mod embed;
mod handle;
mod host;
mod http;
mod info;
mod load;
mod net;
mod ops;
mod role;
mod secrets;
mod server;
mod shutdown;
mod state;

pub use embed::{
    CallError, CommandWords, FromValue, LocalClient, Message, NodeRole, PrimaryTerm, QueryError, RoleChanges,
    Subscription, SubscriptionEvent, ToWords, Value,
};
pub use handle::{CloseError, Handle, StartError};
#[doc(inline)]
pub use redoubt_config::{Config, ConfigError};
pub use secrets::SecretFiles;
pub use server::{Builder, Server};

/// The parts that only Redoubt's own executable and tests use. They change with any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::drain::release_clients;
    pub use crate::load::LoadError;
    pub use crate::shutdown::{Shutdown, shut_down};
    pub use crate::state::Shared;
}
