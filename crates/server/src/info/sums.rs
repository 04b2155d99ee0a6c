//! INFO for a client that sees one server: the figures about clients, commands and keys are those of all nodes.

use std::fmt::Write;

/// The sections of which every field is made of the nodes' figures.
const SUMMED: [&str; 5] = ["Clients", "Commandstats", "Errorstats", "Latencystats", "Keyspace"];
/// The starts of such fields in the section Stats.
const SUMMED_STATS: [&str; 9] = [
    "total_commands_processed",
    "instantaneous_ops_per_sec",
    "total_error_replies",
    "keyspace_",
    "expired_keys",
    "evicted_keys",
    "evicted_clients",
    "rejected_connections",
    "acl_access_denied_",
];

/// True if these arguments of INFO request a section that needs the other nodes.
pub(crate) fn is_summed(words: &[&[u8]]) -> bool {
    let is_it = |section: &&super::Section| section.title == "Stats" || SUMMED.contains(&section.title);
    super::SECTIONS.iter().filter(is_it).any(|section| super::is_wanted(section, words))
}

/// Returns the fields of one section of an INFO text.
fn fields<'t>(text: &'t str, title: &str) -> impl Iterator<Item = (&'t str, &'t str)> {
    let rest = text.lines().skip_while(move |line| line.strip_prefix("# ") != Some(title)).skip(1);
    rest.map_while(|line| line.split_once(':'))
}

/// Returns this node's text with the figures of all nodes. Each part comes with true if its keys stand for those of its shard.
pub(crate) fn sum_parts(own: &str, parts: &[(String, bool)]) -> String {
    let mut text = String::new();
    for title in own.lines().filter_map(|line| line.strip_prefix("# ")) {
        let counted = parts.iter().filter(|(_, has_keys)| *has_keys || title != "Keyspace");
        let all = Vec::from_iter(counted.flat_map(|(part, _)| fields(part, title)));
        let sum = |name: &str| {
            sum_values(
                name,
                Vec::from_iter(all.iter().filter(|(other, _)| *other == name).map(|(_, value)| *value)),
            )
        };
        // Writing to a string does not fail.
        let _ = write!(text, "{}# {title}\r\n", if text.is_empty() { "" } else { "\r\n" });
        if SUMMED.contains(&title) {
            for (at, (name, _)) in all.iter().enumerate() {
                if all[..at].iter().all(|(earlier, _)| earlier != name) {
                    let _ = write!(text, "{name}:{}\r\n", sum(name));
                }
            }
            continue;
        }
        for (name, value) in fields(own, title) {
            let is_summed = title == "Stats" && SUMMED_STATS.iter().any(|start| name.starts_with(start));
            let _ = write!(text, "{name}:{}\r\n", if is_summed { sum(name) } else { value.to_owned() });
        }
    }
    text
}

/// Returns the one value for the values of a field, which are numbers or lists like `calls=1,usec=2`.
fn sum_values(name: &str, values: Vec<&str>) -> String {
    let Some(first) = values.first().filter(|first| first.contains('=')) else {
        let numbers = values.iter().filter_map(|value| value.parse::<u64>().ok());
        return if name.starts_with("client_recent_max") {
            numbers.max().unwrap_or(0)
        } else {
            numbers.sum()
        }
        .to_string();
    };
    let of = |value: &str, key: &str| {
        value
            .split(',')
            .find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')?.parse::<f64>().ok())
            .unwrap_or(0.0)
    };
    let total = |key: &str| values.iter().map(|value| of(value, key)).sum::<f64>();
    let pairs = first.split(',').filter_map(|pair| pair.split_once('=')).map(|(key, _)| match key {
        "usec_per_call" => format!("{key}={:.2}", total("usec") / total("calls").max(1.0)),
        "avg_ttl" => {
            let weighted: f64 = values.iter().map(|value| of(value, key) * of(value, "expires")).sum();
            format!("{key}={:.0}", weighted / total("expires").max(1.0))
        }
        // Percentiles do not add up. That of the slowest node is an upper bound.
        _ if name.starts_with("latency_") => {
            format!("{key}={:.3}", values.iter().map(|value| of(value, key)).fold(0.0, f64::max))
        }
        _ => format!("{key}={:.0}", total(key)),
    });
    Vec::from_iter(pairs).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_of_clients_commands_and_keys_add_up_and_the_others_stay() {
        let node = |number: u64| {
            format!(
                "# Server|port:{number}||# Clients|blocked_clients:{number}|client_recent_max_input_buffer:{number}||\
                 # Stats|keyspace_hits:{number}|sync_full:{number}||# Commandstats|cmdstat_get:calls={number},usec=3,usec_per_call=0.00|\
                 cmdstat_{number}:calls=1||# Keyspace|db0:keys={number},expires=1,avg_ttl={number}0|"
            )
            .replace('|', "\r\n")
        };
        let text =
            sum_parts(&node(1), &[(node(1), true), (node(2), false), (node(3), true)]).replace("\r\n", "|");
        assert_eq!(
            text,
            "# Server|port:1||# Clients|blocked_clients:6|client_recent_max_input_buffer:3||# Stats|keyspace_hits:6|sync_full:1||\
             # Commandstats|cmdstat_get:calls=6,usec=9,usec_per_call=1.50|cmdstat_1:calls=1|cmdstat_2:calls=1|cmdstat_3:calls=1||\
             # Keyspace|db0:keys=4,expires=2,avg_ttl=20|"
        );
    }
}
