//! Collects the answers of all nodes.

use crate::connection::{NodeOptions, RefusalKind, RemoteError, RemoteServer};
use crate::error::ToolError;
use redoubt_client::remote::text;
use redoubt_status::{HealthFinding, MemberAnswer, NodeStatus, PastFailover, ServerInfo, findings_of_all};

/// A member, and what it says about itself.
#[derive(Clone, Default)]
pub(super) struct SurveyedNode {
    pub(super) member: NodeStatus,
    /// Empty if the node has not answered.
    pub(super) info: ServerInfo,
    pub(super) settings: Vec<(String, String)>,
    pub(super) error: Option<String>,
    /// True if other clients would meet that error too.
    has_failed: bool,
}

/// The view of the node that was named, and the answers of all members.
#[derive(Clone)]
pub(super) struct DeploymentSurvey {
    pub(super) info: ServerInfo,
    pub(super) nodes: Vec<SurveyedNode>,
}

fn ask(connection: &mut RemoteServer, with_settings: bool) -> Result<SurveyedNode, RemoteError> {
    let mut info = connection.info("everything")?;
    if info.get("cluster_enabled") == "1" && info.get("loading") == "0" {
        info.add_cluster(
            &text(&connection.run(&["CLUSTER", "INFO"])?),
            &text(&connection.run(&["CLUSTER", "NODES"])?),
        );
    }
    let me = info.members().into_iter().find(|node| node.id == info.get("ha_node_id"));
    let slot = me.and_then(|me| info.slots.get(&me.address)?.split([' ', '-']).next()?.parse().ok());
    connection.try_write(&mut info, slot.unwrap_or(0))?;
    // CONFIG may be renamed or forbidden. The report then has no settings.
    let settings = with_settings.then(|| connection.settings("*").ok()).flatten().unwrap_or_default();
    Ok(SurveyedNode { info, settings, ..SurveyedNode::default() })
}

/// Describes a node that has not given its INFO.
fn unanswered(error: RemoteError) -> SurveyedNode {
    let is_for_all =
        |kind| !matches!(kind, RefusalKind::Login | RefusalKind::Forbidden | RefusalKind::UnknownCommand);
    let has_failed = error.is_timeout() || error.refusal().is_some_and(is_for_all);
    SurveyedNode { error: Some(ToolError::from(error).to_string()), has_failed, ..SurveyedNode::default() }
}

impl DeploymentSurvey {
    pub(super) fn take(options: &NodeOptions, with_settings: bool) -> Result<DeploymentSurvey, ToolError> {
        let mut connection = options.connect()?;
        let first = ask(&mut connection, with_settings)?;
        if first.info.get("loading").is_empty() {
            return Err(ToolError::Usage(format!(
                "{} is no data server: name the port for clients",
                connection.shown()
            )));
        }
        let (info, members) = (first.info.clone(), first.info.members());
        if members.is_empty() {
            let member = NodeStatus {
                address: connection.shown(),
                leads: info.get("role") == "master",
                ..NodeStatus::default()
            };
            return Ok(DeploymentSurvey { info, nodes: vec![SurveyedNode { member, ..first }] });
        }
        let survey = &|member: &NodeStatus| {
            let answer = match member.id == info.get("ha_node_id") {
                true => Ok(first.clone()),
                false => connection
                    .open_member(member)
                    .and_then(|mut connection| ask(&mut connection, with_settings)),
            };
            SurveyedNode { member: member.clone(), ..answer.unwrap_or_else(unanswered) }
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
        let others =
            self.nodes.iter().filter(|node| node.member.id != self.info.get("ha_node_id")).map(|node| {
                let answer = match &node.error {
                    None => MemberAnswer::Info(&node.info),
                    Some(error) if node.has_failed => MemberAnswer::Failed(error),
                    Some(error) => MemberAnswer::NotAsked(error),
                };
                (&node.member, answer)
            });
        let mut all = findings_of_all(&self.info, &Vec::from_iter(others));
        // The verdict has a place of its own.
        let verdict = self.verdict();
        all.extract_if(1.., |(_, text)| *text == verdict).for_each(drop);
        all
    }

    /// Returns the failures that the deployment would survive.
    pub(super) fn verdict(&self) -> String {
        redoubt_status::verdict_of_all(&self.info, self.nodes.iter().map(|node| &node.info))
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
