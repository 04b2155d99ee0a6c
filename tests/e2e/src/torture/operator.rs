//! An operator who moves the applications' slots to and fro all the time, whatever else happens.

use crate::applications::{AppCallError, AppClient, TAGS};
use redis::cmd;

/// Moves a slot to any node. Nodes refuse it that are no primaries, or have the slot.
pub(super) fn move_slot(client: &mut AppClient) -> Result<(), AppCallError> {
    client.go_elsewhere();
    let tag = TAGS[client.rng.usize(0..TAGS.len())];
    let slot: u16 = client.call(cmd("CLUSTER").arg("KEYSLOT").arg(tag))?;
    client.call::<String>(cmd("CLUSTER").arg("MIGRATION").arg("IMPORT").arg(slot).arg(slot))?;
    // A primary moves slots one request after the other. On a busy machine quicker requests would queue up without end.
    client.work(1000);
    Ok(())
}
