//! API for programs that embed the server: commands without a socket, pub/sub messages, and role changes.
//!
//! Everything here can be waited for in two ways: by blocking the thread, or with `.await` in any async runtime.

mod client;
mod role;
mod subscription;
mod value;

pub use client::{CallError, LocalClient};
pub use role::{NodeRole, RoleChanges};
pub use subscription::{Message, Subscription};
pub use value::Value;

pub(crate) use role::{ready, role};
