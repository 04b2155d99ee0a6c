//! The conversations of one embedded client that is kept for a whole history, and what its counters must be.

use fastrand::Rng;
use redoubt_server::{CommandWords, FromValue, Handle, LocalClient, QueryError, Value, words};
use std::time::Duration;

redoubt_effort::event_kinds! {
    /// A way in which a client adds one to both of its counters, or reads them.
    #[derive(Clone, Copy, Debug)]
    enum Conversation {
        Script,
        PipelinedTransaction,
        /// The client goes on after an error of a queued command, and leaves the verdict to EXEC.
        PatientTransaction,
        /// The client gives the transaction up at its first error.
        ImpatientTransaction,
        /// Another client changes the watched key, so EXEC must fail.
        SpoiledWatch,
        BlockingPop,
    }
}

const SCRIPT: &str = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])";

/// A client with its own database.
pub(crate) struct KeptClient<'s> {
    server: &'s Handle,
    client: LocalClient,
    database: usize,
    rng: Rng,
    /// The additions that are known to have run, and those that may have run besides.
    acknowledged: u64,
    unknown: u64,
}

impl<'s> KeptClient<'s> {
    pub(crate) fn new(server: &'s Handle, database: usize) -> KeptClient<'s> {
        let mut client = server.client().unwrap();
        client.query::<()>(words!["SELECT", database]).unwrap();
        let rng = Rng::with_seed(redoubt_effort::varied(database as u64));
        KeptClient { server, client, database, rng, acknowledged: 0, unknown: 0 }
    }

    /// Makes a call after a short pause, in which the connection may close.
    fn step<T: FromValue>(&mut self, words: CommandWords) -> Result<T, QueryError> {
        std::thread::sleep(Duration::from_millis(self.rng.u64(..20)));
        self.client.query(words)
    }

    /// Counts an addition by its outcome.
    fn count(&mut self, outcome: Result<Value, QueryError>) {
        match outcome {
            Ok(Value::Array(replies)) => {
                assert!(replies.len() == 2 && replies[0] == replies[1], "half a transaction: {replies:?}");
                self.acknowledged += 1;
            }
            Ok(Value::Int(_)) => self.acknowledged += 1,
            Err(QueryError::UnknownOutcome) => self.unknown += 1,
            Err(QueryError::Refused(_) | QueryError::TransactionLost) => {}
            other => panic!("{other:?}"),
        }
    }

    /// Has one conversation, and checks the counters. Returns true if they could be read.
    pub(crate) fn talk(&mut self) -> bool {
        let queued = [words!["INCR", "a"], words!["INCR", "b"]];
        match self.rng.choice(Conversation::ALL).unwrap() {
            Conversation::Script => {
                let outcome = self.step(words!["EVAL", SCRIPT, 2, "a", "b"]);
                self.count(outcome);
            }
            Conversation::PipelinedTransaction => {
                let commands = [&[words!["MULTI"]][..], &queued, &[words!["EXEC"]]].concat();
                let outcome = self.client.query_pipeline::<Vec<Value>>(commands);
                self.count(outcome.map(|mut replies| replies.pop().unwrap()));
            }
            kind @ (Conversation::PatientTransaction | Conversation::ImpatientTransaction) => {
                let is_patient = matches!(kind, Conversation::PatientTransaction);
                if self.step::<()>(words!["MULTI"]).is_ok()
                    && queued.into_iter().all(|command| self.step::<()>(command).is_ok() || is_patient)
                {
                    let outcome = self.step(words!["EXEC"]);
                    self.count(outcome);
                }
            }
            Conversation::SpoiledWatch => _ = self.spoil_watch(),
            Conversation::BlockingPop => {
                let outcome = self.step::<Value>(words!["BLPOP", "empty", 0.02]);
                assert!(!matches!(outcome, Ok(Value::Array(_))), "{outcome:?}");
            }
        }
        // This ends a transaction that the client has given up.
        let _ = self.client.query::<()>(["DISCARD"]);
        let _ = self.client.query::<()>(["UNWATCH"]);
        self.check()
    }

    fn spoil_watch(&mut self) -> Result<(), QueryError> {
        self.step::<()>(words!["WATCH", "watched"])?;
        let change = [words!["SELECT", self.database], words!["INCR", "watched"]];
        self.server.client().unwrap().query_pipeline::<()>(change)?;
        self.step::<()>(words!["MULTI"])?;
        self.step::<()>(words!["INCR", "a"])?;
        assert_eq!(self.step::<Value>(words!["EXEC"])?, Value::Null, "a watch was lost without a word");
        Ok(())
    }

    fn check(&mut self) -> bool {
        let Ok([a, b]) =
            self.client.query::<(Option<u64>, Option<u64>)>(["MGET", "a", "b"]).map(<[_; 2]>::from)
        else {
            return false;
        };
        assert_eq!(a, b, "a part of a transaction has run in database {}", self.database);
        let (count, possible) = (a.unwrap_or(0), self.acknowledged..=self.acknowledged + self.unknown);
        assert!(possible.contains(&count), "database {} has {count}, and not {possible:?}", self.database);
        (self.acknowledged, self.unknown) = (count, possible.end() - count);
        true
    }
}
