//! The events, one row each: the procedures of the manual, and the failures of `docs/failures.md`. An event acts on the machines
//! and notes which nodes it harms. It checks nothing.
//!
//! These rows of that page have no event:
//!
//! | Row | Reason |
//! |---|---|
//! | only a node with `replica-priority 0` has all data | The configuration has no such node. |
//! | the threads that serve clients hang | That takes DEBUG SLEEP, which the configuration forbids. |
//! | a command of the primary fails on a replica | That takes DEBUG RELOAD, to make the copies differ. |
//! | the certificate expires | The configuration has no TLS. |
//! | the disk has no space for the Raft log | Using up its reserve takes thousands of decisions. |

mod failures;
mod folders;
mod procedures;
mod sicknesses;

use super::checks::{FAILOVER_TIME, WINDOW};
use super::stage::{Stage, Upkeep};
use anyhow::Result;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The name of the event for which the nodes begin with the released program.
pub const UPGRADE: &str = "upgrade";

/// Returns all events.
pub fn all() -> impl Iterator<Item = &'static Event> {
    [procedures::EVENTS, failures::EVENTS, folders::EVENTS, sicknesses::EVENTS].into_iter().flatten()
}

/// One kind of event. Its functions get the node that it is about.
#[derive(Debug)]
pub struct Event {
    /// Its name in the output and in `REDOUBT_REHEARSAL_EVENTS`.
    pub name: &'static str,
    /// The roles that its node can have.
    pub roles: &'static [Role],
    /// Its effect on the deployment.
    pub effect: Effect,
    /// True if it moves or writes much data, so that the sample runs it on full machines.
    pub is_heavy: bool,
    /// The time from its cause until its end begins. The sample takes the shortest.
    pub lasts: RangeInclusive<Duration>,
    /// Causes it, and returns soon.
    pub cause: fn(&mut Stage, usize) -> Result<()>,
    /// Is called again and again while it lasts.
    pub keep_up: Upkeep,
    /// Removes the cause of a failure, or waits for the end of a procedure.
    pub end: fn(&mut Stage, usize) -> Result<()>,
}

/// The role of an event's node when the event is caused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The primary.
    Primary,
    /// A replica that does not lead the Raft group.
    Replica,
    /// The leader of the Raft group, which may be the primary too.
    Leader,
}

impl Role {
    /// All roles.
    pub const ANY: &[Role] = &[Role::Primary, Role::Replica, Role::Leader];

    /// Returns its name in the output and in `REDOUBT_REHEARSAL_EVENTS`.
    pub fn name(self) -> &'static str {
        ["primary", "replica", "leader"][self as usize]
    }
}

/// The effect of an event on the deployment. It decides which events can run during each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// All nodes stay healthy. Such an event can run during another, and another during it.
    Harmless,
    /// As `Harmless`, but the manual promises its result only while all nodes are healthy.
    NeedsHealthyNodes,
    /// Its node is not healthy until the deployment has healed. It can be joined by a harmless event.
    HarmsItsNode,
    /// As `HarmsItsNode`, but the node stays alive. A test of the verdict restarts a healthy node even if `status` promises nothing.
    SickensItsNode,
    /// The event has several steps or stops all writes, and notes by itself which nodes it harms.
    RunsAlone,
}

impl Effect {
    /// True if the scene is to note that the event's node is not healthy.
    pub fn harms_its_node(self) -> bool {
        matches!(self, Effect::HarmsItsNode | Effect::SickensItsNode)
    }
}

/// The shortest time for which a failure must last, so that the rate of clients is measured beside it.
const MEASURED: Duration = FAILOVER_TIME.saturating_add(WINDOW);

impl Event {
    /// The defaults of a row: an event that is harmless, and whose end begins at once.
    pub const PROCEDURE: Event = Event {
        name: "",
        roles: Role::ANY,
        effect: Effect::Harmless,
        is_heavy: false,
        lasts: Duration::ZERO..=Duration::ZERO,
        cause: |_, _| Ok(()),
        keep_up: |_, _| (),
        end: |_, _| Ok(()),
    };

    /// The defaults of a row whose node goes away and returns at once.
    const RETURN: Event = Event { effect: Effect::HarmsItsNode, ..Event::PROCEDURE };

    /// The defaults of a row whose failure lasts. Some outlast `ha-stall-timeout`, and the stream that is kept for a node.
    const FAILURE: Event = Event { lasts: MEASURED..=Duration::from_secs(15), ..Event::RETURN };
}
