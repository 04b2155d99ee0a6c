//! Messages of channels, for the program that the server is part of.

use super::client::{CallError, LocalClient};
use super::value::Value;
use redoubt_os::wait::{block_on, within};
use std::time::Duration;

/// A pub/sub message that an embedding program receives from its subscription: channel and payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The channel it was published on.
    pub channel: Vec<u8>,
    /// The published bytes.
    pub payload: Vec<u8>,
}

/// An in-process client subscribed to pub/sub channels, as an iterator of messages that ends with the server.
pub struct Subscription(LocalClient);

impl Subscription {
    /// Subscribes to `names` with `command`: SUBSCRIBE or PSUBSCRIBE.
    pub(crate) fn begin(
        mut client: LocalClient,
        command: &str,
        names: Vec<Vec<u8>>,
    ) -> Result<Subscription, CallError> {
        let count = names.len();
        let words: Vec<Vec<u8>> = std::iter::once(command.as_bytes().to_vec()).chain(names).collect();
        block_on(async {
            client.queue(&words);
            for _ in 0..count.max(1) {
                if let Value::Error(text) = client.receive().await? {
                    return Err(CallError::Refused(text));
                }
            }
            Ok(Subscription(client))
        })
    }

    /// The next message; nothing once the server has ended. Nothing is lost if the future is dropped.
    pub async fn receive(&mut self) -> Option<Message> {
        loop {
            let Value::Array(mut parts) = self.0.receive().await.ok()? else { continue };
            // `message` channel payload, or `pmessage` pattern channel payload.
            if let (Some(Value::Text(payload)), Some(Value::Text(channel))) = (parts.pop(), parts.pop()) {
                return Some(Message { channel, payload });
            }
        }
    }

    /// The next message, if it comes in time.
    pub fn next_within(&mut self, limit: Duration) -> Option<Message> {
        within(Some(limit), self.receive()).flatten()
    }
}

impl Iterator for Subscription {
    type Item = Message;

    fn next(&mut self) -> Option<Message> {
        block_on(self.receive())
    }
}
