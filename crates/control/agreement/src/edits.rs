//! Reads a node's lines one by one, and tells the edits from those that are unchanged, copies, or seen for the first time.

use crate::REQUIREPASS;
use crate::files::{FileLine, LineId};
use crate::history::{LineAuthor, LineVersion};
use crate::reconcile::{AgreementRule, NodeArrival, Reconciler};
use crate::state::{AgreedItem, LineSource};
use std::collections::BTreeSet;

/// The line that one source of this node has for one item, and the line that it had.
pub(crate) struct SourceLine<'s> {
    pub(crate) source: LineSource,
    pub(crate) item: &'s AgreedItem,
    pub(crate) line: Option<&'s FileLine>,
    /// The ids of the line that the node has last read. Empty if it sees this source for the first time.
    pub(crate) former: Vec<LineId<'s>>,
}

impl Reconciler<'_> {
    pub(crate) fn read_lines(&mut self) {
        // Offers are made anew in each decision, so they end with their reason.
        let own_offers = self.next.offers.extract_if(.., |(node, ..)| *node == self.at.node);
        let offered = BTreeSet::from_iter(own_offers.map(|(_, item, _)| item));
        for (source, file) in self.at.files.sources() {
            // A new node may lack a line that the others have.
            let known = self.at.agreed.lines.keys().filter(|item| item.is_user() || item.is_encryption());
            let lacking = known.filter(|item| file.read.is_none() || offered.contains(item));
            for item in file.items().into_iter().chain(lacking).collect::<BTreeSet<_>>() {
                let mut former = file.former(item);
                // A password file is never empty, so no record means that it was never read.
                if file.read.is_none() || (source == LineSource::PasswordFile && former == [LineId::Absent]) {
                    former.clear();
                }
                let read = SourceLine { source, item, line: file.lines.get(item), former };
                let is_new = self.at.membership != NodeArrival::Founder
                    && (read.former.is_empty() || offered.contains(item));
                if !read.former.is_empty() && !file.is_unchanged(item) {
                    self.read_changed(&read);
                } else if is_new && self.is_worth_offering(&read) {
                    self.offer(&read);
                } else if is_new && self.is_later_and_in_effect(&read) {
                    self.next.add_change(item, LineAuthor::Operator(source), LineId::of(read.line));
                } else {
                    self.note_baseline(&read, LineId::of(read.line));
                }
            }
        }
    }

    fn read_changed(&mut self, read: &SourceLine<'_>) {
        if self.is_left_to_users_file(read)
            || (self.is_copy(read) && self.has_rule(AgreementRule::KnownLineIsNoEdit))
        {
            return;
        }
        self.edit(read);
        // Another node may still have the former line, or come with it.
        read.former.iter().for_each(|id| self.note_baseline(read, *id));
    }

    /// True if the configuration only repeats the users file, which it may include: it has that file's line, or has lost one that is or
    /// was there.
    fn is_left_to_users_file(&self, read: &SourceLine<'_>) -> bool {
        let Some(file) =
            self.at.files.users_file.as_ref().filter(|_| read.source == LineSource::Configuration)
        else {
            return false;
        };
        let history = self.next.history(read.item).written_in(LineSource::UsersFile);
        match file.lines.get(read.item) {
            Some(line) => read.line.is_none_or(|own| own == line),
            None => read.line.is_none() && read.former.iter().all(|id| history.has(*id)),
        }
    }

    /// True if the deployment has had this line since the node read its former one.
    ///
    /// For example, a file changes from `a` to `b` and back to `a`. A node that last read `a` and now finds `b` has a copy, because
    /// `b` came after `a`. Once one node has gone back to `a`, that is the latest line, and a copy for the nodes that last read `b`.
    fn is_copy(&self, read: &SourceLine<'_>) -> bool {
        let history = self.next.history(read.item).copyable_to(read.source);
        let version = history.version_of(read.line);
        // That another node has saved the former line too does not tell when this one read it.
        let own = history.clone().without_saves_of_others(self.at.node);
        let read_at =
            |former: LineId<'_>| if own.has(former) { &own } else { &history }.version(|id| id == former);
        let is_removal_outdated = history.clone().unsaved().version(|_| true) > history.version_of(None);
        match (read.line, &read.former[..]) {
            // The line has come back since it was removed. A removal that may be late is safer to apply than to ignore.
            (None, _) if is_removal_outdated => false,
            // Only the removal of a working password is known, and that may have been another node's, long ago.
            (Some(_), [LineId::Absent]) if is_removal_outdated && read.item.is_setting(REQUIREPASS) => {
                version > LineVersion::Unknown
            }
            _ => read.former.iter().any(|former| read_at(*former) < version),
        }
    }

    /// True if a line says what holds already, and the deployment has only had other lines. For example, an operator has copied the
    /// effect of a command into the files of new nodes. As a baseline that line would count as the earliest, and a return to any other
    /// line as a late copy.
    fn is_later_and_in_effect(&self, read: &SourceLine<'_>) -> bool {
        let (item, history, Some(line)) = (read.item, self.next.history(read.item), read.line) else {
            return false;
        };
        let holds = if item.is_user() || item.is_setting(REQUIREPASS) {
            self.is_in_effect(item, LineId::of(read.line))
        } else {
            self.next.values.get(item).is_none_or(|agreed| *agreed == line.value)
        };
        holds && history.latest().is_some() && history.version_of(read.line) == LineVersion::Unknown
    }

    /// Makes a line known that new nodes could offer, unless it is known.
    fn note_baseline(&mut self, read: &SourceLine<'_>, id: LineId<'_>) {
        let history = match read.source {
            LineSource::Configuration => self.next.history(read.item),
            source => self.next.history(read.item).written_in(source),
        };
        let is_known =
            history.has(id) || (id.names(read.line) && history.version_of(read.line) > LineVersion::Unknown);
        let is_login = read.item.is_user() || read.item.is_password();
        if id != LineId::Absent && !is_known && (is_login || read.item.is_encryption()) {
            self.next.add_baseline(read.item, read.source, id);
        }
    }
}
