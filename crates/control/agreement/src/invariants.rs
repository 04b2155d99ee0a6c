//! The rules that each decision must keep.

use crate::passwords;
use crate::reconcile::{NodeArrival, NodeSituation, Reconciliation};
use crate::state::AgreedItem;

impl Reconciliation {
    pub(crate) fn assert_invariants(&self, at: &NodeSituation<'_>) {
        let (default, before, after) = (AgreedItem::default_user(), &at.agreed.values, &self.next.values);
        assert!(self.holds.get(&default).is_some_and(|rules| !rules.is_empty()), "a node has a default user");
        assert!(before.keys().all(|item| after.contains_key(item)), "an agreed item stays agreed");
        assert!(
            self.next.offers.difference(&at.agreed.offers).all(|(node, ..)| *node == at.node),
            "a node makes only its own offers"
        );
        if at.files.former.is_some() {
            return;
        }
        assert!(
            AgreedItem::passwords().iter().all(|item| before.contains_key(item) || !after.contains_key(item)),
            "only a command puts a password into the Raft log"
        );
        if !self.edited.is_empty() {
            return;
        }
        let is_founded = |item| at.membership == NodeArrival::Founder && !before.contains_key(item);
        assert!(
            after
                .iter()
                .all(|(item, value)| *item == default || is_founded(item) || before.get(item) == Some(value)),
            "without an edit, no user or setting changes"
        );
        if let Some(former) =
            before.get(&default).filter(|rules| !rules.is_empty()).map(|rules| passwords::of(rules))
        {
            let is_former = |password| former.contains(password);
            assert!(
                passwords::of(&after[&default]).iter().all(is_former),
                "without an edit, the default user gains no password"
            );
        }
    }
}
