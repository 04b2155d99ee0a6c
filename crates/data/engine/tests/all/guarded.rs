//! A server command that panics ends its own client and nothing else, whatever it was in the middle of.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_commands::operation::ServerOp;
use redoubt_commands::table::{Audience, Command};
use redoubt_commands::{Args, CommandError};
use redoubt_config::{Config, Values};
use redoubt_engine::client::Client;
use redoubt_engine::client::output::Output;
use redoubt_engine::commit::permit::Permit;
use redoubt_engine::core::Core;
use redoubt_engine::log::Consumer;
use redoubt_engine::session::local::WorkerLocal;
use redoubt_engine::session::{
    Admission, Batch, Flow, Host, OpResult, Rights, RunStatus, Session, SessionStart,
};
use redoubt_locks::Mutex;
use redoubt_store::Value;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A server whose commands panic: LOLWUT at once, INFO after it has written a key, DEBUG while it holds all partitions.
pub(crate) struct PanickingHost;

impl Host for PanickingHost {
    fn run(
        &mut self,
        session: &mut Session,
        op: ServerOp,
        _: &Args<'_>,
        _: &Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        session.reply(batch).simple("half an answer");
        let all = session.core().keyspace.all_partitions();
        match op {
            ServerOp::Time => return Ok(RunStatus::Done),
            ServerOp::Info => {
                batch.ctx.txn.acquire(all);
                batch.ctx.txn.effects.enable(true);
                let key = batch.ctx.key(b"written");
                batch.ctx.txn.insert(&key, Value::Int(1), None);
                batch.ctx.txn.effect(&[b"SET", b"written", b"1"]);
                // The change is whole.
                batch.ctx.txn.touched = false;
            }
            ServerOp::Debug => batch.ctx.txn.acquire(all),
            _ => {}
        }
        panic!("a mistake in {op:?}");
    }

    fn route(
        &mut self,
        session: &mut Session,
        _: &'static Command,
        _: Option<u16>,
        _: &Values,
    ) -> Result<Option<Admission>, CommandError> {
        if session.is_cut_off() { Err(CommandError::text("ERR not the primary")) } else { Ok(None) }
    }

    fn looks_at_keys(&self, _: ServerOp, _: &Args<'_>) -> bool {
        false
    }

    fn emptied(&self) {}
}

/// Keeps what the log hands on.
#[derive(Default)]
struct LogCapture(Mutex<Vec<u8>>);

impl Consumer for LogCapture {
    fn append(&self, _: u64, frames: &[u8]) {
        self.0.lock().extend_from_slice(frames);
    }
}

fn core() -> Arc<Core> {
    let (garbage, _) = std::sync::mpsc::channel();
    Arc::new(Core::new(Config::new(), garbage, 1, None))
}

/// Begins the session of a new client.
pub(crate) fn connect(core: &Arc<Core>) -> Session {
    let client = Arc::new(Client::new(core.next_client_id(), String::new(), String::new(), 0, 0));
    let start = SessionStart {
        audience: Audience::Server,
        authenticated: true,
        rights: Rights::default(),
        hub: None,
    };
    Session::new(Arc::clone(core), client, start)
}

/// Runs a batch of calls, whose words have one blank between them: the output, and how the connection goes on.
pub(crate) fn run_batch(session: &mut Session, calls: &[&str]) -> (Output, Flow) {
    let (mut words, mut ranges): (Vec<&[u8]>, Vec<(usize, usize)>) = Default::default();
    for call in calls {
        let from = words.len();
        words.extend(call.split(' ').map(str::as_bytes));
        ranges.push((from, words.len()));
    }
    let (mut output, mut local) = (Output::default(), WorkerLocal::new(0, session.core()));
    let (_, flow) = session.run(&mut local, &words, &ranges, &mut output, &mut PanickingHost);
    (output, flow)
}

/// Runs a batch of calls for a new client: replies, and how the connection goes on.
fn run(core: &Arc<Core>, calls: &[&str]) -> (String, Flow) {
    let mut session = connect(core);
    let (output, flow) = run_batch(&mut session, calls);
    session.close();
    (String::from_utf8(output.buffer).unwrap(), flow)
}

#[test]
fn a_panic_ends_its_own_client_only() {
    for command in ["LOLWUT", "DEBUG it", "INFO"] {
        let core = core();
        let calls = ["SET a 1", command, "SET b 1"];
        assert_eq!(run(&core, &calls), ("+OK\r\n".into(), Flow::Close), "{command}");
        // The partitions are free, what ran before the panic stands, and what came after it never ran.
        let (replies, ..) = run(&core, &["EXISTS a", "EXISTS b", "SET a 2", "TIME"]);
        assert_eq!(replies, ":1\r\n:0\r\n+OK\r\n+half an answer\r\n", "{command}");
        assert_eq!(core.stats.panics.load(Relaxed), 1);
    }
}

#[test]
fn a_panic_leaves_no_change_that_is_not_in_the_log() {
    let (core, recorder) = (core(), Arc::new(LogCapture::default()));
    core.log.attach(Arc::clone(&recorder) as _, None);
    assert_eq!(run(&core, &["INFO"]).1, Flow::Close);
    assert_eq!(run(&core, &["GET written"]).0, "$1\r\n1\r\n");
    let log = String::from_utf8(recorder.0.lock().clone()).unwrap();
    assert!(log.ends_with("*3\r\n$3\r\nSET\r\n$7\r\nwritten\r\n$1\r\n1\r\n"), "{log:?}");
}

/// A panic inside a transaction: what the commands before it did is whole, and in the log.
#[test]
fn a_panic_in_a_transaction_ends_it() {
    let (core, recorder) = (core(), Arc::new(LogCapture::default()));
    core.log.attach(Arc::clone(&recorder) as _, None);
    let calls = ["MULTI", "SET a 1", "LOLWUT", "SET b 1", "EXEC", "PING"];
    assert_eq!(run(&core, &calls).1, Flow::Close);
    let (replies, ..) = run(&core, &["GET a", "SET c 1"]);
    let is_logged = String::from_utf8(recorder.0.lock().clone()).unwrap().contains("SET\r\n$1\r\na\r\n");
    assert_eq!((replies.as_str(), is_logged), ("$1\r\n1\r\n+OK\r\n", true));
}
