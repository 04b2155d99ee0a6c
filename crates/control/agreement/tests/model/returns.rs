//! Lines that go back to an earlier password, which the steps of `world` never do.

use crate::arrivals::{commit, with_password};
use redoubt_agreement::passwords::{self, digest};
use redoubt_agreement::{AgreedItem, Agreement, FileLine, Membership, NodeLines};
use std::collections::BTreeMap;

/// The first of three nodes that have begun with the same files.
struct FirstNode {
    agreed: Agreement,
    files: NodeLines,
}

fn line(password: &str) -> BTreeMap<AgreedItem, FileLine> {
    with_password(password).configuration.lines
}

impl FirstNode {
    fn start(requirepass: &str, in_file: Option<&str>) -> FirstNode {
        let mut node = FirstNode { agreed: Agreement::default(), files: with_password(requirepass) };
        in_file.inspect(|password| node.files.password_file.get_or_insert_default().replace(line(password)));
        (0..3).for_each(|id| drop(commit(&mut node.agreed, (id, Membership::Founder), &node.files, None)));
        node.settle();
        node
    }

    fn settle(&mut self) {
        commit(&mut self.agreed, (0, Membership::Member), &self.files, None);
        self.files.mark_committed(&self.files.clone(), true);
    }

    fn edit(&mut self, password: &str) {
        self.files.password_file.as_mut().unwrap_or(&mut self.files.configuration).lines = line(password);
        self.settle();
    }

    fn config_set(&mut self, password: &str) {
        let rules = passwords::replaced(passwords::OPEN, &[digest(password)]);
        self.agreed
            .values
            .extend([(AgreedItem::default_user(), rules), (AgreedItem::requirepass(), password.into())]);
    }

    fn save(&mut self, password: &str) {
        self.files.note_saved(&self.agreed, &line(password), (|_| true, |_| false));
        self.settle();
    }

    #[track_caller]
    fn has_only(&self, password: &str) {
        assert_eq!(passwords::of(&self.agreed.values[&AgreedItem::default_user()]), [digest(password)]);
    }
}

#[test]
fn an_edit_may_go_back_to_what_the_node_has_saved_before() {
    let mut node = FirstNode::start("first", None);
    for password in ["second", "first"] {
        node.config_set(password);
        node.save(password);
    }
    node.edit("second");
    node.has_only("second");
}

#[test]
fn a_password_line_that_returns_only_closes_an_open_deployment() {
    for (by_command, after) in [("", "first"), ("second", "second")] {
        let mut node = FirstNode::start("first", None);
        node.edit("");
        node.config_set(by_command);
        node.edit("first");
        node.has_only(after);
    }
}

#[test]
fn new_nodes_may_all_go_back_to_an_earlier_line() {
    let mut node = FirstNode::start("first", None);
    node.edit("second");
    for id in 0..3 {
        node.has_only("second");
        commit(&mut node.agreed, (id, Membership::Newcomer), &with_password("first"), None);
    }
    node.has_only("first");
}

#[test]
fn the_password_file_holds_after_any_number_of_changes_and_graces() {
    let mut node = FirstNode::start("p0", Some("p0"));
    node.edit("p1");
    // The environment puts the password of a start there.
    node.files.configuration.lines = line("p1");
    (2..80).for_each(|number| node.edit(&format!("p{number}")));
    node.has_only("p79");
    node.agreed.graces.extend([1, 2].map(|end| (digest("p78"), end)));
    node.edit("p78");
    assert!(node.agreed.graces.is_empty());
}

#[test]
fn a_password_of_the_configuration_stays_apart_from_the_password_file_after_a_save() {
    let mut node = FirstNode::start("own", Some("of-nodes"));
    node.config_set("other");
    node.save("other");
    node.edit("next");
    node.has_only("other");
}
