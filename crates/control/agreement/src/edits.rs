//! Tells the edits in a node's files from the lines that are unchanged, known to the deployment, or a newcomer's.

use crate::REQUIREPASS;
use crate::files::{FileLine, FileLines, is_id_of};
use crate::passwords::{self, digest};
use crate::reconcile::{AgreementRule, Membership, Reconciler};
use crate::state::{ABSENT, AgreedItem, LineSource};
use std::collections::BTreeSet;

/// True for an item that lets a client log in.
fn is_login(item: &AgreedItem) -> bool {
    item.is_user() || item.is_setting(REQUIREPASS)
}

impl Reconciler<'_> {
    /// Applies the edits, and makes the node's lines known.
    pub(crate) fn read_lines(&mut self) {
        let (files, node) = (self.at.files, self.at.node);
        let offered = BTreeSet::from_iter(
            self.next.offers.extract_if(.., |(owner, ..)| *owner == node).map(|(_, item, _)| item),
        );
        for (source, file) in files.sources() {
            // A file that is new to a node with a record was added on a member.
            let has_record = file.read.is_some() || files.configuration.read.is_some();
            for item in file.items() {
                match file.lines.get(item) {
                    _ if has_record && !file.is_unchanged(item) => self.read_changed(source, file, item),
                    Some(line) if is_login(item) => {
                        self.read_unchanged(source, item, line, !has_record || offered.contains(item))
                    }
                    _ => {}
                }
            }
            if source == LineSource::UsersFile && !has_record && self.at.membership != Membership::Founder {
                self.remove_missing_users(file);
            }
        }
    }

    fn read_changed(&mut self, source: LineSource, file: &FileLines, item: &AgreedItem) {
        let (line, former) = (file.lines.get(item), file.former(item));
        // Another node may have saved the same line later, so the node counts as having read it when it first came.
        let version_of = |id: &&str| {
            let versions =
                self.next.known(item, source).filter(|known| known.id == *id).map(|known| known.version);
            if *id == ABSENT { versions.max() } else { versions.min() }
        };
        let (unknown, last_read) = (
            former.iter().filter(|id| version_of(id).is_none()),
            former.iter().map(version_of).min().flatten(),
        );
        let unknown = Vec::from_iter(unknown.filter(|id| is_login(item) && **id != ABSENT));
        let known = self.next.version(item, source, |id| is_id_of(line, id));
        let version = known.unwrap_or(0);
        // The removal of these lines changes nothing, so neither does their return.
        let is_back =
            former == [ABSENT] && known.is_some() && (item.is_default_user() || item.is_setting(REQUIREPASS));
        // A removal that may be late is safer to apply than to ignore, and the next edit of that file undoes it.
        let has_returned = self
            .next
            .known(item, source)
            .any(|known| known.version > version && known.source != LineSource::Saved);
        let is_known = is_back || version > last_read.unwrap_or(0) && !(line.is_none() && has_returned);
        let is_in_other_file =
            line.is_none() && self.at.files.line_of(item).is_some() && source == LineSource::Configuration;
        if is_in_other_file || (is_known && self.has_rule(AgreementRule::KnownLineIsNoEdit)) {
            return;
        }
        self.edit(source, item, line, &former);
        // Another node may still have the former line, or come with it.
        unknown.into_iter().for_each(|id| self.next.add_first(item, source, id));
    }

    /// Makes a line known, or offers it if the node has come with it (`is_brought`) and it would change a login.
    fn read_unchanged(&mut self, source: LineSource, item: &AgreedItem, line: &FileLine, is_brought: bool) {
        if self.next.version(item, source, |id| line.has_id(id)).is_some() {
            return;
        }
        if !is_brought || self.at.membership == Membership::Founder || !self.is_news(item, line) {
            return self.next.add_first(item, source, &line.id);
        }
        let offer = |node: u64| (node, item.clone(), line.id.clone());
        let has_offered = |node: &u64| *node == self.at.node || self.next.offers.contains(&offer(*node));
        if self.at.members.iter().all(has_offered) || !self.has_rule(AgreementRule::NewcomerOnlyOffers) {
            self.edit(source, item, Some(line), &[]);
        } else {
            self.next.offers.insert(offer(self.at.node));
        }
    }

    /// True if an unknown line says something else than the deployment, and cannot be the one that a command has overridden.
    fn is_news(&self, item: &AgreedItem, line: &FileLine) -> bool {
        let has_lines = self.next.lines.contains_key(item);
        match self.next.values.get(item) {
            _ if !item.is_user() => {
                has_lines && !passwords::of(&self.default_user()).contains(&digest(&line.value))
            }
            Some(rules) => has_lines && *rules != line.value,
            None => !item.is_default_user(),
        }
    }

    /// Deletes the users that a newcomer's users file no longer has. The nodes that have read its former version may all be gone.
    fn remove_missing_users(&mut self, file: &FileLines) {
        let is_listed = |item: &&AgreedItem| {
            let version =
                |is_absent| self.next.version(item, LineSource::UsersFile, |id| (id == ABSENT) == is_absent);
            !item.is_default_user() && !file.lines.contains_key(item) && version(false) > version(true)
        };
        for item in Vec::from_iter(self.next.lines.keys().filter(is_listed).cloned()) {
            self.edit(LineSource::UsersFile, &item, None, &[]);
        }
    }
}
