//! The messages of a transaction or a script, which are delivered together when it takes its place in the log.

use super::event_record::RecordedEvent;
use super::{Delivery, Hub};
use crate::log::ReplyWait;

/// The way in which a deferred message is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageKind {
    /// PUBLISH.
    Channel,
    /// SPUBLISH.
    Shard,
    /// A keyspace event in this database, from before a message. Its two texts are its name and its key.
    Event(usize),
}

/// A list of messages in the order in which they were published. It is boxed, because most sessions never have one.
#[derive(Debug, Default)]
pub(crate) struct DeferredMessages(Option<Box<MessageList>>);

/// The messages of a `DeferredMessages` that is not empty.
#[derive(Debug, Default)]
struct MessageList {
    /// Each has the lengths of its channel and of its text.
    messages: Vec<(MessageKind, usize, usize)>,
    texts: Vec<u8>,
}

impl DeferredMessages {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the memory that the messages take.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |list| list.texts.len() + size_of_val(&list.messages[..]))
    }

    pub(crate) fn push(&mut self, kind: MessageKind, channel: &[u8], text: &[u8]) {
        let list = self.0.get_or_insert_default();
        list.messages.push((kind, channel.len(), text.len()));
        list.texts.reserve(channel.len() + text.len());
        list.texts.extend_from_slice(channel);
        list.texts.extend_from_slice(text);
    }

    pub(crate) fn push_events<'e>(&mut self, events: impl Iterator<Item = RecordedEvent<'e>>) {
        events.for_each(|(db, name, key)| self.push(MessageKind::Event(db), name, key));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageKind, &[u8], &[u8])> {
        let (messages, mut rest) =
            self.0.as_ref().map(|list| (&list.messages[..], &list.texts[..])).unwrap_or_default();
        messages.iter().map(move |&(kind, channel_len, text_len)| {
            let (channel, behind) = rest.split_at(channel_len);
            let text;
            (text, rest) = behind.split_at(text_len);
            (kind, channel, text)
        })
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}

impl Hub {
    /// Delivers one message to the subscribers of this node, and returns their number. `hold`: what must be released before anybody may
    /// see it.
    pub(crate) fn deliver(
        &self,
        delivery: &mut Delivery,
        (kind, channel, text): (MessageKind, &[u8], &[u8]),
        hold: ReplyWait,
    ) -> usize {
        match kind {
            MessageKind::Channel => self.publish(delivery, channel, text, hold),
            MessageKind::Shard => self.publish_shard(delivery, channel, text, hold),
            MessageKind::Event(db) => {
                self.notify(delivery, [(db, channel, text)].into_iter(), hold);
                0
            }
        }
    }
}
