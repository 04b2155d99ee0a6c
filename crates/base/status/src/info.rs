//! Parses replies to INFO.

use std::collections::BTreeMap;

/// A server's reply to INFO, and in a cluster its replies to CLUSTER INFO and CLUSTER NODES.
#[derive(Clone, Debug, Default)]
pub struct ServerInfo {
    /// The titles of the sections, with their fields in order.
    pub sections: Vec<(String, Vec<(String, String)>)>,
    /// In a cluster: the slots of each address.
    pub slots: BTreeMap<String, String>,
}

/// A member of a deployment, as the node that was asked sees it.
#[derive(Clone, Debug, Default)]
pub struct NodeStatus {
    /// 16 hexadecimal digits.
    pub id: String,
    /// `host:port` for clients.
    pub address: String,
    /// Empty if the node holds no copy of any shard.
    pub shard: String,
    /// True for the primary of a shard.
    pub leads: bool,
    /// True for a witness.
    pub is_witness: bool,
    /// True if the node has a vote.
    pub is_voter: bool,
    /// True if the node has all acknowledged writes of its shard.
    pub in_sync: bool,
    /// True if the node counts as failed.
    pub down: bool,
    /// True unless its `replica-priority` is 0.
    pub may_lead: bool,
    /// True if its time of day is far from that of the majority.
    pub has_wrong_clock: bool,
    /// Milliseconds since it was heard.
    pub silent_ms: Option<i64>,
    /// Replication offset.
    pub offset: Option<i64>,
    /// Its `ha-zone`.
    pub zone: String,
}

impl NodeStatus {
    /// True for a node that is up and lacks writes of its shard.
    pub fn is_behind(&self) -> bool {
        !self.down && !self.in_sync && !self.shard.is_empty()
    }
}

/// A change of a primary, as INFO lists it.
#[derive(Clone, Debug)]
pub struct PastFailover {
    /// Its age.
    pub seconds_ago: i64,
    /// The address of the former primary.
    pub from: String,
    /// The address of the new primary.
    pub to: String,
    /// The time without writes, which only the new primary knows.
    pub took_ms: Option<u64>,
    /// The reason, such as "planned handover".
    pub cause: String,
}

impl ServerInfo {
    /// Parses a reply to INFO.
    pub fn parse(info: &str) -> ServerInfo {
        ServerInfo { sections: sections(info), slots: BTreeMap::new() }
    }

    /// Adds the replies to CLUSTER INFO and CLUSTER NODES.
    pub fn add_cluster(&mut self, info: &str, nodes: &str) {
        self.sections.push(("Cluster info".into(), fields(info)));
        self.slots = nodes.lines().filter_map(slots).collect();
    }

    /// A field of INFO; empty if it is not there.
    pub fn get(&self, name: &str) -> &str {
        let mut all = self.sections.iter().flat_map(|(_, fields)| fields);
        all.find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// The fields of a section.
    pub fn section(&self, title: &str) -> &[(String, String)] {
        self.sections.iter().find(|(known, _)| known == title).map_or(&[], |(_, fields)| fields)
    }

    /// Returns the parts of the fields `<prefix>0`, `<prefix>1` and so on of INFO ha.
    fn numbered(&self, prefix: &str) -> impl Iterator<Item = BTreeMap<&str, &str>> {
        let is_numbered =
            move |name: &str| name.strip_prefix(prefix).is_some_and(|rest| rest.parse::<u64>().is_ok());
        self.section("Ha").iter().filter(move |(name, _)| is_numbered(name)).map(|(_, line)| parts(line))
    }

    /// Returns the members shard by shard, each primary first. Nodes without a shard come last.
    pub fn members(&self) -> Vec<NodeStatus> {
        let mut nodes = Vec::from_iter(self.numbered("ha_node").map(|fields| member(&fields)));
        nodes.sort_by_cached_key(|node| {
            (node.shard.parse().unwrap_or(u64::MAX), !node.leads, node.address.clone())
        });
        nodes
    }

    /// Returns the changes of a primary that the node has seen, newest first.
    pub fn failovers(&self) -> Vec<PastFailover> {
        let members = self.members();
        let name = |id: &str| {
            members
                .iter()
                .find(|node| node.id == id)
                .map_or("a node that has left", |node| &node.address)
                .to_owned()
        };
        let read = |fields: BTreeMap<&str, &str>| {
            Some(PastFailover {
                seconds_ago: fields.get("seconds_ago")?.parse().ok()?,
                from: name(fields.get("from")?),
                to: name(fields.get("to")?),
                took_ms: fields.get("took_ms")?.parse().ok(),
                cause: (*fields.get("cause")?).to_owned(),
            })
        };
        self.numbered("ha_failover").filter_map(read).collect()
    }

    /// True if a replica is outside of its in-sync set only because it is slow. It returns when it is needed.
    pub fn is_slow(&self, node: &NodeStatus) -> bool {
        self.numbered("ha_node")
            .any(|fields| fields.get("id") == Some(&&*node.id) && fields.get("slow") == Some(&"1"))
    }

    /// Returns the address and the problem of each member that answers and is not fit. A wrong clock has a field of its own.
    pub(crate) fn ailing_members(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_shown = |fields: &BTreeMap<&str, &str>| {
            fields.get("down") != Some(&"1") && fields.get("fitness") != Some(&"clock-wrong")
        };
        let lines = self.numbered("ha_node").filter(is_shown);
        lines.filter_map(|fields| Some((*fields.get("address")?, *fields.get("problem")?)))
    }

    /// True if connections between this node and another fail in any direction.
    pub(crate) fn has_faulty_contact(&self) -> bool {
        self.numbered("ha_node").any(|fields| fields.get("contact").is_some_and(|contact| *contact != "ok"))
    }

    /// Returns the addresses of the members that are heard but take no connection of this node, each with the kind of port.
    pub(crate) fn blocked_members(&self) -> impl Iterator<Item = (String, &'static str)> {
        self.numbered("ha_node").filter_map(|fields| {
            let port = match *fields.get("contact")? {
                "unheard" => "ha-port",
                "port-blocked" => "client port",
                _ => return None,
            };
            Some(((*fields.get("address")?).to_owned(), port))
        })
    }
}

fn member(fields: &BTreeMap<&str, &str>) -> NodeStatus {
    let text = |name: &str| fields.get(name).copied().unwrap_or_default().to_owned();
    let number = |name: &str| text(name).parse().ok().filter(|number: &i64| *number >= 0);
    NodeStatus {
        id: text("id"),
        address: text("address"),
        shard: text("shard"),
        leads: text("shard_role") == "primary",
        is_witness: text("role") == "witness",
        is_voter: text("voter") == "1",
        in_sync: text("shard_in_sync") == "1",
        down: text("down") == "1",
        may_lead: text("priority") != "0",
        has_wrong_clock: text("clock_wrong") == "1",
        silent_ms: number("silent_ms"),
        offset: number("offset"),
        zone: text("zone"),
    }
}

/// The parts of `a=1,b=2`.
pub fn parts(value: &str) -> BTreeMap<&str, &str> {
    value.split(',').filter_map(|part| part.split_once('=')).collect()
}

fn fields(text: &str) -> Vec<(String, String)> {
    let pairs = text.lines().filter_map(|line| line.trim_end().split_once(':'));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn sections(info: &str) -> Vec<(String, Vec<(String, String)>)> {
    let mut sections: Vec<(String, Vec<(String, String)>)> = Vec::new();
    for line in info.lines() {
        match (line.strip_prefix("# "), sections.last_mut()) {
            (Some(title), _) => sections.push((title.to_owned(), Vec::new())),
            (None, Some((_, known))) => known.extend(fields(line)),
            // A proxy may print no headings.
            (None, None) => sections.push((String::new(), fields(line))),
        }
    }
    sections
}

/// Address and slots of a line of CLUSTER NODES.
fn slots(line: &str) -> Option<(String, String)> {
    let words: Vec<&str> = line.split(' ').collect();
    let address = words.get(1)?.split('@').next()?;
    Some((address.to_owned(), words.get(8..)?.join(" ")))
}
