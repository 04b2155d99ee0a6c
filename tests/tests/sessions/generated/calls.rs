//! The calls that the generator draws: those of the conversation files and the command table, and those about a client's state.

use fastrand::Rng;
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::{DatabaseUse, Flags, Run, internal};
use redoubt_commands::table::{self, Command};
use redoubt_tests::conversation::{self, StepAction};
use redoubt_tests::words::split;

/// Tags in the first, the second and the third shard of a cluster.
pub(super) const TAGS: [&str; 3] = ["{b}", "{c}", "{a}"];

/// The sizes at which the server takes another path with a request or a reply, bytes.
const SIZES: [usize; 6] = [512, 8 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20];

/// The way in which a reply is compared with that of a single server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    Exact,
    Unordered,
    /// Both are errors, or neither is.
    Kind,
}

/// A call, and what its client expects.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) words: Vec<Vec<u8>>,
    pub(super) rule: Rule,
    /// False under CLIENT REPLY OFF or SKIP.
    pub(super) has_reply: bool,
}

impl Call {
    pub(super) fn of(line: &str) -> Call {
        Call { words: split(line).unwrap(), rule: Rule::Exact, has_reply: true }
    }

    pub(super) fn by(self, rule: Rule) -> Call {
        Call { rule, ..self }
    }

    pub(super) fn muted(self) -> Call {
        Call { has_reply: false, ..self }
    }

    /// True if the call begins with these words.
    pub(super) fn is(&self, start: &str) -> bool {
        start
            .split(' ')
            .enumerate()
            .all(|(at, word)| self.words.get(at).is_some_and(|own| own.eq_ignore_ascii_case(word.as_bytes())))
    }

    pub(super) fn shown(&self) -> String {
        let word = |word: &Vec<u8>| match word.len() {
            ..=90 => word.escape_ascii().to_string(),
            len => format!("({len} bytes)"),
        };
        Vec::from_iter(self.words.iter().take(20).map(word)).join(" ")
    }
}

/// A call on keys from a conversation file or the table, with the places of its keys.
struct KeyedCall {
    call: Call,
    keys: Vec<usize>,
    blocks: bool,
}

impl KeyedCall {
    /// Returns `None` unless two servers that run the call at different times get the same data.
    fn new(words: Vec<Vec<u8>>) -> Option<KeyedCall> {
        let slices = Vec::from_iter(words.iter().map(Vec::as_slice));
        let args = Args::new(&slices);
        let command = table::find(&args).ok().filter(|command| is_repeatable(command, &slices))?;
        let mut keys = KeyList::new();
        if command.check_arity(args.len()).is_ok() {
            keys_of(command.spec, &args, &mut keys).ok()?;
        }
        let has_tip = |tip| command.spec.tips.contains(&tip);
        let rule = match command.parent.is_some() || has_tip("nondeterministic_output") {
            true => Rule::Kind,
            false if has_tip("nondeterministic_output_order") => Rule::Unordered,
            false => Rule::Exact,
        };
        let keys = Vec::from_iter(keys.iter().map(|key| key.index));
        let blocks = command.spec.flags.has(Flags::BLOCKING);
        Some(KeyedCall { call: Call { words, rule, has_reply: true }, keys, blocks })
    }

    fn with_tag(&self, tag: &str) -> Call {
        let mut call = self.call.clone();
        for (at, word) in call.words.iter_mut().enumerate().filter(|(at, _)| self.keys.contains(at)) {
            *word = [tag.as_bytes(), &self.call.words[at]].concat();
        }
        call
    }
}

/// True for a call on named keys whose effect depends on neither the clock nor chance, and that builds no huge value.
fn is_repeatable(command: &Command, words: &[&[u8]]) -> bool {
    const TIMED: [&str; 8] = ["EX", "PX", "EXAT", "PXAT", "*", "CLAIM", "IDLE", "RETENTION"];
    const BEYOND_ITS_KEYS: Flags = internal::ALL_PARTITIONS
        .with(internal::SEARCHES)
        .with(internal::ONLY_STREAM)
        .with(internal::ONLY_NODES);
    let (spec, name) = (command.spec, command.full_name);
    let is_huge = |word: &&[u8]| {
        str::from_utf8(word)
            .ok()
            .and_then(|text| text.parse::<f64>().ok())
            .is_some_and(|number| number.abs() > 1e5)
    };
    let is_timed = |word: &&[u8]| TIMED.iter().any(|timed| word.eq_ignore_ascii_case(timed.as_bytes()));
    // `XADD *` and `XREAD` are judged by their words.
    let draws = spec.tips.contains(&"nondeterministic_output") && name != "xadd";
    let has_timeout = ["expire", "setex", "restore", "claim", "ts.incrby", "ts.decrby"]
        .iter()
        .any(|part| name.contains(part));
    let has_chance = ["top", "vector", "cf", "cuckoo"].iter().any(|group| command.group.starts_with(group));
    matches!(spec.run, Run::Data(_))
        && !spec.keys.is_empty()
        && !spec.flags.any(BEYOND_ITS_KEYS)
        && !has_chance
        // A cluster has one database.
        && matches!(spec.databases, DatabaseUse::Selected)
        && words.iter().all(|word| word.len() < 1000)
        && (!spec.is_write()
            || !(draws || has_timeout || words.iter().any(|word| is_huge(word) || is_timed(word))))
}

/// The calls on data of each conversation file, and made-up ones for each row of the table.
pub(super) struct Corpus(Vec<Vec<KeyedCall>>);

impl Corpus {
    pub(super) fn load(rng: &mut Rng) -> Corpus {
        let calls_of = |path: &std::path::PathBuf| {
            let steps = conversation::load(path).unwrap().steps.into_iter();
            Vec::from_iter(steps.filter_map(|step| match step.action {
                StepAction::Call(words, _) | StepAction::Send(words) => KeyedCall::new(words),
                _ => None,
            }))
        };
        let mut files =
            Vec::from_iter(conversation::find(&conversation::cases_dir()).unwrap().iter().map(calls_of));
        for command in table::table().commands().iter().filter(|command| command.parent.is_none()) {
            let mut made_up = || {
                let count = command.spec.arity.unsigned_abs() + rng.u16(..2);
                let words = (1..count).map(|_| ["k", "k", "l", "1", "0", "-1", "a"][rng.usize(..7)]);
                KeyedCall::new([command.full_name].into_iter().chain(words).map(Vec::from).collect())
            };
            files.push(Vec::from_iter((0..3).filter_map(|_| made_up())));
        }
        files.retain(|calls| !calls.is_empty());
        assert!(files.len() > 400, "only {} groups of calls", files.len());
        Corpus(files)
    }

    /// Returns the start of one file's calls, on fresh keys under a tag. Blocking calls are left out unless they are `queued`.
    pub(super) fn draw(&self, rng: &mut Rng, tag: &str, queued: bool) -> Vec<Call> {
        let (file, tag) = (&self.0[rng.usize(..self.0.len())], format!("{tag}{}:", rng.u8(..20)));
        let calls = file.iter().take(rng.usize(1..40)).filter(|call| queued || !call.blocks);
        calls.map(|call| call.with_tag(&tag)).collect()
    }
}

/// Returns one of the keys whose invalidations are checked.
pub(super) fn counter(rng: &mut Rng, tag: &str) -> String {
    format!("{tag}{}", ["own1", "own2", "other"][rng.usize(..3)])
}

/// Returns a call with a value of about one of `SIZES`. Its reply is that large only if `reads`.
pub(super) fn sized(rng: &mut Rng, tag: &str, reads: bool) -> Call {
    let value = vec![rng.alphabetic() as u8; SIZES[rng.usize(..SIZES.len())] + rng.usize(..128) - 80];
    let (line, has_value) = match rng.u8(..if reads { 5 } else { 3 }) {
        0 => (format!("SET {tag}big"), true),
        1 => (format!("PFADD {tag}big-count"), true),
        2 => (format!("STRLEN {tag}big"), false),
        3 => (format!("GET {tag}big"), false),
        _ => ("ECHO".into(), true),
    };
    let mut call = Call::of(&line);
    call.words.extend(has_value.then_some(value));
    call
}

/// Returns the text of a script, and the words that follow it in a call. `serial` makes a text that no server has seen.
pub(super) fn script(rng: &mut Rng, tag: &str, serial: u32, has_keys: bool) -> (String, String) {
    let (key, kind) = (counter(rng, tag), rng.u8(..if has_keys { 1 } else { 3 }));
    let (body, rest) = match kind {
        0 => ("redis.call('incr', KEYS[1])", format!("1 {key}")),
        1 => ("redis.call('incr', ARGV[2])", format!("0 first {key}")),
        _ => ("#redis.call('keys', KEYS[1] .. 'own*')", format!("1 {tag}")),
    };
    (format!("return {body} -- {serial}"), rest)
}

/// Calls that change a client's state on its own node.
pub(super) const OF_STATE: [&str; 14] = [
    "HELLO 2",
    "HELLO 3",
    "HELLO 3",
    "RESET",
    "AUTH limited x",
    "AUTH limited x",
    "AUTH default x",
    "AUTH nobody x",
    "CLIENT SETNAME name",
    "CLIENT GETNAME",
    "CLIENT NO-TOUCH ON",
    "SUBSCRIBE quiet",
    "UNSUBSCRIBE quiet",
    "UNSUBSCRIBE quiet",
];

pub(super) const OF_TRACKING: [&str; 8] = [
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON OPTOUT",
    "CLIENT TRACKING ON NOLOOP",
    "CLIENT TRACKING OFF",
    "CLIENT CACHING YES",
    "CLIENT CACHING NO",
];

/// The rights that the user `limited` loses in turn.
pub(super) const WITHDRAWN: [&str; 8] =
    ["+get", "-multi", "-multi", "-exec", "-incr", "-@read", "-@blocking", "resetkeys ~*own*"];
