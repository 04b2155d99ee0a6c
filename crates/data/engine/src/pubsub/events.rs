//! Keyspace notifications. <https://redis.io/docs/latest/develop/use/keyspace-notifications/>

use super::event_record::RecordedEvent;
use super::{Delivery, Hub};
use crate::log::ReplyWait;
use redoubt_store::Class;
use std::sync::atomic::Ordering::Relaxed;

/// Classes that `A` stands for.
const ALL: &str = "g$lshzxetda";

/// Returns whether `notify-keyspace-events` enables `__keyspace@..__` and `__keyevent@..__` messages.
pub(super) fn targets(setting: &str) -> (bool, bool) {
    (setting.contains('K'), setting.contains('E'))
}

/// Returns the mask of event classes that a value of `notify-keyspace-events` enables, or 0 if it has neither K nor E.
pub(super) fn classes(setting: &str) -> u32 {
    if targets(setting) == (false, false) {
        return 0;
    }
    let wanted = |letter: char| setting.contains(letter) || (setting.contains('A') && ALL.contains(letter));
    Class::LETTERS
        .iter()
        .filter(|(letter, _)| wanted(*letter))
        .fold(0, |classes, (_, class)| classes | class.bit())
}

impl Hub {
    /// True if `notify-keyspace-events` sends events anywhere.
    #[inline]
    pub(crate) fn notifies(&self) -> bool {
        self.keyspace.load(Relaxed) || self.keyevent.load(Relaxed)
    }

    /// True if a subscriber or a tap could hear a message.
    #[inline]
    pub(crate) fn has_listeners(&self) -> bool {
        self.client_count() != 0 || self.is_tapped.load(Relaxed)
    }

    /// Delivers the events of one commit. `hold`: what must be released before anybody may see them.
    pub(crate) fn notify<'e>(
        &self,
        delivery: &mut Delivery,
        events: impl Iterator<Item = RecordedEvent<'e>>,
        hold: ReplyWait,
    ) {
        if !self.has_listeners() {
            return;
        }
        let (keyspace, keyevent) = (self.keyspace.load(Relaxed), self.keyevent.load(Relaxed));
        let mut channel = std::mem::take(&mut delivery.name);
        for (db, event, key) in events {
            let mut digits = itoa::Buffer::new();
            let db = digits.format(db).as_bytes();
            if keyspace {
                name(&mut channel, b"__keyspace@", db, key);
                self.publish_event(delivery, &channel, event, hold);
            }
            if keyevent {
                name(&mut channel, b"__keyevent@", db, event);
                self.publish_event(delivery, &channel, key, hold);
            }
        }
        delivery.name = channel;
    }

    fn publish_event(&self, delivery: &mut Delivery, channel: &[u8], message: &[u8], hold: ReplyWait) {
        self.tell_taps(delivery, [b"message", channel, message], true, hold);
        self.publish_here(delivery, channel, message, hold);
    }
}

fn name(channel: &mut Vec<u8>, prefix: &[u8], db: &[u8], rest: &[u8]) {
    channel.clear();
    for part in [prefix, db, b"__:", rest] {
        channel.extend_from_slice(part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_collected_for_nobody() {
        assert_eq!(classes(""), 0);
        assert_eq!(classes("A"), 0);
        assert_eq!(classes("K"), 0);
        assert_eq!(classes("Kx"), Class::Expired.bit());
        assert_eq!(classes("E$m"), Class::String.bit() | Class::KeyMiss.bit());
        assert_eq!(classes("AE") & Class::KeyMiss.bit(), 0);
        assert_eq!(classes("AE") & Class::New.bit(), 0);
        assert_eq!(classes("AKE").count_ones(), 11);
        assert_eq!(targets("AK"), (true, false));
    }
}
