//! Makes calls from a server's COMMAND DOCS, with the options in random orders.

use fastrand::Rng;
use redoubt_tests::{TestClient, TestReply};
use std::collections::BTreeSet;

/// For each group of commands, the calls that fill a key `@`.
const VALUES: [(&str, &str); 10] = [
    ("string", "SET @ 2 EXAT 4000000000"),
    ("bitmap", "SET @ abcdef"),
    ("generic", "RPUSH @ 3 1 4 2"),
    ("list", "RPUSH @ 2 1 2 3 2"),
    ("set", "SADD @ 1 2 3"),
    ("sorted-set", "ZADD @ 1 1 2 2 3 3 4 4"),
    ("geo", "GEOADD @ 2 2 2 2.01 2 3 2.5 2.5 4"),
    ("hash", "HSET @ 1 a 2 b 3 c; HEXPIREAT @ 4000000000 FIELDS 1 2"),
    ("array", "ARSET @ 0 1 2 3 2 5"),
    (
        "stream",
        "XADD @ 1 f a; XADD @ 2 f b; XADD @ 3 f c; XGROUP CREATE @ g 0; XREADGROUP GROUP g ann COUNT 2 STREAMS @ >",
    ),
];
/// MIGRATE needs a second server, and the keys of SCAN are in another order on each server.
const LEFT_OUT: [&str; 2] = ["migrate", "scan"];
/// Stands for the DUMP of a string.
pub(super) const PAYLOAD: &str = "<payload>";

/// A call whose keys are `@1`, `@2` and so on, with the calls that fill each of them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PermutedCall {
    pub(super) line: String,
    pub(super) keys: usize,
    pub(super) fill: &'static str,
}

/// Words that move together: a token with its values, or a positional argument.
struct Phrase {
    is_option: bool,
    text: String,
}

struct CallWriter<'a> {
    command: &'a str,
    rng: &'a mut Rng,
    phrases: Vec<Phrase>,
    keys: usize,
}

fn field(map: &TestReply, name: &str) -> String {
    map.get(name).map(|value| value.text()).unwrap_or_default()
}

fn list(map: &TestReply, name: &str) -> Vec<TestReply> {
    map.get(name).map(|value| value.list()).unwrap_or_default()
}

impl CallWriter<'_> {
    /// Returns a value that an argument of this name takes. Each list has one element.
    fn value(&mut self, name: &str) -> &'static str {
        let choices: &[&str] = match (self.command, name) {
            (_, "numkeys" | "numfields" | "numids" | "bit" | "offset") => &["1"],
            (_, "cursor" | "ttl" | "min-idle-time" | "destination-db") => &["0"],
            ("xread" | "xreadgroup", "milliseconds") => &["1"],
            (_, "seconds") => &["100000"],
            (_, "milliseconds") => &["200000000"],
            (_, "unix-time-seconds") => &["4100000000", "1000"],
            (_, "unix-time-milliseconds") => &["4200000000000"],
            (_, "serialized-value") => &[PAYLOAD],
            (_, "ifdeq-digest" | "ifdne-digest") => &["0123456789abcdef"],
            (_, "encoding") => &["u4"],
            (_, "pattern" | "get-pattern") => &["2*"],
            // With ALPHA, Redis leaves the order of equal weights open.
            (_, "by-pattern") => &["nosort"],
            ("xgroup|create", "group") => &["new"],
            (_, "group") => &["g"],
            ("xreadgroup", "id") => &[">", "0"],
            ("xadd" | "xsetid", "id" | "last-id" | "entries-added") => &["9"],
            ("zrangebylex" | "zrevrangebylex", "min" | "max") => &["[1", "[3"],
            (_, "field" | "member" | "id") => &["2", "2", "3", "9"],
            (_, "start" | "min" | "lowerbound") => &["1"],
            (_, "end" | "stop" | "max" | "upperbound") => &["3"],
            _ => &["2"],
        };
        choices[self.rng.usize(..choices.len())]
    }

    /// Adds the words of an argument. `is_value`: they belong to the token before them.
    fn write(&mut self, argument: &TestReply, is_value: bool) {
        if list(argument, "flags").iter().any(|flag| flag.text() == "optional") && self.rng.bool() {
            return;
        }
        let (token, parts) = (field(argument, "token"), list(argument, "arguments"));
        if !token.is_empty() {
            self.push(&token, token.starts_with(char::is_alphabetic), is_value);
        }
        let is_value = is_value || !token.is_empty();
        match &*field(argument, "type") {
            "pure-token" => {}
            "oneof" => {
                let chosen = self.rng.usize(..parts.len());
                self.write(&parts[chosen], is_value);
            }
            "block" => {
                let before = self.phrases.len();
                for part in &parts {
                    // An option within a block sometimes leaves it.
                    let stays =
                        self.phrases.len() > before && (part.get("token").is_none() || self.rng.bool());
                    self.write(part, is_value || stays);
                }
            }
            "key" => {
                self.keys += 1;
                self.push(&format!("@{}", self.keys), false, is_value);
            }
            _ => {
                let value = self.value(&field(argument, "name").to_lowercase());
                self.push(value, false, is_value);
            }
        }
    }

    fn push(&mut self, word: &str, is_option: bool, is_value: bool) {
        match self.phrases.last_mut().filter(|_| is_value) {
            Some(last) => last.text += &format!(" {word}"),
            None => self.phrases.push(Phrase { is_option, text: word.into() }),
        }
    }

    /// Returns the call, with each option at a random place behind the leading positional arguments. `None` without options.
    fn permuted(mut self, fill: &'static str) -> Option<PermutedCall> {
        let first = self.phrases.iter().position(|phrase| phrase.is_option)?;
        let options: Vec<Phrase> = self.phrases.extract_if(.., |phrase| phrase.is_option).collect();
        for option in options {
            self.phrases.insert(self.rng.usize(first..=self.phrases.len()), option);
        }
        let line = self
            .phrases
            .iter()
            .fold(self.command.replace('|', " "), |line, phrase| line + " " + &phrase.text);
        Some(PermutedCall { line, keys: self.keys, fill })
    }
}

/// Returns up to `count` calls for each command on data that has options, drawn from the seed of this run. With `repeats`, a call
/// may have one of its options twice.
pub(super) fn generate(client: &mut TestClient, count: usize, repeats: bool) -> BTreeSet<PermutedCall> {
    let (mut docs, mut calls) = (client.run("COMMAND DOCS").list(), BTreeSet::new());
    while let (Some(doc), Some(name)) = (docs.pop(), docs.pop()) {
        docs.extend(list(&doc, "subcommands"));
        let (command, arguments, mut rng) =
            (name.text(), list(&doc, "arguments"), Rng::with_seed(redoubt_effort::seed()));
        let values = VALUES.iter().find(|(group, _)| *group == field(&doc, "group"));
        let Some((_, fill)) = values.filter(|_| !LEFT_OUT.contains(&&*command)) else { continue };
        for _ in 0..count {
            let mut writer = CallWriter { command: &command, rng: &mut rng, phrases: Vec::new(), keys: 0 };
            arguments.iter().for_each(|argument| writer.write(argument, false));
            let options: Vec<_> = arguments
                .iter()
                .filter(|one| one.get("token").is_some() || field(one, "type") == "oneof")
                .collect();
            if let Some(again) = writer.rng.choice(options).filter(|_| repeats) {
                writer.write(again, false);
            }
            calls.extend(writer.permuted(fill));
        }
    }
    calls
}
