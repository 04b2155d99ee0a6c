//! Makes the decision for a node from its deployment's topology, and commits what it proposes.
//!
//! Each fact is stored as the name of a deleted user. So all control formats hold it, and earlier releases pass it on without acting on it.

use super::format_limit::{self, FORMAT_LIMIT};
use super::lines::{DEFAULTS, rules_of};
use super::{FileContents, earlier, listed, records};
use crate::FailoverContext;
use crate::agreement::settings::FOLLOW;
use crate::users::commit;
use redoubt_agreement::{
    AgreedItem, Agreement, AgreementChange, FormerValues, NodeArrival, NodeLines, NodeSituation,
    Reconciliation, passwords,
};
use redoubt_config::SETTINGS;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::{MIN_REPLICAS, Topology};
use redoubt_ha::{ControlFormat, Fact};
use redoubt_locks::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};

/// The contents of this node's files, and how far its deployment knows them.
#[derive(Default)]
pub(crate) struct NodeFiles {
    pub(crate) contents: Arc<Mutex<FileContents>>,
    /// The id of this node, which the view does not have yet when the stored state is applied.
    pub(crate) node: AtomicU64,
    /// True if this node has been a member before its deployment had a primary.
    pub(crate) is_founder: AtomicBool,
    /// The Unix time in milliseconds from which there is something to apply or to commit.
    pub(crate) due_ms: AtomicI64,
    /// Locked by whoever commits.
    pub(crate) turn: Mutex<()>,
    /// The users and settings that are not as the files say.
    pub(crate) differences: Mutex<String>,
    /// The agreed settings that could not be applied, each with the reason.
    pub(crate) unapplied: Mutex<BTreeMap<String, String>>,
}

impl NodeFiles {
    pub(crate) fn set_due(&self) {
        self.due_ms.store(0, Relaxed);
    }

    pub(crate) fn lines(&self) -> NodeLines {
        self.contents.lock().lines.clone()
    }
}

/// Before format 3 a rollback to bfea3006 is possible. That build does not update the records of the configuration, so its CONFIG
/// REWRITE would pass for an edit.
pub(crate) fn keeps_records(topology: &Topology) -> bool {
    topology.format >= ControlFormat::V3
}

fn agreement(topology: &Topology) -> Agreement {
    let mut agreed =
        Agreement { graces: topology.password_graces.clone().into_iter().collect(), ..Agreement::default() };
    for (name, rules) in &topology.users {
        if name.contains(' ') {
            agreed.add_note(name);
        } else {
            agreed.values.insert(AgreedItem::User(name.clone()), rules.clone());
        }
    }
    agreed.values.extend(
        topology.settings.iter().map(|(name, value)| (AgreedItem::Setting(name.clone()), value.clone())),
    );
    if format_limit::has_lapsed(topology) {
        agreed.values.remove(&AgreedItem::Setting(FORMAT_LIMIT.into()));
    }
    agreed
}

/// Decides for this node with these lines.
pub(crate) fn decide(context: &FailoverContext, lines: &NodeLines, topology: &Topology) -> Reconciliation {
    let mut files = lines.clone();
    earlier::add_told(topology, &mut files);
    let membership = if topology.shards.is_empty() || context.files.is_founder.load(Relaxed) {
        NodeArrival::Founder
    } else if context.ha.had_record.load(Relaxed) {
        NodeArrival::Member
    } else {
        NodeArrival::Newcomer
    };
    redoubt_agreement::reconcile(NodeSituation {
        files: &files,
        agreed: &agreement(topology),
        node: context.files.node.load(Relaxed),
        members: &topology.members.keys().map(|node| node.0).collect(),
        membership,
        // A founder cannot tell that all are there before the deployment has a primary.
        keeps_records: keeps_records(topology) && !topology.shards.is_empty(),
        defaults: &DEFAULTS,
        now_ms: redoubt_clock::unix_ms(),
        without: None,
    })
}

fn entries(change: &AgreementChange, topology: &Topology) -> Vec<TopologyEntry> {
    let note = |note: &str, is_there: bool| TopologyEntry::User {
        name: note.into(),
        rules: is_there.then(String::new),
    };
    match change.clone() {
        AgreementChange::Set(AgreedItem::Setting(name), value) => {
            vec![TopologyEntry::Set { name, value: Some(value) }]
        }
        AgreementChange::Set(AgreedItem::User(name), rules) if topology.format >= ControlFormat::V3 => {
            vec![TopologyEntry::EditUser { former: topology.users.get(&name).cloned(), name, rules }]
        }
        AgreementChange::Set(AgreedItem::User(name), rules) => {
            vec![TopologyEntry::User { name, rules: Some(rules) }]
        }
        AgreementChange::Note(text) => vec![note(&text, true)],
        AgreementChange::Forget(text) => {
            // Nodes of df047ffd store a grace in a field of its own.
            let graces = topology
                .password_graces
                .keys()
                .filter(|digest| text.starts_with(&format!("grace {digest} ")));
            graces
                .map(|digest| TopologyEntry::Fact(Fact::PasswordGrace(digest.clone(), None)))
                .chain([note(&text, false)])
                .collect()
        }
    }
}

/// Returns the entry that tells nodes of df047ffd with an empty folder which users file the deployment has read.
fn told_lines(lines: &NodeLines, decided: &Reconciliation, topology: &Topology) -> Option<TopologyEntry> {
    let file = lines.users_file.as_ref().filter(|file| !file.is_read() || !decided.edited.is_empty())?;
    let told =
        BTreeSet::from_iter(file.lines.iter().map(|(item, line)| format!("{} {}", item.name(), line.id)));
    let is_news =
        topology.format > ControlFormat::V1 && decided.next.offers.is_empty() && told != topology.file_users;
    is_news.then_some(TopologyEntry::Fact(Fact::FileUsers(told)))
}

/// Commits what the files have to tell the deployment, and records that they were read. Returns false if there was nothing to do.
pub(crate) fn commit_all(context: &FailoverContext) -> Result<bool, String> {
    let (topology, lines) = (context.agreed.offered_topology(), context.files.lines());
    let decided = decide(context, &lines, &topology);
    if decided.proposals.is_empty() && lines.is_recorded(keeps_records(&topology)) {
        return Ok(false);
    }
    let all = decided.proposals.iter().flat_map(|change| entries(change, &topology));
    for entry in all.chain(told_lines(&lines, &decided, &topology)) {
        // Nodes with the same files propose the same at the same time.
        let is_there = |name, rules| context.ha.view().topology.users.get(name) == rules;
        match &entry {
            TopologyEntry::User { name, rules } if is_there(name, rules.as_ref()) => {}
            TopologyEntry::EditUser { name, rules, .. } if is_there(name, Some(rules)) => {}
            _ => _ = context.ha.agreed_blocking(entry.clone())?,
        }
    }
    // The next decision is to start from all of that.
    commit(
        &context.ha,
        Vec::from_iter((!decided.proposals.is_empty()).then_some(TopologyEntry::Fact(Fact::Nothing))),
    )?;
    log(&decided);
    let mut contents = context.files.contents.lock();
    contents.lines.mark_committed(&lines, keeps_records(&topology));
    records::store(&context.server.values().dir, &contents.lines);
    Ok(true)
}

fn log(decided: &Reconciliation) {
    if !decided.edited.is_empty() {
        tracing::info!("Edits of this node's files now hold on all nodes: {}", listed(&decided.edited));
    }
    for item in &decided.kept {
        match item {
            AgreedItem::Setting(name) => tracing::warn!(
                "{name} keeps the deployment's value although its line has changed: use CONFIG SET"
            ),
            AgreedItem::User(_) => {
                tracing::warn!("The default user keeps its rules although its line is gone: use ACL SETUSER")
            }
        }
    }
}

/// Stores the users and settings of a node that is about to leave its deployment, without those that describe that deployment.
pub(crate) fn keep_values(context: &FailoverContext, brings_slots: bool) -> std::io::Result<()> {
    let is_state = |name: &str| {
        [FOLLOW, MIN_REPLICAS, FORMAT_LIMIT].contains(&name)
            || name.starts_with("cluster-")
            || SETTINGS.iter().all(|row| row.name != name || row.passing)
    };
    let (topology, mut contents) = (context.agreed.offered_topology(), context.files.contents.lock());
    // Nothing more is committed on the ground of that state.
    context.agreed.offer(0, &topology, false);
    let mut values = decide(context, &contents.lines, &topology).next.values;
    values.retain(|item, _| item.is_user() || !is_state(item.name()));
    let default =
        Some(rules_of(context.server.acl.users().default_user())).filter(|rules| rules != passwords::OPEN);
    values.extend(default.map(|rules| (AgreedItem::default_user(), rules)));
    let former = FormerValues { values, brings_slots };
    records::store_former_values(&context.server.values().dir, &former)?;
    contents.lines.former = Some(former);
    context.files.is_founder.store(false, Relaxed);
    Ok(())
}
