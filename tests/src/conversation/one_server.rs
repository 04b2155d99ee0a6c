//! Runs conversations through the service ports of six nodes, up to the first call that docs/one-server.md lists as an exception.

use super::Conversation;
use super::nodes::{DEBUG, is_call, read_exceptions, steps_before_exception, words_of};
use super::run::{ConversationTarget, run_on};
use crate::deployment::{ONE_SERVER, TestDeployment};
use crate::wait::{info_field, until};
use anyhow::Result;

/// The errors that this page lists, which no call can be known to get by its name.
const KNOWN_ERRORS: &[&str] = &["CROSSSLOT ", " in cluster mode", " in Cluster mode", "a non local key"];

/// Runs these files on one cluster. Returns one message for each difference, and the number of steps that ran.
///
/// # Errors
/// When talking to a node fails in a way that is not a reply.
pub fn run_on_cluster(files: &[Conversation]) -> Result<(Vec<String>, usize)> {
    let exceptions = [read_exceptions("docs/forwarding.md"), read_exceptions("docs/one-server.md")].concat();
    let cluster = TestDeployment::start_cluster(3, 1, &[ONE_SERVER, &[DEBUG]].concat());
    let (mut client, mut failures, mut steps) = (cluster.nodes[0].service(), Vec::new(), 0);
    let settings = client.run("CONFIG GET *").list();
    for (number, file) in files.iter().enumerate() {
        let mut file = file.clone();
        file.steps.truncate(steps_before_exception(&exceptions, &file));
        // Such a file would need a cluster of its own.
        let changes_logins =
            |words: &[Vec<u8>]| is_call(words, &["ACL"]) || is_call(words, &["CONFIG", "SET", "requirepass"]);
        let mut own = file.config.iter().filter(|(name, value)| (name.as_str(), value.as_str()) != DEBUG);
        let is_set_up = !file.steps.iter().any(|step| changes_logins(words_of(&step.action)))
            && own.all(|(name, value)| {
                name != "requirepass" && !client.call(&["CONFIG", "SET", name, value]).is_error()
            });
        if is_set_up {
            let clients =
                Vec::from_iter((0..3).map(|other| cluster.nodes[(number + other) % 6].service_address()));
            let target = ConversationTarget {
                name: "one server of six nodes",
                primary: clients[0],
                clients,
                indexes_in_background: false,
                known_errors: KNOWN_ERRORS,
            };
            let result = run_on(&file, &target, file.both && number / 6 % 2 == 1)?;
            failures.extend(result.failures);
            steps += result.steps;
        }
        client.run_all(&["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH"]);
        let now = client.run("CONFIG GET *").list();
        for (first, _) in settings.chunks(2).zip(now.chunks(2)).filter(|(first, now)| first != now) {
            assert!(
                !client.call(&["CONFIG", "SET", &first[0].text(), &first[1].text()]).is_error(),
                "{first:?}"
            );
        }
        until("the clients of the conversation have gone", || {
            ["blocked_clients", "pubsub_clients"]
                .iter()
                .all(|name| info_field(&mut client, "clients", name) == "0")
        });
    }
    Ok((failures, steps))
}
