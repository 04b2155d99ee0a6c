//! The texts for operators: `events` for the log, `published` for past failovers, `outage` for a time without a primary, and `losses`
//! for writes that may be lost.

pub(crate) mod events;
pub mod losses;
pub(crate) mod outage;
pub(crate) mod published;
