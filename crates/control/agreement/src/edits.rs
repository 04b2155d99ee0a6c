//! Tells the edits in a node's files from the lines that are unchanged, known to the deployment, or a newcomer's.

use crate::REQUIREPASS;
use crate::files::{FileLine, FileLines, is_id_of};
use crate::passwords::{self, digest};
use crate::reconcile::{AgreementRule, NodeArrival, Reconciler};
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
            // A file that is new to a node with a record was added on a member, unless the node is new itself.
            let is_member = files.configuration.read.is_some() && self.at.membership != NodeArrival::Newcomer;
            let has_record = file.read.is_some() || is_member;
            for item in file.items() {
                match file.lines.get(item) {
                    // The node cannot have edited a line of a file that it has never read.
                    Some(line) if is_member && file.read.is_none() && self.is_known(source, item, line) => {}
                    _ if has_record && !file.is_unchanged(item) => self.read_changed(source, file, item),
                    Some(line) if is_login(item) => {
                        self.read_unchanged(source, item, line, !has_record || offered.contains(item))
                    }
                    _ => {}
                }
            }
            if source == LineSource::UsersFile && !has_record && self.at.membership != NodeArrival::Founder {
                self.remove_missing_users(file);
            }
        }
    }

    fn is_known(&self, source: LineSource, item: &AgreedItem, line: &FileLine) -> bool {
        self.next.version(item, source, |id| line.has_id(id)).is_some()
    }

    fn read_changed(&mut self, source: LineSource, file: &FileLines, item: &AgreedItem) {
        let (line, former) = (file.lines.get(item), file.former(item));
        let is_in_other_file =
            line.is_none() && self.at.files.line_of(item).is_some() && source == LineSource::Configuration;
        if is_in_other_file
            || (self.is_late_copy(source, item, line, &former)
                && self.has_rule(AgreementRule::KnownLineIsNoEdit))
        {
            // The line is no news, but that it has taken the place of the configuration's own password is.
            let is_replaced = self.own_password().is_some_and(|own| former.contains(&own));
            if let Some(line) = line.filter(|line| {
                item.is_setting(REQUIREPASS) && is_replaced && self.was_in_password_file(&line.id)
            }) {
                self.next.add_latest(item, (source, 0), &line.id);
            }
            return;
        }
        let is_unknown = |id: &&&str| {
            is_login(item)
                && **id != ABSENT
                && self.next.version(item, source, |known| known == **id).is_none()
        };
        let unknown = Vec::from_iter(former.iter().filter(is_unknown));
        self.edit(source, item, line, &former);
        // Another node may still have the former line, or come with it.
        unknown.into_iter().for_each(|id| self.next.add_first(item, source, id));
    }

    /// True if the deployment has had this line since the node read the one with these ids.
    fn is_late_copy(
        &self,
        source: LineSource,
        item: &AgreedItem,
        line: Option<&FileLine>,
        former: &[&str],
    ) -> bool {
        let is_of_password_file = |id: &str| {
            source == LineSource::Configuration
                && item.is_setting(REQUIREPASS)
                && self.was_in_password_file(id)
        };
        if line.is_some_and(|line| is_of_password_file(&line.id))
            && former.iter().all(|id| is_of_password_file(id))
        {
            // Both stand for that file's present password. df047ffd records that one, whichever the configuration has.
            return true;
        }
        let Some(version) = self.next.version(item, source, |id| is_id_of(line, id)) else { return false };
        let known = || self.next.known(item, source);
        // That another node has saved the former line too does not tell when this one read it.
        let read_at = |id: &&str| {
            let ranked = known()
                .filter(|known| known.id == *id)
                .map(|known| ([0, self.at.node].contains(&known.saver), known.version));
            ranked.max().map_or(0, |(_, version)| version)
        };
        if line.is_none() && known().any(|known| known.version > version && known.source != LineSource::Saved)
        {
            // A removal that may be late is safer to apply than to ignore, and the next edit of that file undoes it.
            return false;
        }
        // The removal of these lines changes nothing, so their return only closes a deployment that is open.
        let is_back = former == [ABSENT] && (item.is_default_user() || item.is_setting(REQUIREPASS));
        if is_back && version <= read_at(&ABSENT) {
            return !passwords::admit(&self.default_user(), passwords::NONE);
        }
        former.iter().any(|id| read_at(id) < version)
    }

    /// Makes a line known, or offers it if the node has come with it (`is_brought`) and it would change a login.
    fn read_unchanged(&mut self, source: LineSource, item: &AgreedItem, line: &FileLine, is_brought: bool) {
        let is_known = self.is_known(source, item, line);
        let of_source = || {
            self.next
                .known(item, source)
                .filter(|known| known.source == source)
                .map(|known| (known.version, line.has_id(&known.id)))
        };
        let is_former =
            of_source().any(|(_, is_same)| is_same) && of_source().max().is_some_and(|(_, is_same)| !is_same);
        let is_offered = is_brought
            && self.at.membership != NodeArrival::Founder
            && (!is_known || (is_former && self.latest_in_effect(item).is_some()))
            && self.is_news(item, line);
        if !is_offered {
            if !is_known {
                self.next.add_first(item, source, &line.id);
            }
            return;
        }
        let offer = |node: u64| (node, item.clone(), line.id.clone());
        let has_offered = |node: &u64| *node == self.at.node || self.next.offers.contains(&offer(*node));
        if self.at.members.iter().all(has_offered) || !self.has_rule(AgreementRule::NewcomerOnlyOffers) {
            self.edit(source, item, Some(line), &[]);
        } else {
            self.next.offers.insert(offer(self.at.node));
        }
    }

    /// Returns the id of a login's latest line, unless a command has changed the login since.
    pub(crate) fn latest_in_effect(&self, item: &AgreedItem) -> Option<&str> {
        let id = &*self.next.lines.get(item)?.last()?.id;
        let holds = match self.next.values.get(item) {
            _ if !item.is_user() => passwords::of(&self.default_user()).iter().any(|password| password == id),
            Some(rules) if !rules.is_empty() => id.split('+').any(|part| part == digest(rules)),
            _ => id == ABSENT,
        };
        holds.then_some(id)
    }

    /// True if a line says something else than the deployment, and cannot be the one that a command has overridden.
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
