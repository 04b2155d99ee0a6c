//! The messages between nodes, in types that can grow. The released [`Heartbeat`] and [`ControlMessage`] cannot.

use crate::fitness::Verdict;
use crate::ids::{Epoch, ShardPosition};
use crate::message::{ControlMessage, Heartbeat};
use crate::record::{NumberedFields, NumberedRecord, record};
use serde::{Deserialize, Serialize};

/// The facts that a node tells of itself with each heartbeat, beyond those of [`Heartbeat`]. An earlier program sends none of them,
/// so each default means "unknown".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeReport {
    /// The last epoch in which the sender has taken over as primary, and its position at that moment.
    pub epoch_start: Option<(Epoch, ShardPosition)>,
    /// The memory limit that holds on the sender, in bytes; 0 if it has none.
    pub memory_limit: Option<u64>,
    /// The number of databases up to the last one that has keys, if the sender is in sync.
    pub used_databases: Option<usize>,
    /// The sender's verdict on its own fitness.
    pub verdict: Option<Verdict>,
    /// The sender's own `cluster-auto-rebalance` and `cluster-allow-replica-migration`.
    pub(crate) allowed_moves: Option<(bool, bool)>,
}

// These numbers go on from those of `Heartbeat`, because both are sent as one list of fields.
record!(NodeReport { required: ; optional: 16 epoch_start, 17 memory_limit, 18 used_databases, 19 verdict, 20 allowed_moves });

/// A heartbeat with its report. An earlier program reads it as a heartbeat, and skips the report.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReportedHeartbeat {
    /// The part that all programs know.
    pub heartbeat: Box<Heartbeat>,
    /// The further facts.
    pub report: NodeReport,
}

impl ReportedHeartbeat {
    /// Joins the two parts.
    #[must_use]
    pub fn new(heartbeat: Box<Heartbeat>, report: NodeReport) -> ReportedHeartbeat {
        ReportedHeartbeat { heartbeat, report }
    }
}

impl Serialize for ReportedHeartbeat {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = self.heartbeat.to_fields()?;
        fields.extend(self.report.to_fields()?);
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ReportedHeartbeat {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<ReportedHeartbeat, D::Error> {
        let fields = NumberedFields::deserialize(deserializer)?;
        Ok(ReportedHeartbeat::new(
            Box::new(Heartbeat::from_fields(&fields)?),
            NodeReport::from_fields(&fields)?,
        ))
    }
}

/// A message between the control planes of two nodes. The position of a variant is its number, so new ones go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeMessage {
    /// To every member: the sender's liveness, position and report.
    Heartbeat(ReportedHeartbeat),
    /// One of the other messages that all programs know.
    Control(ControlMessage),
}

impl From<ControlMessage> for NodeMessage {
    fn from(message: ControlMessage) -> NodeMessage {
        match message {
            ControlMessage::Heartbeat(heartbeat) => {
                NodeMessage::Heartbeat(ReportedHeartbeat::new(heartbeat, NodeReport::default()))
            }
            other => NodeMessage::Control(other),
        }
    }
}
