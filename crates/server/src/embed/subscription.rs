//! Messages of channels, for the program that the server is part of.
//!
//! The server closes a subscriber that has missed messages. A task on a worker then subscribes again, whether or not the program is
//! reading, and queues the new connection behind the old one. The program reads them in turn, with a gap between each two.

use super::connection::LocalConnection;
use super::error::{CallError, QueryError};
use super::value::Value;
use crate::net::workers::WeakWorkers;
use redoubt_engine::client::flag;
use redoubt_os::wait::{block_on, within};
use redoubt_resp::Reply;
use std::time::Duration;
use tokio::sync::mpsc;

/// The connections that may wait for a program that does not read. After as many, its gap lasts until it reads again.
const CONNECTIONS_MAX: usize = 16;
/// The pause after the server has refused a subscription.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// A pub/sub message that an embedding program receives from its subscription: channel and payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The channel it was published on.
    pub channel: Vec<u8>,
    /// The published bytes.
    pub payload: Vec<u8>,
}

/// A message, or one end of a gap in the messages.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriptionEvent {
    /// The next message.
    Message(Message),
    /// Messages may be missing from here on, for example because the server needs a full sync. A cache stops trusting its entries now.
    GapBegins,
    /// All messages that are published from here on arrive again. Now the program can read the data that it may have missed.
    GapEnds,
}

/// A subscription to pub/sub channels, which lasts as long as the server.
///
/// A subscription has a gap when its node needs a full sync or a rewind, or is cut off from the primary. It also has one when the program
/// has not read all messages at the end of the server, or is further behind than
/// `client-output-buffer-limit pubsub` allows. [`events`](Self::events) reports each gap in its place. As an iterator of plain messages, the
/// subscription goes on behind a gap, which then shows only in [`gaps`](Self::gaps) and in the log.
pub struct Subscription {
    server: WeakWorkers,
    connection: Option<LocalConnection>,
    successors: mpsc::Receiver<LocalConnection>,
    is_in_gap: bool,
    gaps: u64,
}

/// The request of a subscription, and the number of its replies.
struct SubscribeRequest {
    server: WeakWorkers,
    bytes: Vec<u8>,
    replies: usize,
}

impl SubscribeRequest {
    async fn connect(&self) -> Result<LocalConnection, QueryError> {
        let mut connection = LocalConnection::open(&self.server, flag::EMBEDDING)?;
        connection.send(self.bytes.clone());
        for _ in 0..self.replies {
            if let Value::Error(text) = connection.receive().await.ok_or(QueryError::UnknownOutcome)? {
                return Err(QueryError::Refused(text));
            }
        }
        Ok(connection)
    }

    /// Subscribes as soon as messages can arrive; `None` if the server ends first.
    async fn connect_patiently(&self) -> Option<LocalConnection> {
        loop {
            let views = self.server.shared()?.ha.as_ref().map(|ha| ha.watch());
            if let Some(mut views) = views {
                views.wait_for(|view| view.has_primary()).await.ok()?;
            }
            match self.connect().await {
                Ok(connection) => return Some(connection),
                Err(QueryError::ServerEnded) => return None,
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Replaces each connection that the server closes.
    async fn keep_subscribed(&self, successors: &mpsc::Sender<LocalConnection>) -> Option<()> {
        loop {
            let room = successors.reserve().await.ok()?;
            let connection = self.connect_patiently().await?;
            let closed = connection.closed();
            room.send(connection);
            closed.await;
        }
    }
}

impl Subscription {
    /// Subscribes to `names` with `command`: SUBSCRIBE or PSUBSCRIBE.
    pub(crate) fn begin(
        server: &WeakWorkers,
        command: &str,
        names: Vec<Vec<u8>>,
    ) -> Result<Subscription, CallError> {
        let mut request =
            SubscribeRequest { server: server.clone(), bytes: Vec::new(), replies: names.len().max(1) };
        Reply::new(&mut request.bytes, false).bulk_array(&[vec![command.into()], names].concat());
        let connection = match block_on(request.connect()) {
            Ok(connection) => Some(connection),
            // The node is catching up, so the subscription begins with a gap.
            Err(QueryError::Refused(text)) if text.starts_with("LOADING") => None,
            Err(QueryError::UnknownOutcome) => None,
            Err(error) => return Err(error.into_call_error()),
        };
        let (closed, (sender, successors)) =
            (connection.as_ref().map(LocalConnection::closed), mpsc::channel(CONNECTIONS_MAX));
        server.running().ok_or(CallError::Closed)?.spawn(async move {
            let renewals = async {
                if let Some(closed) = closed {
                    closed.await;
                }
                request.keep_subscribed(&sender).await
            };
            tokio::select! {
                _ = renewals => {}
                () = sender.closed() => {}
            }
        });
        Ok(Subscription { server: server.clone(), connection, successors, is_in_gap: false, gaps: 0 })
    }

    /// Returns a blocking iterator over the messages and the gaps between them. It ends with the server.
    pub fn events(&mut self) -> impl Iterator<Item = SubscriptionEvent> {
        std::iter::from_fn(|| block_on(self.receive_event()))
    }

    /// The next message or end of a gap; nothing once the server has ended. Nothing is lost if the future is dropped.
    pub async fn receive_event(&mut self) -> Option<SubscriptionEvent> {
        let mut has_lost = false;
        while let Some(connection) = &mut self.connection {
            match connection.receive().await {
                // `message` channel payload, or `pmessage` pattern channel payload.
                Some(Value::Array(mut parts)) => {
                    if let (Some(Value::Text(payload)), Some(Value::Text(channel))) =
                        (parts.pop(), parts.pop())
                    {
                        return Some(SubscriptionEvent::Message(Message { channel, payload }));
                    }
                }
                Some(_) => {}
                None => (has_lost, self.connection) = (connection.has_lost_output(), None),
            }
        }
        if self.is_in_gap {
            (self.connection, self.is_in_gap) = (Some(self.successors.recv().await?), false);
            Some(SubscriptionEvent::GapEnds)
        } else if has_lost || self.server.running().is_some() || !self.successors.is_empty() {
            (self.is_in_gap, self.gaps) = (true, self.gaps + 1);
            Some(SubscriptionEvent::GapBegins)
        } else {
            None
        }
    }

    /// The next message or end of a gap, if it comes in time.
    pub fn next_event_within(&mut self, limit: Duration) -> Option<SubscriptionEvent> {
        within(Some(limit), self.receive_event()).flatten()
    }

    /// Returns the number of gaps before the last message or event that the program has read.
    pub fn gaps(&self) -> u64 {
        self.gaps
    }

    /// The next message, also behind a gap; nothing once the server has ended. Nothing is lost if the future is dropped.
    pub async fn receive(&mut self) -> Option<Message> {
        loop {
            match self.receive_event().await? {
                SubscriptionEvent::Message(message) => return Some(message),
                SubscriptionEvent::GapBegins => {
                    tracing::warn!("A subscription of this program has a gap in its messages")
                }
                SubscriptionEvent::GapEnds => {}
            }
        }
    }

    /// The next message, also behind a gap, if it comes in time.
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
