//! Nodes that come to a deployment with logins of their own: by an upgrade, by a rollout with empty folders, or by CLUSTER MEET.

use redoubt_agreement::passwords::{OPEN, admit, digest};
use redoubt_agreement::{
    AgreedItem, Agreement, AgreementRule, FileLine, FormerValues, NodeArrival, NodeLines, NodeSituation,
    Reconciliation, reconcile,
};
use std::collections::BTreeMap;

pub(crate) fn with_password(password: &str) -> NodeLines {
    let mut files = NodeLines::default();
    files
        .configuration
        .lines
        .extend((!password.is_empty()).then(|| (AgreedItem::requirepass(), FileLine::new(password))));
    files
}

/// Lets one of the nodes 0 to 2 decide, and commits that.
pub(crate) fn commit(
    agreed: &mut Agreement,
    (node, membership): (u64, NodeArrival),
    files: &NodeLines,
    without: Option<AgreementRule>,
) -> Reconciliation {
    let (members, defaults) = (&[0, 1, 2].into(), &BTreeMap::new());
    let decided = reconcile(NodeSituation {
        files,
        agreed,
        node,
        members,
        membership,
        keeps_records: true,
        defaults,
        now_ms: 0,
        without,
    });
    *agreed = decided.next.clone();
    decided
}

#[test]
fn upgraded_nodes_keep_their_logins_and_name_a_conflict() {
    const PASSWORDS: [&str; 3] = ["", "a", "b"];
    for choice in 0..27 {
        let own = [1, 3, 9].map(|digit| PASSWORDS[choice / digit % 3]);
        let mut agreed = Agreement::default();
        for (node, is_last_round) in
            [false, true].into_iter().flat_map(|is_last| (0..3).map(move |node| (node, is_last)))
        {
            // In the last round each node has lost its line.
            let mut files = with_password(if is_last_round { "" } else { own[node] });
            files.mark_committed(&with_password(own[node]), true);
            let decided = commit(&mut agreed, (node as u64, NodeArrival::Member), &files, None);
            let admits = |password| admit(&decided.holds[&AgreedItem::default_user()], &digest(password));
            assert!(
                PASSWORDS
                    .into_iter()
                    .all(|password| admits(password) == (own[node].is_empty() || password == own[node])),
                "{own:?}"
            );
            let has_rival = own.iter().any(|other| !other.is_empty() && *other != own[node]);
            assert!(
                !is_last_round || decided.differences.contains(&AgreedItem::default_user()) == has_rival,
                "{own:?}"
            );
        }
        assert_eq!(
            agreed.values.contains_key(&AgreedItem::default_user()),
            own == ["a"; 3] || own == ["b"; 3]
        );
    }
}

#[test]
fn a_line_of_new_nodes_applies_once_all_have_it() {
    let mut agreed = Agreement::default();
    (0..3).for_each(|node| {
        drop(commit(&mut agreed, (node, NodeArrival::Founder), &with_password("old"), None))
    });
    for node in 0..3 {
        let holds = commit(&mut agreed, (node, NodeArrival::Newcomer), &with_password("new"), None).holds;
        let admitted =
            ["old", "new"].map(|password| admit(&holds[&AgreedItem::default_user()], &digest(password)));
        assert_eq!(admitted, [node < 2, node == 2]);
    }
}

#[test]
fn only_a_node_with_slots_brings_its_users() {
    let app = AgreedItem::User("app".into());
    for (brings_slots, without, is_kept) in
        [(true, None, true), (false, None, false), (true, Some(AgreementRule::SlotsBringUsers), false)]
    {
        let former = Some(FormerValues { values: [(app.clone(), OPEN.to_owned())].into(), brings_slots });
        let decided = commit(
            &mut Agreement::default(),
            (0, NodeArrival::Member),
            &NodeLines { former, ..NodeLines::default() },
            without,
        );
        assert_eq!(decided.holds.contains_key(&app), is_kept);
    }
}
