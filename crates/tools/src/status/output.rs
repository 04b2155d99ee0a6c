//! The status as a table, and as JSON.

use super::survey::{DeploymentSurvey, SurveyedNode};
use redoubt_status::{HealthLevel, NodeStatus, ServerInfo, WriteVerdict};
use serde_json::{Value, json};

fn role(node: &NodeStatus) -> &'static str {
    match node {
        NodeStatus { is_witness: true, .. } => "witness",
        NodeStatus { leads: true, .. } => "primary",
        _ => "replica",
    }
}

fn state(node: &NodeStatus, survey: &DeploymentSurvey) -> &'static str {
    match node {
        NodeStatus { down: true, .. } => "down",
        NodeStatus { in_sync: true, .. } => "in sync",
        _ if survey.info.is_slow(node) => "slow",
        _ if node.is_behind() => "behind",
        _ => "up",
    }
}

/// Returns a primary's verdict on writes; null for other nodes.
fn writes(info: &ServerInfo) -> Value {
    match WriteVerdict::of(info) {
        WriteVerdict::Runs => json!({"status": "ok"}),
        WriteVerdict::Unknown => json!({"status": "unknown"}),
        WriteVerdict::Stopped(stop) => {
            json!({"status": info.get("redoubt_write_status"), "cause": stop.cause, "error": stop.error, "remedy": stop.remedy})
        }
        _ => Value::Null,
    }
}

fn level_name(level: HealthLevel) -> &'static str {
    match level {
        HealthLevel::Good => "ok",
        HealthLevel::Warning => "warning",
        HealthLevel::Bad => "error",
    }
}

fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> Vec<String> {
    let rows = Vec::from_iter([head.map(String::from)].into_iter().chain(rows));
    let widths: [usize; N] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let cell =
        |(text, width): (&String, usize)| format!("{:width$}  ", if text.is_empty() { "-" } else { text });
    rows.iter().map(|row| row.iter().zip(widths).map(cell).collect()).chain([String::new()]).collect()
}

pub(super) fn text(survey: &DeploymentSurvey) -> String {
    let nodes = survey.nodes.iter().map(|SurveyedNode { member, info, .. }| {
        let lag = survey.lag(member).map(|bytes| format!("{bytes} B")).unwrap_or_default();
        [
            &*member.address,
            &member.id,
            &member.shard,
            role(member),
            state(member, survey),
            &member.zone,
            info.get("redoubt_version"),
            info.get("redis_build_id"),
            &lag,
            info.get("used_memory_human"),
        ]
        .map(String::from)
    });
    let mut lines =
        table(["NODE", "ID", "SHARD", "ROLE", "STATE", "ZONE", "VERSION", "BUILD", "LAG", "MEMORY"], nodes);
    let (failovers, info) = (survey.failovers(), &survey.info);
    if !failovers.is_empty() {
        let rows = failovers.into_iter().map(|past| {
            [
                format!("{:#} ago", jiff::SignedDuration::from_secs(past.seconds_ago)),
                past.from,
                past.to,
                past.cause,
            ]
        });
        lines.extend(table(["FAILOVER", "FROM", "TO", "CAUSE"], rows));
    }
    if let Ok(lag) = info.get("ha_follow_lag_seconds").parse::<u64>() {
        lines.push(format!("Standby of {}, with a lag of {lag} s.", info.get("ha_follows")));
    }
    for SurveyedNode { member, info, .. } in &survey.nodes {
        let names = Some(info.get("ha_files_differ")).filter(|names| !names.is_empty());
        lines.extend(names.map(|names| {
            format!("The deployment differs from the files of {} in: {names}.", member.address)
        }));
    }
    lines
        .extend(survey.findings().into_iter().map(|(level, text)| format!("[{}] {text}", level_name(level))));
    lines.push(survey.verdict());
    Vec::from_iter(lines.iter().map(|line| line.trim_end().replace(char::is_control, "?"))).join("\n")
}

pub(super) fn json(survey: &DeploymentSurvey) -> Value {
    let (number, findings, info) = (|text: &str| text.parse::<u64>().ok(), survey.findings(), &survey.info);
    let nodes = survey.nodes.iter().map(|SurveyedNode { member, info, .. }| {
        json!({
            "address": member.address, "id": member.id, "shard": number(&member.shard), "role": role(member),
            "state": state(member, survey), "zone": member.zone, "voter": member.is_voter, "lag_bytes": survey.lag(member),
            "version": Some(info.get("redoubt_version")).filter(|version| !version.is_empty()),
            "build": Some(info.get("redis_build_id")).filter(|build| !build.is_empty()), "writes": writes(info),
            "used_memory": number(info.get("used_memory")), "maxmemory": number(info.get("maxmemory")),
            "files_differ": Vec::from_iter(info.get("ha_files_differ").split_terminator(", ")),
        })
    });
    let failovers = survey.failovers().into_iter().map(|past| {
        json!({"seconds_ago": past.seconds_ago, "from": past.from, "to": past.to, "took_ms": past.took_ms, "cause": past.cause})
    });
    let standby = Some(info.get("ha_follows")).filter(|source| !source.is_empty()).map(|source| {
        json!({
            "source": source,
            "lag_seconds": number(info.get("ha_follow_lag_seconds")),
            "lag_bytes": number(info.get("ha_follow_lag_bytes")),
        })
    });
    json!({
        "health": level_name(findings[0].0),
        "verdict": survey.verdict(),
        "findings": Vec::from_iter(findings.iter().map(|(level, text)| json!({"level": level_name(*level), "text": text}))),
        "nodes": Vec::from_iter(nodes),
        "failovers": Vec::from_iter(failovers),
        "standby": standby,
    })
}
