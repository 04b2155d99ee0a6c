//! `ping`, `health` and `verify`: probes for containers that have no shell.

use crate::connection::{NodeOptions, RefusalKind, RemoteError};
use crate::error::ToolError;
use redoubt_client::remote::text;
use std::time::Duration;

/// Returns the reply to PING, if it shows that the server is alive.
pub(crate) fn ping(node: &NodeOptions) -> Result<String, ToolError> {
    let mut connection = node.connect()?;
    // The service port would ask the primary, but a node without one is alive. A user may lack the right to this call.
    connection.call(&crate::connection::ORDINARY_VIEW)?;
    match connection.run(&["PING"]) {
        Ok(reply) if text(&reply) == "PONG" => Ok(text(&reply)),
        Ok(reply) => Err(ToolError::Unhealthy(text(&reply))),
        Err(RemoteError::Refused { reply, .. }) => match RefusalKind::of(&reply) {
            // NOAUTH shows that the server is alive. A wrong password has already failed in `connect`.
            RefusalKind::Loading | RefusalKind::Impaired | RefusalKind::Login => Ok(reply),
            _ => Err(ToolError::Unhealthy(reply)),
        },
        Err(error) => Err(error.into()),
    }
}

/// Returns a line for each shard, if the copies of all are equal.
pub(crate) fn verify(node: &NodeOptions) -> Result<String, ToolError> {
    let mut connection = node.connect_within(Duration::from_secs(3600))?;
    if connection.info("ha")?.get("ha_enabled") == "0" {
        return Err(ToolError::Usage(format!(
            "{} is a single server: there are no copies to compare",
            connection.shown()
        )));
    }
    let answer = text(&connection.run(&["REPLCONF", "redoubt", "1", "verify"])?);
    if answer.split('\n').all(|line| line.contains(": ok: ")) {
        Ok(answer)
    } else {
        Err(ToolError::Unhealthy(answer))
    }
}

/// Checks that the server has all data and is ready for clients.
pub(crate) fn health(node: &NodeOptions) -> Result<(), ToolError> {
    let info = node.connect()?.info_of(&["persistence", "replication", "ha"])?;
    let is = |name: &str, value: &str| info.get(name) == value;
    let is_in_sync = info.members().iter().any(|node| is("ha_node_id", &node.id) && node.in_sync);
    let faults = [
        (is("loading", ""), "INFO does not describe a data server"),
        (is("loading", "1"), "loading the data"),
        (is("ha_majority", "0"), "a majority of the deployment's nodes cannot be reached"),
        (is("ha_enabled", "1") && !is("ha_ready", "1") && !is_in_sync, "not in sync with the primary"),
        (is("ha_ready", "0"), "not able to serve yet"),
        (!is("ha_enabled", "1") && is("master_link_status", "down"), "no connection to the primary"),
    ];
    faults
        .into_iter()
        .find(|(holds, _)| *holds)
        .map_or(Ok(()), |(_, fault)| Err(ToolError::Unhealthy(fault.into())))
}
