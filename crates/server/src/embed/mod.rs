//! API for programs that embed the server: commands without a socket, pub/sub messages, roles and terms.
//!
//! Everything here can be waited for in two ways: by blocking the thread, or with `.await` in any async runtime. Clients, subscriptions
//! and watchers last as long as their server, and keep nothing of it once it has ended.
//!
//! Clients and subscriptions talk to the server through a `LocalConnection`. The server closes that for the same reasons as a socket.
//! They then open another, and report what was lost with the first.

mod client;
mod client_state;
mod connection;
mod convert;
mod error;
mod role;
mod role_changes;
mod subscription;
mod term;
mod value;
mod words;

pub use client::LocalClient;
pub use convert::FromValue;
pub use error::{CallError, QueryError};
pub use role::NodeRole;
pub use role_changes::RoleChanges;
pub use subscription::{Message, Subscription, SubscriptionEvent};
pub use term::PrimaryTerm;
pub use value::Value;
pub use words::{CommandWords, ToWords};

pub(crate) use role::{ready, role};
pub(crate) use term::RoleWatch;
