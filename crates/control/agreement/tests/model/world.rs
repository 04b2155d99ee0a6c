//! Three nodes with their files, the steps of a history, and the logins that must work after each. Each node runs the decision that
//! ships. `tests/tests/revocations/sampled.rs` takes the same steps on real processes.

use redoubt_agreement::passwords::{self, digest};
use redoubt_agreement::{
    AgreedItem, Agreement, AgreementRule, FileLine, FileLines, NodeArrival, NodeLines, NodeSituation,
    Reconciliation, reconcile,
};
use std::collections::{BTreeMap, BTreeSet};

/// The password of the default user and of `app` at the beginning.
pub(crate) const FIRST: &str = "p0";
/// The password of nodes, unless that is in the password file.
pub(crate) const OF_NODES: &str = "nodes";

/// The places where the nodes find their logins. Each has an `aclfile`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum FileSetup {
    /// `requirepass` in the configuration, and `app` in the `aclfile`.
    Own,
    /// The same, with one `aclfile` for all.
    Shared,
    /// The password file and the users file.
    Followed,
}

pub(crate) const SETUPS: [FileSetup; 3] = [FileSetup::Own, FileSetup::Shared, FileSetup::Followed];

redoubt_effort::event_kinds! {
    /// One step of a history. Each brings a new password where it needs one. A node restarts to read a file that it does not follow.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    pub(crate) enum HistoryStep {
        EditPassword(usize),
        /// The password file changes while the node is stopped.
        EditPasswordStopped(usize),
        DropPasswordLine(usize),
        EditApp(usize),
        RemoveApp(usize),
        /// The node gets the edits that the others have got before.
        CatchUp(usize),
        ConfigSetRequirepass,
        ConfigSetMasterauth,
        AddDefaultPassword,
        SetApp,
        DeleteApp,
        /// CONFIG REWRITE and ACL SAVE.
        Save(usize),
        Restart(usize),
        /// A node with an empty folder and the same files takes the place of this one.
        Replace(usize),
        /// The same, with an `aclfile` that lets everybody in as `default` and as `guest`.
        ReplaceByOpen(usize),
        GracePasses,
    }
}

/// The files of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ModelDisk {
    settings: BTreeMap<AgreedItem, String>,
    acl_file: BTreeMap<AgreedItem, String>,
    /// The last edits that the operator has made there: the clients' password, and that of `app`.
    pub(crate) edited: (String, Option<String>),
    has_saved: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ModelNode {
    id: u64,
    membership: NodeArrival,
    pub(crate) disk: ModelDisk,
    lines: NodeLines,
    holds: BTreeMap<AgreedItem, String>,
}

/// A deployment, and what its operator expects of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ModelWorld {
    setup: FileSetup,
    without: Option<AgreementRule>,
    pub(crate) nodes: Vec<ModelNode>,
    agreed: Agreement,
    now_ms: i64,
    pub(crate) steps: usize,
    /// The last edits on any node.
    latest: (String, Option<String>),
    /// The logins that must work, as the words of AUTH.
    valid: BTreeSet<String>,
    /// The logins that may work: former passwords in their grace, and `app` where the rule cannot tell its removal from a saved one.
    tolerated: BTreeSet<String>,
    pub(crate) separate_masterauth: Option<String>,
    has_saved_without_app: bool,
}

/// Returns a state as a node reads it back from its deployment, which stores no deleted user.
pub(crate) fn as_stored(mut agreed: Agreement) -> Agreement {
    agreed.values.retain(|item, rules| !item.is_user() || !rules.is_empty());
    agreed.mark_deleted_users();
    agreed
}

fn app() -> AgreedItem {
    AgreedItem::User("app".into())
}

fn app_rules(password: &str) -> String {
    format!("on sanitize-payload #{} resetchannels -@all", digest(password))
}

fn lines_of<'v>(
    values: impl IntoIterator<Item = (&'v AgreedItem, &'v String)>,
) -> BTreeMap<AgreedItem, FileLine> {
    values.into_iter().map(|(item, value)| (item.clone(), FileLine::new(value))).collect()
}

impl ModelNode {
    /// Returns the value of `requirepass` or `masterauth`.
    fn setting(&self, item: &AgreedItem) -> &str {
        self.holds
            .get(item)
            .or(self.lines.configuration.lines.get(item).map(|line| &line.value))
            .map_or("", |value| value)
    }

    /// True if AUTH with these words succeeds.
    pub(crate) fn admits(&self, login: &str) -> bool {
        let (user, password) = login.split_once(' ').expect("a user and a password");
        self.holds
            .get(&AgreedItem::User(user.into()))
            .is_some_and(|rules| passwords::admit(rules, &digest(password)))
    }

    fn read_followed_files(&mut self) {
        let (password, of_app) = &self.disk.edited;
        let of_app = of_app.iter().map(|password| (app(), FileLine::new(&app_rules(password))));
        self.lines
            .password_file
            .get_or_insert_default()
            .replace([(AgreedItem::requirepass(), FileLine::new(password))].into());
        self.lines.users_file.get_or_insert_default().replace(of_app.collect());
    }
}

impl ModelWorld {
    pub(crate) fn new(setup: FileSetup, without: Option<AgreementRule>) -> ModelWorld {
        let latest = (FIRST.to_owned(), Some(FIRST.to_owned()));
        let mut disk = ModelDisk { edited: latest.clone(), ..ModelDisk::default() };
        if setup != FileSetup::Followed {
            disk.settings =
                [(AgreedItem::requirepass(), FIRST.into()), (AgreedItem::masterauth(), OF_NODES.into())]
                    .into();
            disk.acl_file.insert(app(), app_rules(FIRST));
        }
        let node = |id| ModelNode {
            id,
            membership: NodeArrival::Founder,
            disk: disk.clone(),
            lines: NodeLines::default(),
            holds: BTreeMap::new(),
        };
        let mut world = ModelWorld {
            setup,
            without,
            nodes: (1..=3).map(node).collect(),
            agreed: Agreement::default(),
            now_ms: 0,
            steps: 0,
            latest,
            valid: ["default", "app"].map(|user| format!("{user} {FIRST}")).into(),
            tolerated: BTreeSet::new(),
            separate_masterauth: (setup != FileSetup::Followed).then(|| OF_NODES.into()),
            has_saved_without_app: false,
        };
        (0..3).for_each(|node| world.start(node, NodeArrival::Founder));
        world.settle();
        world
    }

    /// Returns the password that the next step brings.
    pub(crate) fn new_password(&self) -> String {
        format!("p{}", self.steps + 1)
    }

    /// Returns all logins that a step may have made, and some that none has.
    pub(crate) fn logins(&self) -> Vec<String> {
        let passwords =
            (0..=self.steps).flat_map(|step| ["default", "app"].map(|user| format!("{user} p{step}")));
        passwords.chain(["default wrong".into(), "guest wrong".into()]).collect()
    }

    /// True if no node admits a login that was withdrawn, or never given.
    pub(crate) fn is_closed(&self) -> bool {
        let others = self
            .logins()
            .into_iter()
            .filter(|login| !self.valid.contains(login) && !self.tolerated.contains(login));
        others.into_iter().all(|login| self.nodes.iter().all(|node| !node.admits(&login)))
    }

    /// True if the last command or edit holds on all nodes.
    pub(crate) fn admits_the_valid(&self) -> bool {
        self.nodes.iter().all(|node| self.valid.iter().all(|login| node.admits(login)))
    }

    pub(crate) fn keeps_masterauth(&self) -> bool {
        self.separate_masterauth
            .iter()
            .all(|password| self.nodes.iter().all(|node| node.setting(&AgreedItem::masterauth()) == password))
    }

    /// Returns the steps that can come next. The nodes are alike, so two of them are enough to act.
    pub(crate) fn next_steps(&self) -> Vec<HistoryStep> {
        use HistoryStep::*;
        let is_followed = self.setup == FileSetup::Followed;
        let mut steps = vec![ConfigSetRequirepass, AddDefaultPassword, SetApp, DeleteApp];
        steps.extend([ConfigSetMasterauth].into_iter().filter(|_| is_followed));
        steps.extend([GracePasses].into_iter().filter(|_| !self.agreed.graces.is_empty()));
        for (at, node) in self.nodes.iter().enumerate().take(if self.steps == 0 { 1 } else { 2 }) {
            let is_current = node.disk.edited == self.latest;
            let has_app = if is_followed {
                node.disk.edited.1.is_some()
            } else {
                node.disk.acl_file.contains_key(&app()) && node.lines.configuration.lines.contains_key(&app())
            };
            // A new node needs the present password for nodes.
            let may_join = !is_followed
                || (is_current
                    && !node.disk.has_saved
                    && self.separate_masterauth.is_none()
                    && self.valid.contains(&format!("default {}", self.latest.0)));
            let choices = [
                (EditPassword(at), true),
                (EditPasswordStopped(at), is_followed),
                (
                    DropPasswordLine(at),
                    !is_followed && node.disk.settings.contains_key(&AgreedItem::requirepass()),
                ),
                (EditApp(at), true),
                (RemoveApp(at), has_app && self.latest.1.is_some()),
                (
                    CatchUp(at),
                    !is_current && (is_followed || !self.nodes.iter().any(|node| node.disk.has_saved)),
                ),
                (Save(at), true),
                (Restart(at), true),
                (Replace(at), may_join),
                (ReplaceByOpen(at), self.setup == FileSetup::Own),
            ];
            steps.extend(choices.into_iter().filter(|(_, is_possible)| *is_possible).map(|(step, _)| step));
        }
        steps
    }

    pub(crate) fn take(&mut self, step: HistoryStep) {
        use HistoryStep::*;
        let new = self.new_password();
        self.expect(step, &new);
        match step {
            EditPassword(at) | EditPasswordStopped(at) => {
                self.edit(at, (new, self.nodes[at].disk.edited.1.clone()), step)
            }
            EditApp(at) => self.edit(at, (self.nodes[at].disk.edited.0.clone(), Some(new)), step),
            RemoveApp(at) => self.edit(at, (self.nodes[at].disk.edited.0.clone(), None), step),
            CatchUp(at) => self.edit(at, self.latest.clone(), step),
            DropPasswordLine(at) => {
                self.nodes[at].disk.settings.remove(&AgreedItem::requirepass());
                self.start(at, NodeArrival::Member);
            }
            Save(at) => self.save(at),
            Restart(at) => self.start(at, NodeArrival::Member),
            Replace(at) | ReplaceByOpen(at) => {
                let node = &mut self.nodes[at];
                if step == ReplaceByOpen(at) {
                    let open = [AgreedItem::default_user(), AgreedItem::User("guest".into())];
                    node.disk.acl_file.extend(open.map(|user| (user, passwords::OPEN.to_owned())));
                }
                (node.id, node.lines) = (self.steps as u64 + 4, NodeLines::default());
                self.start(at, NodeArrival::Newcomer);
            }
            GracePasses => self.now_ms += 1,
            _ => self.run_command(step, &new),
        }
        self.steps += 1;
        self.settle();
    }

    /// Notes what the operator expects of a step. This knows nothing of the decision.
    fn expect(&mut self, step: HistoryStep, new: &str) {
        use HistoryStep::*;
        let user = match step {
            EditPassword(_) | EditPasswordStopped(_) | ConfigSetRequirepass | AddDefaultPassword => {
                "default "
            }
            EditApp(_) | RemoveApp(_) | SetApp | DeleteApp => "app ",
            ConfigSetMasterauth => return self.separate_masterauth = Some(new.into()),
            GracePasses => return self.tolerated.retain(|login| login.starts_with("app ")),
            _ => return,
        };
        if step != AddDefaultPassword {
            let former = Vec::from_iter(self.valid.extract_if(.., |login| login.starts_with(user)));
            self.tolerated.retain(|login| !login.starts_with(user));
            let is_tolerated = match step {
                EditPassword(_) => self.setup == FileSetup::Followed,
                RemoveApp(_) => self.setup != FileSetup::Followed && self.has_saved_without_app,
                _ => false,
            };
            self.tolerated.extend(former.into_iter().filter(|_| is_tolerated));
        }
        match step {
            RemoveApp(_) => return self.latest.1 = None,
            DeleteApp => return,
            EditApp(_) => self.latest.1 = Some(new.into()),
            EditPassword(_) | EditPasswordStopped(_) => self.latest.0 = new.into(),
            _ => {}
        }
        self.valid.insert(format!("{user}{new}"));
    }

    fn run_command(&mut self, step: HistoryStep, new: &str) {
        let (node, values) = (&self.nodes[0], &mut self.agreed.values);
        let default = &node.holds[&AgreedItem::default_user()];
        match step {
            HistoryStep::ConfigSetRequirepass => {
                values.insert(AgreedItem::default_user(), passwords::replaced(default, &[digest(new)]));
                values.insert(AgreedItem::requirepass(), new.into());
                if node.setting(&AgreedItem::masterauth()) == node.setting(&AgreedItem::requirepass()) {
                    values.insert(AgreedItem::masterauth(), new.into());
                }
            }
            HistoryStep::AddDefaultPassword => {
                let all = [passwords::of(default), vec![digest(new)]].concat();
                values.insert(AgreedItem::default_user(), passwords::replaced(default, &all));
            }
            HistoryStep::ConfigSetMasterauth => _ = values.insert(AgreedItem::masterauth(), new.into()),
            HistoryStep::SetApp => _ = values.insert(app(), app_rules(new)),
            _ => _ = values.insert(app(), String::new()),
        }
    }

    fn edit(&mut self, at: usize, edited: (String, Option<String>), step: HistoryStep) {
        let node = &mut self.nodes[at];
        let former = std::mem::replace(&mut node.disk.edited, edited.clone());
        if self.setup == FileSetup::Followed && step != HistoryStep::EditPasswordStopped(at) {
            node.lines.grace_until_ms = Some(self.now_ms + 1);
            return node.read_followed_files();
        }
        if self.setup != FileSetup::Followed {
            if former.0 != edited.0 {
                node.disk.settings.insert(AgreedItem::requirepass(), edited.0);
            }
            if former.1 != edited.1 || step == HistoryStep::RemoveApp(at) {
                node.disk.acl_file.remove(&app());
                node.disk.acl_file.extend(edited.1.map(|password| (app(), app_rules(&password))));
                self.share_acl_file(at);
            }
        }
        self.start(at, NodeArrival::Member);
    }

    fn share_acl_file(&mut self, at: usize) {
        let ModelDisk { acl_file, edited, .. } = self.nodes[at].disk.clone();
        for node in self.nodes.iter_mut().filter(|_| self.setup == FileSetup::Shared) {
            (node.disk.acl_file, node.disk.edited.1) = (acl_file.clone(), edited.1.clone());
        }
    }

    fn save(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let settings = [AgreedItem::requirepass(), AgreedItem::masterauth()]
            .map(|item| (node.setting(&item).to_owned(), item));
        node.disk.settings = settings
            .into_iter()
            .filter(|(value, _)| !value.is_empty())
            .map(|(value, item)| (item, value))
            .collect();
        node.disk.acl_file = node
            .holds
            .clone()
            .into_iter()
            .filter(|(item, rules)| item.is_user() && !rules.is_empty())
            .collect();
        let default = node.disk.acl_file.get_mut(&AgreedItem::default_user()).expect("it is always there");
        let lasting = Vec::from_iter(
            passwords::of(default).into_iter().filter(|password| !self.agreed.has_grace(password)),
        );
        *default = passwords::replaced(default, &lasting);
        let is_from_environment = |item: &AgreedItem| !item.is_user() && self.setup == FileSetup::Followed;
        node.lines.note_saved(
            &self.agreed,
            &lines_of(node.disk.settings.iter().chain(&node.disk.acl_file)),
            (|_| true, is_from_environment),
        );
        node.disk.has_saved = true;
        self.has_saved_without_app |= !node.disk.acl_file.contains_key(&app());
        self.share_acl_file(at);
    }

    /// Reads the files anew. Only the records outlast a start.
    fn start(&mut self, at: usize, membership: NodeArrival) {
        let node = &mut self.nodes[at];
        let mut lines = lines_of(node.disk.settings.iter().chain(&node.disk.acl_file));
        if self.setup == FileSetup::Followed {
            for item in [AgreedItem::requirepass(), AgreedItem::masterauth()] {
                lines.entry(item).or_insert_with(|| FileLine::new(&node.disk.edited.0));
            }
            node.read_followed_files();
        }
        node.lines.configuration = FileLines { lines, read: node.lines.configuration.read.take() };
        (node.membership, node.lines.has_acl_file, node.lines.grace_until_ms) = (membership, true, None);
    }

    fn decide(&self, node: &ModelNode) -> Reconciliation {
        reconcile(NodeSituation {
            files: &node.lines,
            agreed: &self.agreed,
            node: node.id,
            members: &self.nodes.iter().map(|node| node.id).collect(),
            membership: node.membership,
            keeps_records: true,
            defaults: &BTreeMap::new(),
            now_ms: self.now_ms,
            without: self.without,
        })
    }

    /// Lets the nodes commit in turn until none has more to propose.
    fn settle(&mut self) {
        let mut quiet = 0;
        for at in (0..3).cycle().take(30) {
            let decided = self.decide(&self.nodes[at]);
            let node = &mut self.nodes[at];
            quiet = if decided.proposals.is_empty() { quiet + 1 } else { 0 };
            if !node.lines.is_recorded(true) {
                node.lines.mark_committed(&node.lines.clone(), true);
            }
            if node.membership == NodeArrival::Founder {
                node.membership = NodeArrival::Member;
            }
            (self.agreed, node.holds) = (as_stored(decided.next), decided.holds);
            if quiet == 3 {
                return;
            }
        }
        panic!("the nodes propose for ever: {self:#?}");
    }
}
