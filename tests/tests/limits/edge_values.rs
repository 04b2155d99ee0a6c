//! Calls with edge values: made from the syntax in the command table, or from the calls of a conversation file.

use fastrand::Rng;
use redoubt_commands::spec::{Arg, ArgKind};
use redoubt_commands::table::Command;
use redoubt_tests::random::template::CallWords;

const INTEGERS: &str = "0 -1 127 128 255 256 65535 65536 1000000 2147483647 2147483648 -2147483649 4294967295 4294967296 \
    281474976710655 281474976710656 9007199254740993 4611686018427387904 9223372036854775806 9223372036854775807 \
    9223372036854775808 -9223372036854775807 -9223372036854775808 18446744073709551614 18446744073709551615 18446744073709551616";
const DOUBLES: &str = "0 -0 nan inf -inf 1e308 -1e308 1e309 5e-324 1e-300 3.4e38 -3.4e38 1e39 0.9999999999999999 1e-9 (1 (inf 1e17";
const STREAM_IDS: &str = "0 0-0 1-1 2 5-* * - + $ > (1 18446744073709551615-18446744073709551615 18446744073709551615-* \
    9223372036854775808-0 99999999999999-18446744073709551615";
const PATHS: &str = "$ . $.a $.n $.s $.l $.l[0] $.l[-1] $.f[1] $.f[*] $..* $..l $.l[0,0,0] $.o.x $.o.y .l $.* $[?(@>0)] $..[?(@=~\"a\")] \
    $.l.sum() $..*~ $[\"\\u00e9\"] $.l[::9223372036854775807] $.o[\"a\\\\\"]";
const DOCUMENTS: &str = "1 -1 1.5 1e308 -0.0 65520 18446744073709551615 -9223372036854775808 null true \"a\" \"\\u0000\" \"\\ud800\" [] {} \
    [1,2,3] [1e308,1e308,1e308,1e308] {\"a\":null} {\"x\":{\"y\":[1]}} {\"\":1,\"\":2}";

fn one_of(words: &str, rng: &mut Rng) -> Vec<u8> {
    rng.choice(words.split(' ').collect::<Vec<_>>()).unwrap().into()
}

/// Returns a word that is empty, huge, not UTF-8, deeply nested, or a number or an id at the end of its range.
pub(super) fn edge(rng: &mut Rng) -> Vec<u8> {
    let depth = rng.choice([2, 31, 125, 126, 127, 128, 3000, 20_000]).unwrap();
    let nested = |open: &str, inner: &str, close: &str| {
        [&open.repeat(depth), inner, &close.repeat(depth)].concat().into()
    };
    match rng.u8(..24) {
        0 => Vec::new(),
        1 => vec![rng.choice(*b"a*0\xff\\([").unwrap(); rng.choice([65, 9000, 70_000]).unwrap()],
        2 => rng
            .choice([&b"caf\xe9"[..], b"\0", b"a\r\nb", b"$[\"\xff\"]", b"\"\xff\"", b"\xff\xff\x7f\x7f"])
            .unwrap()
            .into(),
        3 => nested("[", "1", "]"),
        4 => nested("{\"a\":", "{}", "}"),
        5 => nested(rng.choice(["(", "-", "!", "~", "abs("]).unwrap(), "1", rng.choice([")", ""]).unwrap()),
        6 => ["$", &rng.choice([".a", "[0]", "..*", "..[?(@)]", "[0,0]", "[*]"]).unwrap().repeat(depth)]
            .concat()
            .into(),
        7 => (0..rng.usize(1..40)).map(|_| rng.u8(..)).collect(),
        8 | 9 => one_of(STREAM_IDS, rng),
        10 => one_of(PATHS, rng),
        11 => one_of(DOCUMENTS, rng),
        12..17 => one_of(DOUBLES, rng),
        _ => one_of(INTEGERS, rng),
    }
}

/// Replaces a word of a call by an edge value, damages some bytes of one, or repeats the last words thousands of times.
pub(super) fn mutate(words: &mut CallWords, rng: &mut Rng) {
    if words.len() < 3 {
        return;
    }
    let at = rng.usize(2..words.len());
    match rng.u8(..16) {
        0 if words[at..].iter().map(Vec::len).sum::<usize>() < 40 => {
            let tail = words[at..].to_vec();
            (0..rng.usize(1000..3000)).for_each(|_| words.extend_from_slice(&tail));
        }
        1..4 if words[at].len() >= 8 => {
            let (from, number) =
                (rng.usize(..=words[at].len() - 8), [0, 1, u64::MAX, 2f64.to_bits(), f64::MAX.to_bits()]);
            words[at][from..from + 8].copy_from_slice(&rng.choice(number).unwrap().to_le_bytes());
        }
        _ => words[at] = edge(rng),
    }
}

/// Makes one call from the syntax of its command.
pub(super) struct CallMaker<'m> {
    rng: &'m mut Rng,
    /// The key whose value has the type that the command wants.
    key: &'m str,
    words: CallWords,
    /// Position of a number that counts the next repeated argument.
    counter: Option<usize>,
}

impl CallMaker<'_> {
    pub(super) fn call(command: &Command, key: &str, rng: &mut Rng) -> CallWords {
        let words = command.full_name.split('|').map(Vec::from).collect();
        let mut maker = CallMaker { rng, key, words, counter: None };
        maker.all(command.spec.doc.args);
        maker.words
    }

    fn all(&mut self, args: &[Arg]) {
        for arg in args {
            if !arg.optional || self.rng.u8(..3) == 0 {
                self.repeated(arg);
            }
        }
    }

    fn repeated(&mut self, arg: &Arg) {
        let count = match self.rng.u8(..60) {
            _ if !arg.multiple => 1,
            0 if self.words.len() < 20 && arg.args.iter().all(|inner| !inner.multiple) => {
                self.rng.usize(1000..3000)
            }
            _ => self.rng.usize(1..4),
        };
        if let Some(at) = self.counter.take_if(|_| arg.multiple) {
            self.words[at] = count.to_string().into();
        }
        for round in 0..count {
            if !arg.token.is_empty() && (round == 0 || arg.multiple_token) {
                self.words.push(arg.token.into());
            }
            self.once(arg, count < 10);
        }
    }

    fn once(&mut self, arg: &Arg, may_be_edge: bool) {
        let is_edge = self.rng.u8(..4) == 0;
        let word = match arg.kind {
            ArgKind::PureToken => return,
            ArgKind::Block if !may_be_edge => {
                return arg.args.iter().for_each(|inner| self.once(inner, false));
            }
            ArgKind::Block => return self.all(arg.args),
            ArgKind::OneOf => {
                let chosen = self.rng.choice(arg.args).unwrap();
                return self.repeated(chosen);
            }
            ArgKind::Key if is_edge => one_of("new other string list", self.rng),
            ArgKind::Key => self.key.into(),
            ArgKind::Integer | ArgKind::UnixTime if is_edge => one_of(INTEGERS, self.rng),
            ArgKind::Double if is_edge => one_of(DOUBLES, self.rng),
            _ if is_edge && may_be_edge => edge(self.rng),
            ArgKind::Integer | ArgKind::UnixTime => one_of("1 2 3 0 10", self.rng),
            ArgKind::Double => one_of("0.01 0.5 1 2 13.5", self.rng),
            ArgKind::String | ArgKind::Pattern => one_of(self.usual(arg.name), self.rng),
        };
        if arg.name.starts_with("num") && arg.kind == ArgKind::Integer {
            self.counter = Some(self.words.len());
        }
        self.words.push(word);
    }

    /// Returns the words that make sense for an argument of this name.
    fn usual(&self, name: &str) -> &'static str {
        match (name, self.key) {
            ("path", _) => PATHS,
            ("group" | "consumer", _) => "g",
            ("index", "search") => "index",
            ("query", _) => "* a @n:[0\t9] @t:{a} -a",
            (_, "json") => DOCUMENTS,
            ("field" | "value", "stream") => "a b",
            (_, "stream") => STREAM_IDS,
            _ => "a b 1 2 -1 - + *",
        }
    }
}
