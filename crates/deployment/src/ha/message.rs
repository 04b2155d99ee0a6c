//! What nodes say to each other beside Raft, as bytes.

use redoubt_consensus::codec::{self, CodecError, RecordKind};
use redoubt_ha::message::Message;

pub(super) fn encode(message: &Message) -> Result<Vec<u8>, CodecError> {
    codec::encode(RecordKind::Control, message)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Message, CodecError> {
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
            Message::Join(process, "a:1".into()),
            Message::Forget(NodeId(7)),
            Message::Forgotten(NodeId(7), 8),
            Message::Silent(vec![NodeId(7)]),
        ] {
            assert_eq!(decode(&encode(&message).unwrap()).unwrap(), message);
        }
        assert!(decode(b"\xa7 nonsense").is_err());
    }

    /// Nodes of different versions talk to each other: these bytes are those of format version 1.
    #[test]
    fn what_other_versions_say_is_understood() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(&encode(&Message::Forget(NodeId(7))).unwrap()), "a7010b000200000067a611c30507");
        assert_eq!(
            hex(&encode(&Message::Forgotten(NodeId(7), 8)).unwrap()),
            "a7010b00030000000a0146ef060708"
        );
    }
}
