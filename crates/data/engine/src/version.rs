//! Versions as clients and logs see them.

use redoubt_config::Values;

/// The Redis version this server is compatible with: what INFO and HELLO say, because clients gate features on it.
pub const REDIS_VERSION: &str = "7.4.2";

/// Returns the Redis version reported to clients: `announce-version`, or else `REDIS_VERSION`.
pub fn announced(values: &Values) -> &str {
    values.announce_version.as_deref().unwrap_or(REDIS_VERSION)
}

/// The version of Redoubt itself.
pub const REDOUBT_VERSION: &str = env!("CARGO_PKG_VERSION");
