//! Sockets: listening, and one task per connection.

pub(crate) mod accept;
mod ahead;
pub(crate) mod bind_watch;
mod connection;
mod drain_plan;
mod scheduling;
mod turn;
pub(crate) mod worker;
mod worker_state;
pub(crate) mod workers;
