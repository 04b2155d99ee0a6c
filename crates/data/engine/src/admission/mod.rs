//! Rules for whether a call may run now: a pure function of the call's preconditions and of the conditions that hold.
//!
//! In a deployment, `session::Host::route` chooses the node that runs a call before these rules apply.

pub mod acl;
pub mod errors;
pub mod gate;
pub mod pause;
pub mod refusal;
pub mod renames;
pub mod situation;
pub mod slots;
pub mod write_check;

use crate::admission::errors::{LOADING, MASTERDOWN, NO_REPLICAS, OBSERVES, OOM, READ_ONLY, UNSERVED};
use crate::admission::situation::Situation;
use redoubt_commands::CommandError;
use redoubt_commands::needs::Needs;

/// Decision about a call: to run, to be refused with an error, or to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionVerdict {
    /// Run the call.
    Run,
    /// Refuse the call with this error.
    Refuse(CommandError),
    /// Refuse the call with the disk's error (`Refusal::error`).
    RefuseForDisk,
    /// Refuse the call with an error that lists the commands for subscribers.
    RefuseSubscriber,
    /// Delay the call until the planned failover has ended.
    AwaitHandover,
    /// Delay the call until CLIENT PAUSE has ended.
    AwaitPause,
    /// Delay the call until the owner of imported slots is known, for a limited time.
    AwaitImport,
}

/// Rule of admission: while any of these conditions holds, calls with any of these preconditions get this verdict.
struct AdmissionRule(Situation, Needs, AdmissionVerdict);

/// All rules, in Redis's order. The first that applies decides.
static RULES: [AdmissionRule; 14] = [
    AdmissionRule(Situation::FULL, Needs::MEMORY, AdmissionVerdict::Refuse(OOM)),
    AdmissionRule(
        Situation::DISK_REFUSES,
        Needs::WRITE.union(Needs::HEALTH),
        AdmissionVerdict::RefuseForDisk,
    ),
    AdmissionRule(Situation::FEW_REPLICAS, Needs::WRITE, AdmissionVerdict::Refuse(NO_REPLICAS)),
    AdmissionRule(Situation::READ_ONLY, Needs::WRITE, AdmissionVerdict::Refuse(READ_ONLY)),
    AdmissionRule(Situation::UNLED, Needs::LOG.union(Needs::READ), AdmissionVerdict::Refuse(UNSERVED)),
    AdmissionRule(Situation::SUBSCRIBED, Needs::REPLY, AdmissionVerdict::RefuseSubscriber),
    AdmissionRule(Situation::STALE, Needs::FRESH, AdmissionVerdict::Refuse(MASTERDOWN)),
    AdmissionRule(
        Situation::LOADING.union(Situation::PARTIAL),
        Needs::LOADED,
        AdmissionVerdict::Refuse(LOADING),
    ),
    AdmissionRule(Situation::OBSERVER, Needs::LOG.union(Needs::READ), AdmissionVerdict::Refuse(OBSERVES)),
    AdmissionRule(Situation::BARRIER, Needs::LOG.union(Needs::DATA), AdmissionVerdict::AwaitHandover),
    AdmissionRule(Situation::HANDOVER, Needs::LOG, AdmissionVerdict::AwaitHandover),
    AdmissionRule(Situation::PAUSED, Needs::ANY, AdmissionVerdict::AwaitPause),
    AdmissionRule(Situation::WRITES_PAUSED, Needs::LOG, AdmissionVerdict::AwaitPause),
    AdmissionRule(Situation::FLUSHES_PAUSED, Needs::FLUSH, AdmissionVerdict::AwaitImport),
];

/// Returns the verdict of the first admission rule that matches the call's needs and the situation, or `Run` if none does.
pub fn decide(needs: Needs, situation: Situation) -> &'static AdmissionVerdict {
    first_rule(needs, situation).map_or(&AdmissionVerdict::Run, |AdmissionRule(_, _, verdict)| verdict)
}

fn first_rule(needs: Needs, situation: Situation) -> Option<&'static AdmissionRule> {
    RULES.iter().find(|AdmissionRule(when, whose, _)| situation.intersects(*when) && needs.intersects(*whose))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_commands::table::{Audience, table};

    fn all_needs() -> impl Iterator<Item = Needs> {
        (0..=Needs::all().bits()).filter_map(Needs::from_bits).map(|needs| needs | Needs::ANY)
    }

    /// Situations of up to three reasons, which is one more than any rule could tell apart.
    fn situations() -> Vec<Situation> {
        let each: Vec<Situation> = Situation::all().iter().collect();
        let mut all = vec![Situation::empty()];
        for (at, first) in each.iter().enumerate() {
            for (beside, second) in each.iter().enumerate().skip(at) {
                all.extend(each[beside..].iter().map(|third| *first | *second | *third));
            }
        }
        all
    }

    #[test]
    fn more_reasons_and_more_needs_never_let_a_call_run_that_did_not() {
        for situation in situations() {
            for needs in all_needs() {
                let runs = *decide(needs, situation) == AdmissionVerdict::Run;
                let runs_alone =
                    situation.iter().all(|reason| *decide(needs, reason) == AdmissionVerdict::Run);
                assert_eq!(runs, runs_alone, "{needs:?} in {situation:?}");
                if runs {
                    let fewer = |need| *decide(needs - need, situation) == AdmissionVerdict::Run;
                    assert!(needs.iter().all(fewer));
                }
            }
        }
    }

    #[test]
    fn a_refusal_comes_before_any_wait() {
        let waits = |verdict: &AdmissionVerdict| {
            use AdmissionVerdict::{AwaitHandover, AwaitImport, AwaitPause};
            matches!(verdict, AwaitHandover | AwaitPause | AwaitImport)
        };
        for situation in situations() {
            for needs in all_needs().filter(|needs| waits(decide(*needs, situation))) {
                for reason in situation {
                    let alone = decide(needs, reason);
                    assert!(
                        waits(alone) || *alone == AdmissionVerdict::Run,
                        "{needs:?}: {reason:?} in {situation:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn what_changes_no_data_runs_whatever_becomes_of_the_data() {
        let of_data = [
            Situation::FULL,
            Situation::DISK_REFUSES,
            Situation::FEW_REPLICAS,
            Situation::READ_ONLY,
            Situation::UNLED,
            Situation::HANDOVER,
            Situation::BARRIER,
            Situation::WRITES_PAUSED,
        ];
        let all: Situation = of_data.into_iter().collect();
        for name in ["info", "config", "client", "auth", "multi", "subscribe", "shutdown"] {
            let command =
                table().seen_by(Audience::Server).lookup(name.as_bytes()).expect("it is in the table");
            assert_eq!(*decide(command.needs, all), AdmissionVerdict::Run, "{name}");
        }
        let ping = table().seen_by(Audience::Server).lookup(b"ping").expect("it is in the table");
        assert_eq!(*decide(ping.needs, all), AdmissionVerdict::RefuseForDisk);
        assert_eq!(*decide(ping.needs, all - Situation::DISK_REFUSES), AdmissionVerdict::Run);
    }
}
