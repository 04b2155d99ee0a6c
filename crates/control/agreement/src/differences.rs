//! Names the users and settings that do not hold as a node's files say.

use crate::passwords::{admit, digest};
use crate::reconcile::Reconciler;
use crate::state::AgreedItem;
use crate::{MASTERAUTH, REQUIREPASS};
use std::collections::{BTreeMap, BTreeSet};

impl Reconciler<'_> {
    /// Returns the settings, and then the users, that differ from `holds`.
    pub(crate) fn differences(&self, holds: &BTreeMap<AgreedItem, String>) -> Vec<AgreedItem> {
        let (files, default) = (self.at.files, AgreedItem::default_user());
        let listed = BTreeSet::from_iter(files.sources().flat_map(|(_, file)| file.lines.keys()));
        let lists_users = files.has_acl_file || listed.iter().any(|item| item.is_user());
        let unlisted = holds.keys().filter(|item| lists_users && item.is_user() && !item.is_default_user());
        let differs = |item: &&AgreedItem| {
            if item.is_user() {
                return holds.get(item).map_or("", |rules| rules)
                    != files.line_of(item).map_or("", |line| &line.value);
            }
            let followed = (item.is_setting(REQUIREPASS) || item.is_setting(MASTERAUTH))
                .then(|| self.followed_password(item))
                .flatten();
            let Some(line) = followed.or(files.configuration.lines.get(item)) else { return false };
            let is_refused = item.is_setting(REQUIREPASS)
                && files.line_of(&default).is_none()
                && !admit(&holds[&default], &line.id);
            is_refused
                || holds.get(item).is_some_and(|value| *value != line.value && digest(value) != line.id)
        };
        let mut all = BTreeSet::from_iter(listed.iter().copied().chain(unlisted).filter(differs).cloned());
        all.extend(self.has_rival_default(&holds[&default]).then_some(default.clone()));
        all.into_iter().collect()
    }
}
