//! Draws a client's next pipeline, from the calls that docs/forwarding.md and docs/one-server.md promise for its state.

use super::calls::{self, Call, Corpus, Rule, TAGS};
use super::twins::Twins;
use fastrand::Rng;
use redoubt_tests::client::encode;

/// The facts about the deployment that limit a pipeline.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) is_cluster: bool,
    /// True while a primary may be lost, when the manual leaves the outcome of some calls open.
    pub(super) is_crashing: bool,
    /// True for the client of a witness.
    pub(super) is_witness: bool,
}

/// The source of calls, with the scripts and messages so far.
pub(super) struct PipelineMaker {
    pub(super) rng: Rng,
    corpus: Corpus,
    /// The hashes of scripts that take one key, and that some node has run.
    pub(super) hashes: Vec<String>,
    serial: u32,
}

impl PipelineMaker {
    pub(super) fn new(mut rng: Rng) -> PipelineMaker {
        PipelineMaker { corpus: Corpus::load(&mut rng), rng, hashes: Vec::new(), serial: 0 }
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.usize(..all.len())]
    }

    pub(super) fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    /// Returns calls that may be queued in a transaction, and that are if `queued`.
    fn on_data(&mut self, (client, limits): (&Twins, Limits), tag: &str, queued: bool) -> Vec<Call> {
        let (key, serial) = (calls::counter(&mut self.rng, tag), self.next_serial());
        let line = match self.rng.u8(..16) {
            0..=2 => return self.corpus.draw(&mut self.rng, tag, queued),
            3 => return vec![calls::sized(&mut self.rng, tag, !limits.is_crashing)],
            4 => return vec![Call::of(&format!("INCR {key}")); self.rng.usize(..300)],
            5..=7 => format!("GET {key}"),
            8 => {
                let (text, rest) = calls::script(&mut self.rng, tag, serial % 3, client.sees_shards);
                format!("EVAL \"{text}\" {rest}")
            }
            9 | 10 if !client.sees_shards && !self.hashes.is_empty() => {
                format!(
                    "EVALSHA {} 1 {key}",
                    self.hashes[self.hashes.len().saturating_sub(self.rng.usize(1..4))]
                )
            }
            11 => return vec![Call::of(&format!("SPUBLISH {tag}news {serial}")).by(Rule::Kind)],
            12 => format!("SET {tag}event {serial}"),
            13 if !limits.is_cluster => format!("SELECT {}", self.pick(&[0, 0, 1, 99])),
            14 => self.pick(&["ECHO text", "NOSUCH command", "GET"]).into(),
            _ => format!("INCR {key}"),
        };
        vec![Call::of(&line)]
    }

    /// Returns a call for a client that is in no transaction.
    fn outside_of_multi(&mut self, (client, limits): (&Twins, Limits)) -> Call {
        let serial = self.next_serial();
        match self.rng.u8(..12) {
            0..=3 => {
                let call = Call::of(self.pick(&calls::OF_STATE));
                if call.is("HELLO") { call.by(Rule::Kind) } else { call }
            }
            4..=6 if !client.sees_shards && !limits.is_witness => Call::of(self.pick(&calls::OF_TRACKING)),
            7 if !(limits.is_cluster && limits.is_crashing) => {
                // The messages of different shards may interleave in any order.
                let origin = if limits.is_cluster { client.node } else { 0 };
                Call::of(&format!("PUBLISH news {serial}@{origin}")).by(Rule::Kind)
            }
            8 => Call::of(self.pick(&["INFO", "SLOWLOG LEN", "CLIENT LIST", "WAIT 0 0"])).by(Rule::Kind),
            9 if !client.sees_shards => Call::of("KEYS *own*").by(Rule::Unordered),
            // As in Redis, a cluster looks at the slots before it refuses the call of a subscriber.
            10 if !client.sees_shards => Call::of("MGET {a}own1 {b}own1 {c}own2"),
            11 if !client.sees_shards && self.rng.bool() => {
                Call::of("SCAN 0 MATCH *own* COUNT 100000").by(Rule::Unordered)
            }
            _ => Call::of("PING"),
        }
    }

    fn transaction(&mut self, of: (&Twins, Limits), tag: &str) -> Vec<Call> {
        let mut calls = vec![Call::of("MULTI")];
        // A blocking call would wait if MULTI is refused, as it is to a user who lacks the right.
        (0..self.rng.usize(..4)).for_each(|_| calls.extend(self.on_data(of, tag, false)));
        calls.push(Call::of(self.pick(&["EXEC", "EXEC", "EXEC", "DISCARD"])));
        calls
    }

    /// Returns calls without replies, and a last one with a reply.
    fn muted(&mut self, of: (&Twins, Limits), tag: &str) -> Vec<Call> {
        let mut calls = match self.rng.u8(..8) {
            // Both wait, and end by their timeouts.
            0 => vec![Call::of("WAIT 9 1")],
            1 => vec![Call::of(&format!("BLPOP {tag}own-empty 0.001"))],
            2..=4 => self.transaction(of, tag),
            _ => self.on_data(of, tag, false),
        };
        let is_skipped = calls.len() == 1 && self.rng.bool();
        calls.insert(0, Call::of(if is_skipped { "CLIENT REPLY SKIP" } else { "CLIENT REPLY OFF" }));
        let last = Call::of(if is_skipped { "ECHO after" } else { "CLIENT REPLY ON" });
        calls.into_iter().map(Call::muted).chain([last]).collect()
    }

    /// Returns the client's next pipeline. It may end inside a transaction, or with watched keys.
    pub(super) fn draw(&mut self, client: &mut Twins, limits: Limits) -> Vec<Call> {
        if client.multi.is_some() {
            let mut calls = self.on_data((client, limits), client.tag, true);
            calls.extend(self.rng.bool().then(|| Call::of(self.pick(&["EXEC", "EXEC", "EXEC", "DISCARD"]))));
            return calls;
        }
        if !client.watches {
            client.tag = self.pick(&TAGS);
        }
        let (of, mut calls) = ((&*client, limits), Vec::new());
        if !client.watches && !client.is_subscribed && !client.may_be_closed && self.rng.u8(..8) == 0 {
            return self.muted(of, client.tag);
        }
        for _ in 0..self.rng.usize(..6) {
            let tag = if client.watches { client.tag } else { self.pick(&TAGS) };
            match self.rng.u8(..6) {
                0 => calls.extend(self.transaction(of, tag)),
                1 | 2 => calls.push(self.outside_of_multi(of)),
                _ => calls.extend(self.on_data(of, tag, false)),
            }
        }
        let watch = format!("WATCH {}", calls::counter(&mut self.rng, client.tag));
        let ends: [&[&str]; 6] =
            [&[&watch], &[&watch, "MULTI"], &["MULTI"], &["UNWATCH"], &["PING"], &["PING"]];
        calls.extend(self.pick(&ends).iter().map(|line| Call::of(line)));
        calls
    }

    /// Encodes calls, some of them inline, and cuts the bytes into up to `most` pieces.
    pub(super) fn pieces(&mut self, calls: &[Call], most: usize) -> Vec<Vec<u8>> {
        let is_plain = |word: &Vec<u8>| {
            (1..100).contains(&word.len())
                && word.iter().all(|byte| byte.is_ascii_alphanumeric() || b"{}".contains(byte))
        };
        let mut bytes = Vec::from_iter(calls.iter().flat_map(|call| {
            match call.words.iter().all(is_plain) && self.rng.u8(..8) == 0 {
                true => [call.words.join(&b' '), b"\r\n".to_vec()].concat(),
                false => encode(&call.words),
            }
        }));
        let mut pieces = Vec::from_iter(
            (1..self.rng.usize(1..=most)).map(|_| bytes.split_off(self.rng.usize(..=bytes.len()))),
        );
        pieces.push(bytes);
        pieces.reverse();
        pieces
    }
}
