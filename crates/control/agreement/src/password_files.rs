//! The password files of clients and of nodes. A password of the environment is such a file that changes only between two starts.
//!
//! Each file stands in for the line of its setting, unless the operator has written another password into the configuration. Without a
//! file of its own, `masterauth` follows that of the clients.

use crate::REQUIREPASS;
use crate::edits::SourceLine;
use crate::files::{FileLine, LineId};
use crate::history::LineVersion;
use crate::passwords::{self, digest};
use crate::reconcile::{AgreementRule, Reconciler};
use crate::state::{AgreedItem, LineSource};
use std::collections::BTreeSet;

impl<'s> Reconciler<'s> {
    /// Returns the line of the password file that `requirepass` or `masterauth` follows.
    pub(crate) fn followed_password(&self, item: &AgreedItem) -> Option<&'s FileLine> {
        let (files, clients) = (self.at.files, AgreedItem::requirepass());
        let own_file = files.password_file.as_ref().filter(|_| item.is_password())?.lines.get(item);
        let configured = |item| LineId::of(files.configuration.lines.get(item));
        let is_hidden = match own_file {
            Some(_) => self.is_own_password(item, configured(item)),
            // A saved `masterauth` follows the clients' file only if it was saved with their password.
            None if configured(item) == configured(&clients) => {
                self.is_own_password(&clients, configured(item))
            }
            None => self.is_other_password(configured(item)),
        };
        own_file.or(files.password()).filter(|line| !is_hidden && !line.value.is_empty())
    }

    /// Returns the line that gives this node its `requirepass` or `masterauth`, or another setting.
    pub(crate) fn password_line(&self, item: &AgreedItem) -> Option<&'s FileLine> {
        self.followed_password(item).or(self.at.files.configuration.lines.get(item))
    }

    /// True if a line of the configuration has the operator's own password. A saved line stands for what was there before the save.
    pub(crate) fn is_own_password(&self, item: &AgreedItem, id: LineId<'_>) -> bool {
        let history = self.next.history(item);
        let is_saved = history.clone().saved().has(id) && self.has_rule(AgreementRule::SavedPasswordFollows);
        let written = history.written_in(LineSource::Configuration).latest();
        self.is_other_password(id)
            && (!is_saved || written.is_some_and(|line| self.is_other_password(line.id)))
    }

    /// True for a password that none of this node's password files has had, here or on another node.
    pub(crate) fn is_other_password(&self, id: LineId<'_>) -> bool {
        let (files, LineId::Digest(digest)) = (self.at.files, id) else { return false };
        let has_had = |(item, line): (&AgreedItem, &FileLine)| {
            line.id == digest || self.next.history(item).written_in(LineSource::PasswordFile).has(id)
        };
        digest != passwords::NONE
            && !files.passwords_read.contains(digest)
            && !files.password_file.iter().flat_map(|file| &file.lines).any(has_had)
    }

    /// Applies a new password in a password file.
    pub(crate) fn edit_password_file(&mut self, read: &SourceLine<'_>, password: &str) {
        let (replaced, is_of_clients) = (self.replaced_passwords(read), read.item.is_setting(REQUIREPASS));
        if is_of_clients {
            self.pass_on_to_nodes(password, &replaced);
        }
        if self.followed_password(read.item).is_none() {
            return;
        }
        self.set_if_agreed(read.item, password);
        let has_line = self.at.files.line_of(&AgreedItem::default_user()).is_some();
        if is_of_clients && (!has_line || self.has_rule(AgreementRule::PasswordFileBeatsLine)) {
            self.begin_grace(&digest(password), replaced.into_iter().next());
        }
    }

    /// Gives the default user the `new` password, and lets the `former` one work until the files of all nodes and applications have
    /// changed. A password that a command has withdrawn gets no grace.
    fn begin_grace(&mut self, new: &str, former: Option<String>) {
        let rules = self.default_user();
        let former = former
            .filter(|former| former != new && former != passwords::NONE && passwords::admit(&rules, former));
        let grace = former.zip(self.at.files.grace_until_ms);
        let valid =
            Vec::from_iter([new.to_owned()].into_iter().chain(grace.clone().map(|(former, _)| former)));
        self.next.graces.retain(|(former, _)| former != new);
        self.next.graces.extend(grace);
        self.next.values.insert(AgreedItem::default_user(), passwords::replaced(&rules, &valid));
    }

    /// Withdraws the former passwords whose grace is over, except one that has become the only one or the present one again.
    pub(crate) fn end_graces(&mut self) {
        let over = self.next.graces.iter().filter(|(_, until_ms)| *until_ms <= self.at.now_ms);
        let over = BTreeSet::from_iter(over.map(|(former, _)| former.clone()));
        self.next.graces.retain(|(former, _)| !over.contains(former));
        let agreed = self.next.values.get(&AgreedItem::requirepass()).map(|password| digest(password));
        let present = agreed.or_else(|| self.last_edited_password(&AgreedItem::requirepass()));
        let Some(rules) = self.next.values.get_mut(&AgreedItem::default_user()) else { return };
        let mut left = passwords::of(rules);
        left.retain(|password| !over.contains(password) || present.as_ref() == Some(password));
        if !over.is_empty() && !left.is_empty() {
            *rules = passwords::replaced(rules, &left);
        }
    }

    /// Returns the digest of the password that the last edit of this setting's file has brought, on any node.
    pub(crate) fn last_edited_password(&self, item: &AgreedItem) -> Option<String> {
        let latest = self.next.history(item).written_in(LineSource::PasswordFile).latest()?;
        latest.id.digest().filter(|_| latest.version > LineVersion::Baseline).map(str::to_owned)
    }
}
