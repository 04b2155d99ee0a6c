//! The default user of nodes that have not agreed on one: at the founding, and during the upgrade of a deployment that never has.
//!
//! Each node stores the one that it has, so that it outlasts its lines. It is agreed when all members have stored the same. If they
//! differ, each keeps its own until a command or an edit decides.

use crate::files::LineId;
use crate::passwords::{self, OPEN, digest};
use crate::reconcile::{AgreementRule, NodeArrival, Reconciler};
use crate::state::AgreedItem;

impl Reconciler<'_> {
    /// Returns the rules of the default user on this node.
    pub(crate) fn default_user(&self) -> String {
        if let Some(agreed) =
            self.next.values.get(&AgreedItem::default_user()).filter(|rules| !rules.is_empty())
        {
            return agreed.clone();
        }
        let (stored, by_files) = (&self.next.own_defaults, self.default_by_files());
        let kept = match self.at.membership {
            NodeArrival::Newcomer => stored.get(&self.at.node).or(stored.values().next()),
            // The folder may come from a release that has read other passwords in the files, and recorded nothing.
            _ => stored
                .get(&self.at.node)
                .filter(|rules| by_files == OPEN || passwords::of(rules) == passwords::of(&by_files)),
        };
        kept.cloned().unwrap_or(by_files)
    }

    fn default_by_files(&self) -> String {
        let (item, file) = (AgreedItem::requirepass(), &self.at.files.configuration);
        let mut values = self.by_files();
        let rules = values.remove(&AgreedItem::default_user()).unwrap_or_default();
        let password = match (self.next.values.get(&item), file.former(&item)[0]) {
            // Earlier releases have agreed on `requirepass` alone.
            (Some(agreed), _) if Some(agreed) != values.get(&item) => digest(agreed),
            // The line is gone before the node could store its user.
            (None, LineId::Digest(id))
                if rules == OPEN
                    && !file.lines.contains_key(&item)
                    && self.has_rule(AgreementRule::DefaultIsAgreed) =>
            {
                id.into()
            }
            _ => return rules,
        };
        passwords::replaced(&rules, &[password])
    }

    /// Stores this node's default user, and agrees on it if all members have the same. One that lets everybody do everything has
    /// nothing to lose.
    pub(crate) fn agree_on_default(&mut self) {
        let (item, node, rules) = (AgreedItem::default_user(), self.at.node, self.default_user());
        let is_agreed = self.next.values.get(&item).is_some_and(|rules| !rules.is_empty());
        if is_agreed
            || rules == OPEN
            || !self.at.keeps_records
            || !self.has_rule(AgreementRule::DefaultIsAgreed)
        {
            self.next.own_defaults.extract_if(node..=node, |_, _| is_agreed).for_each(drop);
        } else if self
            .at
            .members
            .iter()
            .all(|other| *other == node || self.next.own_defaults.get(other) == Some(&rules))
        {
            self.next.own_defaults.remove(&node);
            self.next.values.insert(item, rules);
        } else {
            self.next.own_defaults.insert(node, rules);
        }
    }

    /// True if another member keeps a default user of its own that is not this one.
    pub(crate) fn has_rival_default(&self, rules: &str) -> bool {
        !self.next.values.contains_key(&AgreedItem::default_user())
            && self.next.own_defaults.values().any(|other| other != rules)
    }
}
