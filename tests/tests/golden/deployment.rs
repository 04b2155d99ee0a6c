//! Starts the stored nodes of a deployment, and compares what they report with the facts of their archive.

use super::archive::{GoldenArchive, text, texts};
use redoubt_tests::data::copy_folder;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{field_in, info_field, until, until_some};
use redoubt_tests::{TestClient, TestReply};
use serde_json::Value;

/// The start of the names of the users that a test adds.
pub(super) const ADDED_USER: &str = "added-";

/// The members that a test starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StartedMembers {
    All,
    /// As few as have a majority of the votes, and take writes in each shard.
    Majority,
}

/// Nodes on the folders of an archive.
pub(super) struct GoldenDeployment {
    /// The nodes that the test starts, in the order of `facts["nodes"]`.
    pub(super) started: TestDeployment,
    /// The facts that the nodes must report.
    pub(super) facts: Value,
    members: StartedMembers,
}

impl GoldenDeployment {
    /// Prepares nodes on the folders in `ha` or `shards`, and starts none.
    pub(super) fn new(archive: &GoldenArchive, folder: &str, members: StartedMembers) -> GoldenDeployment {
        let mut facts = archive.facts[folder].clone();
        let stored = facts["nodes"].as_array_mut().unwrap();
        let mut started = TestDeployment::new(stored.len() as u8, &[("enable-debug-command", "yes")]);
        for (node, stored) in started.nodes.iter_mut().zip(&*stored) {
            let from = archive.path(folder).join(text(&stored["folder"]));
            match folder {
                _ if from.join("redis.conf").exists() => node.keep_settings(),
                "ha" => node.set_all(&[("appendonly", "yes"), ("requirepass", "golden")]),
                _ => node.set_all(&[("appendonly", "yes"), ("cluster-enabled", "yes")]),
            }
            copy_folder(&from, &node.dir);
            name_files_of_logins(node);
        }
        while let Some(at) = dispensable(stored).filter(|_| members == StartedMembers::Majority) {
            stored[at]["missing"] = true.into();
        }
        let mut flags = stored.iter().map(is_started);
        started.nodes.retain(|_| flags.next().unwrap());
        stored.retain(is_started);
        GoldenDeployment { started, facts, members }
    }

    /// Starts the nodes, and waits until they serve and are in sync.
    pub(super) fn start(&mut self) {
        self.started.nodes.iter_mut().for_each(TestNode::start);
        for node in &self.started.nodes {
            // A node must refuse them from its first answer on, before it has heard from the others.
            let accepted = until_some("the node answers", || accepted(node, &self.facts["withdrawn"]));
            assert_eq!(accepted, [""; 0], "withdrawn logins at the start of {}", node.address());
        }
        if self.members == StartedMembers::Majority {
            self.give_up_missing();
        }
        for (node, stored) in self.nodes() {
            let copies = self.nodes().filter(|(_, other)| other["shard"] == stored["shard"]).count();
            until("the node is ready, and the copies of its shard are in sync", || {
                let info = ask(node, &["INFO", "ha"]).map(|info| info.text()).unwrap_or_default();
                let has = |name, value: &str| field_in(&info, name) == Some(value);
                has("ha_ready", "1") && has("ha_in_sync", &copies.to_string())
            });
        }
    }

    /// Checks that a majority switches the format and knows all members. Then forgets the missing ones, as the manual says: the folders
    /// are copies, so no node can prove that it has the last write, and a recovery waits for the others.
    fn give_up_missing(&mut self) {
        for node in &self.started.nodes {
            let info = until_some("a majority switches to control format 4", || {
                let info = ask(node, &["INFO", "ha"])?.text();
                (field_in(&info, "ha_control_format") == Some("4")).then_some(info)
            });
            assert_eq!(
                sorted(members(&info).iter().map(|member| part(member, "id"))),
                texts(&self.facts["members"])
            );
        }
        let started = sorted(self.nodes().map(|(_, stored)| text(&stored["id"]).to_owned()));
        for id in texts(&self.facts["members"]).into_iter().filter(|id| started.iter().all(|own| own != id)) {
            let is_member = |node| {
                ask(node, &["INFO", "ha"]).is_none_or(|info| info.text().contains(&format!("id={id}")))
            };
            until("the missing member is forgotten", || {
                ask(&self.started.nodes[0], &["CLUSTER", "FORGET", id]);
                !self.started.nodes.iter().any(is_member)
            });
        }
        self.facts["members"] = started.into();
    }

    /// Returns each started node with the facts about it.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (&TestNode, &Value)> {
        self.started.nodes.iter().zip(self.facts["nodes"].as_array().unwrap())
    }

    /// Compares the keys, the agreed facts and the logins of each node.
    pub(super) fn compare(&self) {
        for (node, stored) in self.nodes() {
            let (mut client, name) = (logged_in(node), &stored["folder"]);
            assert_eq!(client.run("DEBUG DIGEST").text(), text(&stored["digest"]), "keys of {name}");
            self.compare_members(&mut client, stored);
            for (setting, value) in self.facts["settings"].as_object().unwrap() {
                let found = client.call(&["CONFIG", "GET", setting]).list()[1].text();
                assert_eq!(found, text(value), "{setting} of {name}");
            }
            if !self.facts["slots"].is_null() {
                assert_eq!(self.slots(&mut client), self.expected_slots(), "slots of {name}");
            }
        }
        self.compare_logins();
    }

    fn compare_members(&self, client: &mut TestClient, stored: &Value) {
        let (info, name) = (client.run("INFO ha").text(), &stored["folder"]);
        let field = |field| field_in(&info, field).unwrap_or_else(|| panic!("no {field} in\n{info}"));
        assert_eq!(field("ha_cluster_id"), text(&self.facts["deployment"]), "deployment of {name}");
        assert_eq!(field("ha_node_id"), text(&stored["id"]), "id of {name}");
        let members = members(&info);
        let ids = sorted(members.iter().map(|member| part(member, "id")));
        assert_eq!(ids, texts(&self.facts["members"]), "members of {name}");
        let own = members.iter().find(|member| part(member, "id") == stored["id"]).unwrap();
        assert_eq!(part(own, "shard"), text(&stored["shard"]), "shard of {name}");
        // The recovery has begun a further epoch.
        let epoch: u64 = field("ha_epoch").parse().unwrap();
        assert!(stored["epoch"].as_u64().is_none_or(|former| epoch > former), "epoch {epoch} of {stored}");
    }

    /// Returns each range of slots with the number of its shard.
    pub(super) fn slots(&self, client: &mut TestClient) -> Vec<String> {
        let info = client.run("INFO ha").text();
        let members = members(&info);
        let range = |range: TestReply| {
            let parts = range.list();
            let primary = parts[2].list()[2].text();
            let primary = members.iter().find(|member| primary.starts_with(part(member, "id"))).unwrap();
            format!("{}-{} {}", parts[0].int(), parts[1].int(), part(primary, "shard"))
        };
        sorted(client.run("CLUSTER SLOTS").list().into_iter().map(range))
    }

    /// Returns what [`Self::slots`] must return.
    pub(super) fn expected_slots(&self) -> Vec<&str> {
        texts(&self.facts["slots"])
    }

    /// Compares the users of each node, and tries the valid and the withdrawn logins there.
    pub(super) fn compare_logins(&self) {
        for (node, stored) in self.nodes() {
            let name = &stored["folder"];
            assert_eq!(accepted(node, &self.facts["withdrawn"]).unwrap(), [""; 0], "withdrawn, on {name}");
            let valid = &self.facts["logins"];
            assert_eq!(accepted(node, valid).unwrap(), texts(valid), "logins of {name}");
            let users = logged_in(node).run("ACL LIST").list().into_iter().map(|user| user.text());
            let users = sorted(users.filter(|user| !user.starts_with(&format!("user {ADDED_USER}"))));
            assert_eq!(users, texts(&self.facts["users"]), "users of {name}");
        }
    }

    /// Writes a key in each shard and deletes it, so that the digests stay valid.
    pub(super) fn write(&self) {
        let mut shards = Vec::new();
        for (node, stored) in self.nodes() {
            let mut client = logged_in(node);
            if info_field(&mut client, "ha", "ha_role") != "primary" {
                continue;
            }
            let mut keys = (0..100).map(|number| format!("written:{number}"));
            let key = keys.find(|key| {
                let reply = client.call(&["SET", key, "1"]).text();
                assert!(reply == "OK" || reply.starts_with("MOVED"), "{reply}");
                reply == "OK"
            });
            assert_eq!(client.call(&["GETDEL", &key.expect("the shard has slots")]).text(), "1");
            shards.push(&stored["shard"]);
        }
        assert!(self.nodes().all(|(_, stored)| shards.contains(&&stored["shard"])), "only {shards:?} write");
    }

    /// Checks that each node has control format 4.
    pub(super) fn expect_newest_format(&self) {
        for node in &self.started.nodes {
            assert_eq!(info_field(&mut logged_in(node), "ha", "ha_control_format"), "4");
        }
    }
}

/// Tells a node of the users file, the password file and the `aclfile` in its folder, as far as it has them.
fn name_files_of_logins(node: &mut TestNode) {
    for (variable, file) in [("REDOUBT_USERS_FILE", "users"), ("REDOUBT_PASSWORD_FILE", "password")] {
        let path = node.dir.join(file);
        node.environment.extend(path.exists().then_some((variable, path)));
    }
    let acl_file = node.dir.join("users.acl");
    if acl_file.exists() {
        node.set("aclfile", acl_file.to_str().unwrap());
    }
}

fn is_started(stored: &Value) -> bool {
    stored["missing"] != true
}

/// Returns a further node that a majority can do without, and a former primary if possible.
fn dispensable(nodes: &[Value]) -> Option<usize> {
    let may_miss = |at: &usize| {
        let count = |is_one: &dyn Fn(&Value) -> bool| {
            let all = nodes.iter().enumerate().filter(|(_, node)| is_one(node));
            (all.clone().filter(|(other, node)| other != at && is_started(node)).count(), all.count())
        };
        let (votes, voters) = count(&|node| node["voter"] == true);
        let (left, copies) = count(&|node| node["shard"] == nodes[*at]["shard"]);
        // With `min-replicas-to-write auto`, a shard of three or more copies needs two for a write.
        is_started(&nodes[*at]) && votes > voters / 2 && left >= if copies > 2 { 2 } else { 1 }
    };
    (0..nodes.len()).filter(may_miss).min_by_key(|at| nodes[*at]["primary"] != true)
}

/// Returns those of the logins, each `USER PASSWORD`, that a node accepts. Returns `None` if it does not answer.
pub(super) fn accepted<'l>(node: &TestNode, logins: &'l Value) -> Option<Vec<&'l str>> {
    let (mut client, mut accepted) = (TestClient::connect(node.address()).ok()?, Vec::new());
    for login in texts(logins) {
        let (user, password) = login.split_once(' ').unwrap();
        if !client.try_call(&["AUTH", user, password]).ok()?.is_error() {
            accepted.push(login);
        }
    }
    Some(accepted)
}

fn try_login(node: &TestNode) -> Option<TestClient> {
    let mut client = TestClient::connect(node.address()).ok()?;
    // Some of the clusters have no password, and refuse this.
    client.try_call(&["AUTH", "golden"]).ok()?;
    Some(client)
}

/// Sends one call as the default user, and returns the reply, if any.
pub(super) fn ask(node: &TestNode, words: &[&str]) -> Option<TestReply> {
    try_login(node)?.try_call(words).ok()
}

/// Connects as the default user.
pub(super) fn logged_in(node: &TestNode) -> TestClient {
    try_login(node).expect("the node answers")
}

/// Returns the line of each member in `INFO ha`.
fn members(info: &str) -> Vec<&str> {
    (0..).map_while(|number| field_in(info, &format!("ha_node{number}"))).collect()
}

/// Returns a value of a line with the form `name=value,...`.
fn part<'l>(line: &'l str, name: &str) -> &'l str {
    line.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('=')).unwrap()
}

fn sorted<T: Ord>(all: impl Iterator<Item = T>) -> Vec<T> {
    let mut all = Vec::from_iter(all);
    all.sort();
    all
}
