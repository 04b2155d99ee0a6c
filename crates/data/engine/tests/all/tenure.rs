//! Calls on a primary whose tenure changes before them, or between their write and their reply.
#![allow(clippy::unwrap_used, reason = "a test may")]

use crate::guarded::{connect, run_batch};
use redoubt_config::Config;
use redoubt_engine::admission::gate::Gate;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::client::output::Output;
use redoubt_engine::core::Core;
use redoubt_engine::log::{Consumer, ReleaseGate};
use redoubt_engine::session::Flow;
use redoubt_ha::Time;
use redoubt_ha::agent::WriteAdmission;
use redoubt_locks::Mutex;
use std::sync::Arc;

const FOR_EVER: Time = Time(u64::MAX);

/// Keeps the log, and causes an event during the next append: the call has then written, and has not been answered.
#[derive(Default)]
struct AppendHook {
    frames: Mutex<Vec<u8>>,
    event: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl Consumer for AppendHook {
    fn append(&self, _: u64, frames: &[u8]) {
        self.frames.lock().extend_from_slice(frames);
        if let Some(event) = self.event.lock().take() {
            event();
        }
    }
}

/// The engine of a primary with a lease. The test plays the replicas.
struct Primary {
    core: Arc<Core>,
    gate: Arc<Gate>,
    hook: Arc<AppendHook>,
    replicas: ReleaseGate,
}

impl Primary {
    fn new() -> Primary {
        Primary::with(Config::new())
    }

    fn with(config: Config) -> Primary {
        let (gate, hook) = (Arc::new(Gate::default()), Arc::new(AppendHook::default()));
        let core = Arc::new(Core::new(config, std::sync::mpsc::channel().0, 1, Some(Arc::clone(&gate))));
        let replicas = core.log.copies_hold();
        core.log.attach(Arc::clone(&hook) as _, Some(&replicas));
        gate.serve(FOR_EVER);
        Primary { core, gate, hook, replicas }
    }

    fn during_the_next_append(&self, event: fn(&Core, &Gate)) {
        let (core, gate) = (Arc::clone(&self.core), Arc::clone(&self.gate));
        *self.hook.event.lock() = Some(Box::new(move || event(&core, &gate)));
    }

    /// Returns the gate, and makes admission look at it, as the driver does while the gate is not open.
    fn restricted_gate(&self) -> &Gate {
        self.core.situation.set(Situation::GATED, true);
        &self.gate
    }

    fn run(&self, calls: &[&str]) -> (Output, Flow) {
        run_batch(&mut connect(&self.core), calls)
    }

    fn log(&self) -> String {
        String::from_utf8(self.hook.frames.lock().clone()).unwrap()
    }

    /// Returns the part of the output that may be sent now.
    fn sendable(&self, output: &mut Output) -> String {
        String::from_utf8(output.sendable(self.core.log.released()).to_vec()).unwrap()
    }
}

#[test]
fn a_write_is_not_answered_if_the_tenure_ends_before_its_reply() {
    let events: [fn(&Core, &Gate); 2] =
        [|_, gate| gate.fence(), |core, _| core.situation.set(Situation::TORN, true)];
    for event in events {
        let primary = Primary::new();
        assert_eq!(primary.run(&["SET k 1"]).1, Flow::Continue);
        primary.during_the_next_append(event);
        assert_eq!(primary.run(&["SET k 2"]).1, Flow::Fenced);
    }
}

#[test]
fn a_write_whose_lease_runs_out_is_answered_only_with_the_next_lease() {
    let primary = Primary::new();
    primary.during_the_next_append(|_, gate| _ = gate.serve(Time(0)));
    let (mut output, flow) = primary.run(&["SET k 1"]);
    primary.replicas.release(primary.core.log.end());
    assert_eq!((flow, primary.sendable(&mut output).as_str()), (Flow::LeaseExpired, ""));
    primary.gate.serve(FOR_EVER);
    primary.core.log.leased(primary.gate.leases());
    assert_eq!(primary.sendable(&mut output), "+OK\r\n");
}

#[test]
fn a_script_that_declares_no_writes_needs_the_lease_too() {
    let primary = Primary::new();
    // Any condition that refuses some calls makes admission look at the flags of a script.
    primary.restricted_gate().set_writes(WriteAdmission::Refused);
    primary.gate.serve(Time(0));
    let (mut output, flow) = primary.run(&["EVAL #!lua\tflags=no-writes\nreturn(redis.call('get','k')) 0"]);
    assert_eq!((flow, primary.sendable(&mut output).as_str()), (Flow::LeaseExpired, ""));
}

#[test]
fn no_write_begins_during_a_handover() {
    for (queued, call) in [(&[][..], "SET k 1"), (&["MULTI", "SET k 1"], "EXEC")] {
        let primary = Primary::new();
        let mut session = connect(&primary.core);
        run_batch(&mut session, queued);
        primary.restricted_gate().set_writes(WriteAdmission::Held);
        assert_eq!(run_batch(&mut session, &[call]).1, Flow::Wait, "{call}");
        assert_eq!(primary.log(), "", "{call}");
    }
}

#[test]
fn a_node_that_does_not_serve_runs_no_write_even_if_no_other_node_takes_it() {
    let primary = Primary::new();
    primary.restricted_gate().fence();
    let (output, _) = primary.run(&["SET k 1"]);
    assert_eq!((output.buffer.first(), primary.log().as_str()), (Some(&b'-'), ""));
}

/// The forwarding node sends a refused call and all later ones to the next primary, so they would run twice.
#[test]
fn a_forwarded_client_that_was_refused_once_gets_no_later_write_through() {
    let primary = Primary::new();
    let mut forwarded = connect(&primary.core);
    forwarded.cut_off();
    run_batch(&mut forwarded, &["INCR k"]);
    assert_eq!(primary.log(), "");
}

#[test]
fn a_blocked_client_is_served_with_an_entry_in_the_log_and_within_the_tenure() {
    for is_fenced in [false, true] {
        let primary = Primary::new();
        let mut blocked = connect(&primary.core);
        assert_eq!(run_batch(&mut blocked, &["BLPOP jobs 0"]).1, Flow::Wait);
        if is_fenced {
            primary.during_the_next_append(|_, gate| gate.fence());
        }
        primary.run(&["RPUSH jobs one"]);
        assert!(primary.log().contains("LPOP"), "{}", primary.log());
        assert_eq!(blocked.client().mailbox.has_kill(), is_fenced);
    }
}

/// A client that is told of a script sends EVALSHA, also to the next primary.
#[test]
fn a_script_is_shown_only_when_the_replicas_have_it() {
    let primary = Primary::new();
    primary.run(&["SCRIPT LOAD return(1)"]);
    let (mut output, _) =
        primary.run(&[&format!("SCRIPT EXISTS {}", redoubt_script::sha1_hex(b"return(1)"))]);
    assert_eq!(primary.sendable(&mut output), "");
    primary.replicas.release(primary.core.log.end());
    assert_eq!(primary.sendable(&mut output), "*1\r\n:1\r\n");
}

/// Its next primary would otherwise accept its offset, although it lacks keys.
#[test]
fn a_primary_that_is_demoted_while_it_evicts_logs_every_key_that_it_removes() {
    for (ignores_maxmemory, evicted) in [("yes", 1), ("no", 3)] {
        let config = Config::new().with("maxmemory-policy", "allkeys-random").unwrap();
        let primary = Primary::with(config.with("replica-ignore-maxmemory", ignores_maxmemory).unwrap());
        primary.run(&["MSET a 1 b 1 c 1"]);
        primary.core.memory.set_limit(1);
        primary.core.memory.credit(-(1 << 40));
        primary.during_the_next_append(|core, _| core.situation.set(Situation::FOLLOWS, true));
        let (output, _) = primary.run(&["EXISTS a b c"]);
        let left = String::from_utf8(output.buffer).unwrap();
        assert_eq!((primary.log().matches("DEL").count(), left), (evicted, format!(":{}\r\n", 3 - evicted)));
    }
}
