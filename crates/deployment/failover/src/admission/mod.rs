//! Which nodes may connect. `key` and `password` decide, and `logins` tells the ports.

pub(crate) mod key;
pub(crate) mod logins;
pub(crate) mod password;
