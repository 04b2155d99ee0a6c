//! The effect of an edit on the agreed values.

use crate::REQUIREPASS;
use crate::edits::SourceLine;
use crate::files::LineId;
use crate::history::LineAuthor;
use crate::passwords::{self, digest};
use crate::reconcile::{AgreementRule, Reconciler};
use crate::state::{AgreedItem, LineSource};

/// The setting whose edit never applies: it may be older than the end of a standby, and following again would replace the data.
const FOLLOW: &str = "ha-follow";
/// The setting that counts only once it is agreed.
const ACKS: &str = "ha-acks";

impl Reconciler<'_> {
    /// Applies an edit, and makes its line the latest.
    pub(crate) fn edit(&mut self, read: &SourceLine<'_>) {
        let (item, followed) = (read.item, self.followed_password(read.item));
        let affected = [item.clone(), AgreedItem::default_user(), AgreedItem::masterauth()];
        let before = affected.each_ref().map(|item| self.next.values.get(item).cloned());
        match read.line {
            Some(line) if read.source == LineSource::PasswordFile => {
                self.edit_password_file(read, &line.value)
            }
            // The password file takes over where the operator's own line has gone. Other lines only repeat that file.
            _ if followed.is_some() && !read.former.iter().all(|id| self.is_own_password(item, *id)) => {
                return;
            }
            _ if item.is_password() && (followed.is_some() || read.line.is_some()) => {
                followed.or(read.line).into_iter().for_each(|line| self.edit_password(read, &line.value));
            }
            None if item.is_default_user() || item.is_setting(REQUIREPASS) => {
                if read.former != [LineId::Digest(passwords::NONE)] {
                    self.kept.push(item.clone());
                }
                // A node may have started once without its file. The line's return must not undo a command that had replaced it.
                if !read.former.iter().any(|id| self.is_in_effect(item, *id)) {
                    return;
                }
            }
            line if item.is_user() => {
                self.next
                    .values
                    .insert(item.clone(), line.map(|line| line.value.clone()).unwrap_or_default());
            }
            _ => self.edit_setting(read),
        }
        if affected.each_ref().map(|item| self.next.values.get(item).cloned()) != before {
            self.edited.push(item.clone());
        }
        self.next.add_change(item, LineAuthor::Operator(read.source), LineId::of(read.line));
    }

    /// Changes a setting that is agreed. Any other is each node's own, and holds already.
    fn edit_setting(&mut self, read: &SourceLine<'_>) {
        let (item, agreed) = (read.item, self.next.values.get(read.item));
        let value = match (read.line, self.at.defaults.get(item.name())) {
            (Some(line), _) if !item.is_setting(FOLLOW) => {
                (agreed.is_some() || item.is_setting(ACKS)).then_some(&line.value)
            }
            // The value of a command stays when a line is removed, also the line in which a server has saved it.
            (None, Some(default)) if !item.is_setting(FOLLOW) => {
                let history = self.next.history(item);
                let (saved, latest) =
                    (history.clone().saved(), history.unsaved().latest().map(|line| line.id));
                let mut written = read.former.iter().copied().filter(|id| !saved.has(*id)).chain(latest);
                agreed
                    .is_some_and(|value| written.any(|id| id == LineId::Digest(&digest(value))))
                    .then_some(default)
            }
            (line, _) => {
                let differs = line.map_or("", |line| &line.value) != agreed.map_or("", |value| value);
                return self.kept.extend(differs.then(|| item.clone()));
            }
        };
        self.next.values.extend(value.map(|value| (item.clone(), value.clone())));
    }

    /// Applies a new `requirepass` or `masterauth` of the configuration.
    fn edit_password(&mut self, read: &SourceLine<'_>, password: &str) {
        if read.item.is_setting(REQUIREPASS) {
            let (replaced, rules) = (self.replaced_passwords(read), self.default_user());
            if self.follows_requirepass(&rules, &replaced) {
                self.next
                    .values
                    .insert(AgreedItem::default_user(), passwords::replaced(&rules, &[digest(password)]));
            }
            self.pass_on_to_nodes(password, &replaced);
        }
        self.set_if_agreed(read.item, password);
    }

    /// Changes a password only where CONFIG SET has put it into the Raft log. Its file may be kept off the disk on purpose.
    pub(crate) fn set_if_agreed(&mut self, item: &AgreedItem, password: &str) {
        self.next.values.entry(item.clone()).and_modify(|value| password.clone_into(value));
    }

    /// Returns the digests of the clients' passwords that an edit replaces, from the latest: that of CONFIG SET, that of the password
    /// file's last edit, which this node may have skipped, and that of the former line.
    pub(crate) fn replaced_passwords(&self, read: &SourceLine<'_>) -> Vec<String> {
        let agreed = self.next.values.get(read.item).map(|password| digest(password));
        let of_file = self.next.history(read.item).written_in(LineSource::PasswordFile).latest();
        let ids = of_file.map(|line| line.id).into_iter().chain(read.former.iter().copied());
        agreed.into_iter().chain(ids.map(|id| id.digest().unwrap_or(passwords::NONE).to_owned())).collect()
    }

    /// Gives `masterauth` the clients' new password if it had one of the `replaced` ones, as CONFIG SET does. That one would otherwise go
    /// on admitting nodes.
    pub(crate) fn pass_on_to_nodes(&mut self, password: &str, replaced: &[String]) {
        let item = AgreedItem::masterauth();
        let was_same = self.next.values.get(&item).is_some_and(|value| replaced.contains(&digest(value)));
        let is_same = self.password_line(&item).is_none_or(|line| line.value == password);
        if is_same && (was_same || !self.has_rule(AgreementRule::SeparateMasterauthStays)) {
            self.set_if_agreed(&item, password);
        }
    }

    /// True unless the default user has a line, and only passwords that `requirepass` never had.
    pub(crate) fn follows_requirepass(&self, rules: &str, replaced: &[String]) -> bool {
        let history = self.next.history(&AgreedItem::requirepass());
        let is_former =
            |password: &String| replaced.contains(password) || history.has(LineId::Digest(password));
        self.at.files.line_of(&AgreedItem::default_user()).is_none()
            || passwords::of(rules).iter().any(is_former)
    }
}
