//! Encoding of the messages that nodes exchange outside Raft.

use redoubt_consensus::codec::{self, CodecError, RecordKind};
use redoubt_ha::message::ControlMessage;

pub(super) fn encode(message: &ControlMessage) -> Result<Vec<u8>, CodecError> {
    codec::encode(RecordKind::Control, message)
}

pub(super) fn decode(bytes: &[u8]) -> Result<ControlMessage, CodecError> {
    codec::decode(RecordKind::Control, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::{Incarnation, NodeId, Process};

    #[test]
    fn messages_travel() {
        let process = Process { node: NodeId(1), incarnation: Incarnation(2) };
        for message in [
            ControlMessage::Join(process, "a:1".into()),
            ControlMessage::Forget(NodeId(7)),
            ControlMessage::Forgotten(NodeId(7), 8),
            ControlMessage::Silent(vec![NodeId(7)]),
        ] {
            assert_eq!(decode(&encode(&message).unwrap()).unwrap(), message);
        }
        assert!(decode(b"\xa7 nonsense").is_err());
    }

    /// Nodes of different versions talk to each other: these bytes are those of format version 1.
    #[test]
    fn what_other_versions_say_is_understood() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(&encode(&ControlMessage::Forget(NodeId(7))).unwrap()), "a7010b000200000067a611c30507");
        assert_eq!(
            hex(&encode(&ControlMessage::Forgotten(NodeId(7), 8)).unwrap()),
            "a7010b00030000000a0146ef060708"
        );
    }
}
