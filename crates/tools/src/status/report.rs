//! The file for a bug report. It keeps only what is known to hold no secret and no data, so a new field is left out by default.

use super::output;
use super::survey::DeploymentSurvey;
use redoubt_config::{SETTINGS, ValueKind};
use redoubt_status::ServerInfo;
use serde_json::{Value, json};

const REMOVED: &str = "(removed)";
/// Sections of INFO in which users choose no name of a field. Errorstats and Search are not among them.
const SECTIONS: &str = "Server,Clients,Memory,Persistence,Stats,Replication,CPU,Cluster,Cluster info,Ha,Keyspace,Commandstats,Latencystats";
/// Beginnings and ends of the names of fields whose text the server makes without users' input, apart from addresses and zones.
const SAFE_PREFIXES: &str = "cmdstat_ latency_percentiles_ db slave ha_node ha_failover ha_follows ha_raft ha_primary ha_last_ ha_acks ha_catch_up mem_allocator os redoubt_write_cause";
const SAFE_SUFFIXES: &str = "version _id replid _status _state _human _perc _policy _mode role";

fn redact(info: &mut ServerInfo) {
    info.sections.retain(|(title, _)| SECTIONS.split(',').any(|known| known == title));
    for (name, value) in info.sections.iter_mut().flat_map(|(_, fields)| fields) {
        let is_safe = SAFE_PREFIXES.split(' ').any(|start| name.starts_with(start))
            || SAFE_SUFFIXES.split(' ').any(|end| name.ends_with(end));
        if !is_safe && !value.is_empty() && value.parse::<f64>().is_err() {
            *value = REMOVED.into();
        }
    }
}

/// True for a setting that cannot hold free text.
fn is_plain(name: &str) -> bool {
    SETTINGS.iter().any(|setting| {
        (setting.name == name || setting.aliases.contains(&name))
            && !setting.secret
            && !matches!(setting.kind, ValueKind::Text | ValueKind::Words)
    })
}

pub(super) fn text(mut survey: DeploymentSurvey) -> String {
    redact(&mut survey.info);
    for node in &mut survey.nodes {
        redact(&mut node.info);
        node.error.iter_mut().for_each(|error| error.clone_from(&node.member.address));
        node.settings
            .iter_mut()
            .filter(|(name, value)| !value.is_empty() && !is_plain(name))
            .for_each(|(_, value)| *value = REMOVED.into());
    }
    let nodes = survey.nodes.iter().map(|node| {
        let info = Value::from_iter(node.info.sections.iter().flat_map(|(_, fields)| fields.clone()));
        json!({"address": node.member.address, "info": info, "settings": Value::from_iter(node.settings.clone())})
    });
    let time = jiff::Timestamp::now().to_string();
    format!("{:#}", json!({"time": time, "status": output::json(&survey), "nodes": Vec::from_iter(nodes)}))
}
