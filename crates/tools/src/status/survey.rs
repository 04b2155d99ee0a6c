//! Collects the answers of all nodes.

use crate::connection::{NodeConnection, NodeOptions};
use crate::error::ToolError;
use redoubt_server::remote::text;
use redoubt_status::{
    HealthFinding, HealthLevel, NodeStatus, PastFailover, ServerInfo, findings, of_this_node,
};

/// A member, and what it says about itself.
#[derive(Clone, Default)]
pub(super) struct SurveyedNode {
    pub(super) member: NodeStatus,
    /// Empty if the node has not answered.
    pub(super) info: ServerInfo,
    pub(super) settings: Vec<(String, String)>,
    pub(super) error: Option<String>,
}

/// The view of the node that was named, and the answers of all members.
#[derive(Clone)]
pub(super) struct DeploymentSurvey {
    pub(super) info: ServerInfo,
    pub(super) nodes: Vec<SurveyedNode>,
}

fn ask(connection: &mut NodeConnection, with_settings: bool) -> Result<SurveyedNode, ToolError> {
    let mut info = connection.info("everything")?;
    if info.get("loading").is_empty() {
        return Err(ToolError::Usage(format!(
            "{} is no data server: name the port for clients",
            connection.address
        )));
    }
    if info.get("cluster_enabled") == "1" && info.get("loading") == "0" {
        info.add_cluster(
            &text(&connection.run(&["CLUSTER", "INFO"])?),
            &text(&connection.run(&["CLUSTER", "NODES"])?),
        );
    }
    // CONFIG may be renamed or forbidden. The report then has no settings.
    let settings = with_settings.then(|| connection.settings("*").ok()).flatten().unwrap_or_default();
    Ok(SurveyedNode { info, settings, ..SurveyedNode::default() })
}

impl DeploymentSurvey {
    pub(super) fn take(options: &NodeOptions, with_settings: bool) -> Result<DeploymentSurvey, ToolError> {
        let mut connection = options.connect()?;
        let first = ask(&mut connection, with_settings)?;
        let (info, members) = (first.info.clone(), first.info.members());
        if members.is_empty() {
            let member = NodeStatus {
                address: connection.address,
                leads: info.get("role") == "master",
                ..NodeStatus::default()
            };
            return Ok(DeploymentSurvey { info, nodes: vec![SurveyedNode { member, ..first }] });
        }
        let survey = &|member: &NodeStatus| {
            let answer = match member.id == info.get("ha_node_id") {
                true => Ok(first.clone()),
                false => {
                    options.connect_to(member).and_then(|mut connection| ask(&mut connection, with_settings))
                }
            };
            let node = answer.unwrap_or_else(|error| SurveyedNode {
                error: Some(error.to_string()),
                ..SurveyedNode::default()
            });
            SurveyedNode { member: member.clone(), ..node }
        };
        // Side by side, so that the timeouts of silent nodes do not add up.
        let nodes = std::thread::scope(|scope| {
            let threads = Vec::from_iter(
                members
                    .iter()
                    .map(|member| redoubt_threads::spawn_scoped("status", scope, move || survey(member))),
            );
            let answers = threads.into_iter().map(|thread| thread.ok()?.join().ok());
            answers.zip(&members).map(|(answer, member)| answer.unwrap_or_else(|| survey(member))).collect()
        });
        Ok(DeploymentSurvey { info, nodes })
    }

    /// Returns the findings of all nodes, the worst first. There is always one.
    pub(super) fn findings(&self) -> Vec<HealthFinding> {
        let mut all = findings(&self.info);
        for SurveyedNode { member, info, error, .. } in &self.nodes {
            let mut own = of_this_node(info);
            own.retain(|finding| !all.contains(finding));
            all.extend(own.into_iter().map(|(level, text)| (level, format!("{}: {text}", member.address))));
            all.extend(
                error
                    .iter()
                    .filter(|_| !member.down)
                    .map(|error| (HealthLevel::Warning, format!("A node could not be asked: {error}."))),
            );
        }
        all.sort_by_key(|(level, _)| std::cmp::Reverse(*level));
        all.truncate(all.iter().filter(|(level, _)| *level != HealthLevel::Good).count().max(1));
        all
    }

    /// Returns the longest list of failovers, since a node forgets its own at a restart.
    pub(super) fn failovers(&self) -> Vec<PastFailover> {
        let lists = self.nodes.iter().map(|node| node.info.failovers());
        lists.max_by_key(|list| (list.len(), list.first().map(|last| last.took_ms))).unwrap_or_default()
    }

    /// Returns the bytes of its primary's stream that a node lacks, as of the last heartbeats.
    pub(super) fn lag(&self, node: &NodeStatus) -> Option<i64> {
        let primary =
            self.nodes.iter().find(|other| other.member.leads && other.member.shard == node.shard)?;
        // In a large cluster only the nodes of a shard know its offsets.
        let members = primary.info.members();
        let offset = |id: &str| members.iter().find(|member| member.id == id && !member.down)?.offset;
        Some((offset(&primary.member.id)? - offset(&node.id)?).max(0))
    }
}
