//! The effect of a line on the values: of an edit on the agreed ones, and of all lines on those that the files give.

use crate::files::FileLine;
use crate::passwords::{self, OPEN, digest};
use crate::reconcile::{AgreementRule, Reconciler};
use crate::state::{ABSENT, AgreedItem, LineSource};
use crate::{MASTERAUTH, REQUIREPASS};
use std::collections::BTreeMap;

/// The setting whose edit never applies: it may be older than the end of a standby, and following again would replace the data.
const FOLLOW: &str = "ha-follow";
/// The setting that counts only once it is agreed.
const ACKS: &str = "ha-acks";

impl Reconciler<'_> {
    /// Applies an edit, and makes its line the latest. `former` has the ids of the line before it.
    pub(crate) fn edit(
        &mut self,
        source: LineSource,
        item: &AgreedItem,
        line: Option<&FileLine>,
        former: &[&str],
    ) {
        let before = self.next.values.clone();
        match line {
            Some(line) if source == LineSource::PasswordFile => self.edit_password_file(line, former),
            Some(line) if item.is_setting(REQUIREPASS) => self.edit_requirepass(line, former),
            Some(line) if item.is_user() => _ = self.next.values.insert(item.clone(), line.value.clone()),
            None if item.is_default_user() => self.kept.push(item.clone()),
            None if item.is_user() => _ = self.next.values.insert(item.clone(), String::new()),
            Some(line) if item.is_setting(MASTERAUTH) && self.is_copied_masterauth(line, former) => {}
            _ => self.edit_setting(item, line, former),
        }
        if self.next.values != before {
            self.edited.push(item.clone());
        }
        self.next.add_latest(item, (source, 0), line.map_or(ABSENT, |line| &line.id));
    }

    /// Changes a setting that is agreed. Any other is each node's own, and holds already.
    fn edit_setting(&mut self, item: &AgreedItem, line: Option<&FileLine>, former: &[&str]) {
        let agreed = self.next.values.get(item);
        let value = match (line, self.at.defaults.get(item.name())) {
            _ if item.is_setting(FOLLOW) => {
                let differs = line.map_or("", |line| &line.value) != agreed.map_or("", |agreed| agreed);
                return self.kept.extend(differs.then(|| item.clone()));
            }
            (Some(line), _) => Some(&line.value).filter(|_| agreed.is_some() || item.is_setting(ACKS)),
            // The value of a command stays when the line that it overrides is removed.
            (None, Some(default)) => {
                agreed.filter(|agreed| former.contains(&&*digest(agreed))).and(Some(default))
            }
            (None, None) => {
                let had_password = item.is_setting(REQUIREPASS) && !former.contains(&passwords::NONE);
                return self.kept.extend(
                    (had_password || agreed.is_some_and(|agreed| !agreed.is_empty())).then(|| item.clone()),
                );
            }
        };
        self.next.values.extend(value.map(|value| (item.clone(), value.clone())));
    }

    /// Returns the digests of the passwords that a new one replaces: the agreed `requirepass`, and that of the former line.
    fn replaced_passwords(&self, former: &[&str]) -> Vec<String> {
        let agreed = self.next.values.get(&AgreedItem::requirepass()).map(|password| digest(password));
        agreed
            .into_iter()
            .chain(
                former
                    .iter()
                    .map(|id| if *id == ABSENT { passwords::NONE.to_owned() } else { (*id).to_owned() }),
            )
            .collect()
    }

    /// Gives a new password to a setting, if that is agreed. A `masterauth` gets it only if it has one of the `replaced` ones.
    fn pass_on(&mut self, item: &AgreedItem, password: &str, replaced: &[String]) {
        let stays = item.is_setting(MASTERAUTH) && self.has_rule(AgreementRule::SeparateMasterauthStays);
        if let Some(value) =
            self.next.values.get_mut(item).filter(|value| !stays || replaced.contains(&digest(value)))
        {
            password.clone_into(value);
        }
    }

    fn edit_requirepass(&mut self, line: &FileLine, former: &[&str]) {
        let (replaced, rules) = (self.replaced_passwords(former), self.default_user());
        if self.follows_requirepass(&rules, &replaced) {
            self.next
                .values
                .insert(AgreedItem::default_user(), passwords::replaced(&rules, &[digest(&line.value)]));
        }
        self.pass_on(&AgreedItem::requirepass(), &line.value, &replaced);
        // As with CONFIG SET, or the former password would go on admitting nodes.
        if self
            .at
            .files
            .configuration
            .lines
            .get(&AgreedItem::masterauth())
            .is_none_or(|own| own.value == line.value)
        {
            self.pass_on(&AgreedItem::masterauth(), &line.value, &replaced);
        }
    }

    /// True unless the default user has a line, and only passwords that `requirepass` never had.
    fn follows_requirepass(&self, rules: &str, replaced: &[String]) -> bool {
        let item = AgreedItem::requirepass();
        let known = || self.next.known(&item, LineSource::Configuration);
        let is_former =
            |password: &String| replaced.contains(password) || known().any(|line| line.id == *password);
        self.at.files.line_of(&AgreedItem::default_user()).is_none()
            || passwords::of(rules).iter().any(is_former)
    }

    /// True if a line of `masterauth` only repeats the clients' password, and did so before, as the environment makes it.
    fn is_copied_masterauth(&self, line: &FileLine, former: &[&str]) -> bool {
        let (file, item) = (&self.at.files.configuration, AgreedItem::requirepass());
        let is_copy = file.lines.get(&item).is_some_and(|clients| clients.id == line.id)
            || self.was_in_password_file(&line.id);
        let was_copy = |id: &&str| file.former(&item).contains(id) || self.was_in_password_file(id);
        is_copy
            && former.iter().any(|id| *id != ABSENT && was_copy(id))
            && self.has_rule(AgreementRule::SeparateMasterauthStays)
    }

    /// Returns the id of the latest `requirepass` that somebody has written into a configuration, unless it is the password file's.
    pub(crate) fn own_password(&self) -> Option<&str> {
        let lines = self.next.lines.get(&AgreedItem::requirepass())?;
        let latest = lines.iter().rfind(|line| line.source == LineSource::Configuration)?;
        Some(&*latest.id).filter(|id| *id != ABSENT && !self.was_in_password_file(id))
    }

    pub(crate) fn was_in_password_file(&self, id: &str) -> bool {
        let (item, files) = (AgreedItem::requirepass(), self.at.files);
        let is_own = files.password().is_some_and(|line| line.id == id) || files.passwords_read.contains(id);
        is_own || self.next.version(&item, LineSource::PasswordFile, |known| known == id).is_some()
    }

    /// Returns the line of the password file if `requirepass` or `masterauth` follows it. Each does unless somebody has given it another
    /// password in the configuration.
    pub(crate) fn followed_password(&self, item: &AgreedItem) -> Option<&FileLine> {
        let id_of = |item| {
            self.at
                .files
                .configuration
                .lines
                .get(item)
                .map_or_else(|| passwords::NONE.to_owned(), |line| line.id.clone())
        };
        let (id, requirepass) = (id_of(item), AgreedItem::requirepass());
        // A saved password stands for what was there before it.
        let is_saved = id == id_of(&requirepass)
            && self.own_password().is_none()
            && self.next.version(&requirepass, LineSource::Saved, |known| known == id).is_some()
            && self.has_rule(AgreementRule::SavedPasswordFollows);
        self.at
            .files
            .password()
            .filter(|line| !line.value.is_empty() && (is_saved || self.was_in_password_file(&id)))
    }

    fn edit_password_file(&mut self, line: &FileLine, former: &[&str]) {
        // This node's file may have skipped the last password.
        let item = AgreedItem::requirepass();
        let last = self.next.known(&item, LineSource::PasswordFile).filter(|known| known.version > 0).max();
        let former = Vec::from_iter(last.map(|known| &*known.id).into_iter().chain(former.iter().copied()));
        let (replaced, rules) = (self.replaced_passwords(&former), self.default_user());
        if !line.value.is_empty() {
            self.pass_on(&AgreedItem::masterauth(), &line.value, &replaced);
        }
        if self.followed_password(&AgreedItem::requirepass()).is_none() {
            return;
        }
        self.pass_on(&AgreedItem::requirepass(), &line.value, &replaced);
        if !self.has_rule(AgreementRule::PasswordFileBeatsLine)
            && self.at.files.line_of(&AgreedItem::default_user()).is_some()
        {
            return;
        }
        // The files of several nodes do not change at the same moment. A password that a command has withdrawn gets no grace.
        let is_valid = |former: &String| {
            ![&*line.id, passwords::NONE].contains(&&**former) && passwords::admit(&rules, former)
        };
        let grace = replaced.into_iter().take(1).find(is_valid).zip(self.at.files.grace_until_ms);
        let valid =
            Vec::from_iter([line.id.clone()].into_iter().chain(grace.clone().map(|(former, _)| former)));
        self.next.graces.retain(|(former, _)| *former != line.id);
        self.next.graces.extend(grace);
        self.next.values.insert(AgreedItem::default_user(), passwords::replaced(&rules, &valid));
    }

    /// Returns the rules of a saved default user with the password file's latest password in place of the replaced ones, or `None` for
    /// other rules. A node saves a replaced password while its own file still has that.
    fn with_latest_password(&self, rules: &str) -> Option<String> {
        let (user, setting) = (AgreedItem::default_user(), AgreedItem::requirepass());
        let line = self.at.files.configuration.lines.get(&user).filter(|line| line.value == rules)?;
        self.next.version(&user, LineSource::Saved, |id| line.has_id(id))?;
        self.followed_password(&setting)?;
        let latest =
            self.next.known(&setting, LineSource::PasswordFile).max().filter(|line| line.version > 0)?;
        // A command may have given a former password back.
        let valid = passwords::of(self.next.values.get(&user)?);
        let is_replaced = |password: &String| {
            ![&*latest.id, passwords::NONE].contains(&&**password)
                && self.was_in_password_file(password)
                && (!valid.contains(password) || self.next.has_grace(password))
        };
        let (replaced, mut kept): (Vec<_>, Vec<_>) = passwords::of(rules).into_iter().partition(is_replaced);
        if !replaced.is_empty() && !kept.contains(&latest.id) {
            kept.push(latest.id.clone());
        }
        Some(passwords::replaced(rules, &kept))
    }

    /// Returns the users and passwords that the node's lines give, applied in the order of their versions. Among those of version 0
    /// the line of a user counts more than a password, as in Redis, and the configuration more than the users file.
    pub(crate) fn by_files(&self) -> BTreeMap<AgreedItem, String> {
        let mut lines = Vec::new();
        for (source, file) in self.at.files.sources() {
            let version =
                |item, line: &FileLine| self.next.version(item, source, |id| line.has_id(id)).unwrap_or(0);
            lines.extend(
                file.lines
                    .iter()
                    .map(|(item, line)| (version(item, line), item.is_user(), source, item, &*line.value)),
            );
            let deleter = if source == LineSource::Configuration { LineSource::Saved } else { source };
            let missing =
                self.next.lines.keys().filter(|item| {
                    item.is_user() && !item.is_default_user() && !file.lines.contains_key(item)
                });
            lines.extend(missing.filter_map(|item| {
                Some((self.next.version(item, deleter, |id| id == ABSENT)?, true, source, item, ""))
            }));
        }
        // The edits of a users file that is missing have still outdated the lines before them.
        let users = self.next.lines.keys().filter(|item| item.is_user() && !item.is_default_user());
        lines.extend(users.filter(|_| self.at.files.users_file.is_none()).filter_map(|item| {
            let version =
                self.next.version(item, LineSource::UsersFile, |_| true).filter(|version| *version > 0)?;
            Some((version, true, LineSource::UsersFile, item, ""))
        }));
        lines.sort_unstable();
        let (mut values, mut default) = (BTreeMap::<AgreedItem, String>::new(), OPEN.to_owned());
        for (.., source, item, value) in lines {
            if source == LineSource::PasswordFile {
                for item in [AgreedItem::requirepass(), AgreedItem::masterauth()]
                    .into_iter()
                    .filter(|item| self.followed_password(item).is_some())
                {
                    if item.is_setting(REQUIREPASS) {
                        default = passwords::replaced(&default, &[digest(value)]);
                    }
                    values.insert(item, value.into());
                }
            } else if item.is_default_user() {
                default = self.with_latest_password(value).unwrap_or_else(|| value.into());
            } else if item.is_user() || item.is_setting(MASTERAUTH) || item.is_setting(REQUIREPASS) {
                let former = values.insert(item.clone(), value.into()).unwrap_or_default();
                if item.is_setting(REQUIREPASS) && self.follows_requirepass(&default, &[digest(&former)]) {
                    default = passwords::replaced(&default, &[digest(value)]);
                }
            }
        }
        values.insert(AgreedItem::default_user(), default);
        values
    }
}
