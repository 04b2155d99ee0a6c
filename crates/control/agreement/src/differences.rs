//! Names the users and settings that do not hold as a node's files say.

use crate::files::LineId;
use crate::passwords::{admit, digest};
use crate::reconcile::Reconciler;
use crate::state::AgreedItem;
use crate::{MASTERAUTH, REQUIREPASS};
use std::collections::{BTreeMap, BTreeSet};

impl Reconciler<'_> {
    /// Returns the settings, and then the users, that differ from `holds`.
    pub(crate) fn differences(&self, holds: &BTreeMap<AgreedItem, String>) -> Vec<AgreedItem> {
        let (files, default) = (self.at.files, AgreedItem::default_user());
        let passwords = AgreedItem::passwords();
        let listed =
            BTreeSet::from_iter(files.sources().flat_map(|(_, file)| file.lines.keys()).chain(&passwords));
        let lists_users = files.has_acl_file || listed.iter().any(|item| item.is_user());
        let unlisted = holds.keys().filter(|item| lists_users && item.is_user() && !item.is_default_user());
        let differs = |item: &&AgreedItem| {
            if item.is_user() {
                return holds.get(item).map_or("", |rules| rules)
                    != files.line_of(item).map_or("", |line| &line.value);
            }
            let Some(line) = self.password_line(item) else { return false };
            // Nothing carries a password of nodes from the file of one to the others.
            let is_behind = item.is_setting(MASTERAUTH)
                && !self.next.values.contains_key(item)
                && files.password_file.iter().any(|file| file.lines.contains_key(item))
                && self.last_edited_password(item).is_some_and(|latest| latest != line.id);
            let is_refused = item.is_setting(REQUIREPASS)
                && files.line_of(&default).is_none()
                && !(admit(&holds[&default], &line.id) && self.is_in_effect(item, LineId::of(Some(line))));
            is_refused
                || is_behind
                || holds.get(item).is_some_and(|value| *value != line.value && digest(value) != line.id)
        };
        let mut all = BTreeSet::from_iter(listed.iter().copied().chain(unlisted).filter(differs).cloned());
        let offered = self.next.offers.iter().filter(|(node, ..)| *node == self.at.node);
        all.extend(offered.map(|(_, item, _)| item.clone()));
        all.extend(self.has_rival_default(&holds[&default]).then_some(default.clone()));
        all.into_iter().collect()
    }
}
