//! Both ends of the question for scripts that another shard has (docs/decisions/0056-one-server.md).

use super::ServerCall;
use super::patience::{ASK_AGAIN, deadline};
use redoubt_commands::CommandError;
use redoubt_engine::core::Core;
use redoubt_engine::session::RunStatus;
use redoubt_engine::session::interpreter::remember_script;
use redoubt_forwarding::merge::{elements, integer, payload};
use redoubt_ha::ShardId;
use redoubt_node::Ha;
use redoubt_replication::NodeCommand;
use redoubt_resp::Reply;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const SILENT: CommandError =
    CommandError::text("CLUSTERDOWN A shard that may have the script does not answer");

/// Asks the nodes in sync for these scripts, and caches those that one has. It blocks. With `is_patient`, it waits for an answer from
/// each shard, and fails without.
pub(crate) fn search(
    core: &Core,
    ha: &Ha,
    mut hashes: Vec<String>,
    is_patient: bool,
) -> Result<(), CommandError> {
    let (deadline, mut answered) = (deadline(&ha.view()), BTreeSet::<ShardId>::new());
    loop {
        let view = ha.view();
        // SCRIPT FLUSH passes a shard without slots by, and a node that is not in sync may have yet to run it.
        let shards = BTreeSet::from_iter(view.topology.slots.iter().map(|range| range.shard));
        let shards = || view.topology.shards.iter().filter(|(id, _)| shards.contains(id));
        answered.extend(view.topology.shard_of(view.me.node).map(|(id, _)| id));
        let end = Instant::now() + view.answer_time();
        let is_awaited = |node| !ha.view().is_down(node, redoubt_consensus::now()) && Instant::now() < end;
        let members = shards()
            .flat_map(|(id, shard)| view.topology.current_in_sync(shard).map(|member| (*id, member.node)));
        let members = members.filter(|(_, node)| *node != view.me.node && is_awaited(*node));
        let nodes = Vec::from_iter(members.filter_map(|(id, node)| Some((id, view.endpoint(node)?))));
        let words = ["2", "SCRIPT", "SHOW"].into_iter().chain(hashes.iter().map(String::as_str));
        let request = ha.node_request(NodeCommand::Part, &Vec::from_iter(words.map(str::as_bytes)));
        let outcomes = ha.ask_each(nodes.iter().map(|(_, to)| (to.clone(), request.clone())), is_awaited);
        for ((shard, _), outcome) in nodes.iter().zip(outcomes) {
            let Ok(answer) = outcome else { continue };
            answered.insert(*shard);
            for [hash, body, age] in elements(&answer).as_chunks().0 {
                // A SCRIPT FLUSH that this shard has run may have yet to reach that one.
                let age = Duration::from_micros(integer(age).unsigned_abs());
                if core.scripts.was_flushed_within(age) {
                    continue;
                }
                remember_script(core, payload(body), false);
                hashes.retain(|missing| missing.as_bytes() != payload(hash));
            }
            if hashes.is_empty() {
                return Ok(());
            }
        }
        if !is_patient || shards().all(|(id, _)| answered.contains(id)) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(SILENT);
        }
        std::thread::sleep(ASK_AGAIN);
    }
}

/// Answers another node with the hash, the text and the age in microseconds of each of these scripts that this node has.
pub(super) fn answer(call: &mut ServerCall<'_, '_>, hashes: &[&[u8]]) -> RunStatus {
    let known = hashes
        .iter()
        .filter_map(|hash| Some((hash, call.shared.scripts.with_age(str::from_utf8(hash).ok()?)?)));
    let (known, mut answer) = (Vec::from_iter(known), Vec::new());
    let mut list = Reply::new(&mut answer, false);
    list.array(3 * known.len());
    for (hash, (script, age)) in known {
        list.bulk(hash);
        list.bulk(&script.body);
        list.int(age.as_micros() as i64);
    }
    call.reply().bulk(&answer);
    RunStatus::Done
}
