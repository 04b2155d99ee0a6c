//! The rule of the container images: a server that other machines can reach has a password, unless the operator has said that it needs none.
//!
//! The rule is in this program and not in an entry point, because charts for Redis start `redis-server` directly.

use redoubt_acl::User;
use redoubt_config::Config;
use redoubt_tools::password::{ALLOW_EMPTY, allows_empty, is_in_image};
use std::net::IpAddr;

/// Returns the configuration without `protected-mode`, if the operator consents to an open server and no line says otherwise.
pub(crate) fn with_consent(mut config: Config) -> Config {
    if is_in_image() && allows_empty() && !config.is_named("protected-mode") {
        config.note("protected-mode", "no");
    }
    config
}

/// Checks that a server with this default user may run. In protected mode it would otherwise become ready, and refuse every other machine.
pub(crate) fn check_password(config: &Config, default: &User) -> Result<(), String> {
    let is_local = |address: &String| {
        let address = address.trim_start_matches('-');
        address == "localhost" || address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    let is_open =
        default.is_on() && default.needs_no_password() && !config.values().bind.iter().all(is_local);
    if is_open && is_in_image() && !allows_empty() {
        return Err(format!(
            "This server has no password. Set the variable REDOUBT_PASSWORD or REDOUBT_PASSWORD_FILE. \
             To serve everybody who reaches it, set {ALLOW_EMPTY}=yes"
        ));
    }
    Ok(())
}
