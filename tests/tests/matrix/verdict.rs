//! The verdict on a cell: what the client was told, against what the servers and the snapshots have.

use super::call::{ELEMENTS, HeldCall, Outcome};
use super::cell::{Kind, Route, Stage};
use super::event::{Event, RunningEvent};
use super::site::Site;
use redoubt_tests::{TestClient, TestReply};

/// The state that a write must have in a copy of the data. It is never there in part, or twice.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Present,
    Absent,
    Either,
}

/// The writes of a cell that were acknowledged.
#[derive(Clone, Copy)]
struct Acknowledged {
    /// The call itself.
    call: bool,
    /// The push that serves a blocked call.
    push: bool,
}

/// Returns the faults of each call.
pub(super) fn judge(site: &Site, running: &RunningEvent, calls: &mut [HeldCall]) -> Vec<Vec<String>> {
    let mut faults = vec![running.faults.clone(); calls.len()];
    let told: Vec<Acknowledged> = calls
        .iter_mut()
        .zip(&mut faults)
        .map(|(call, faults)| read_replies(running.event, call, faults))
        .collect();
    let primary = running.next_primary(site);
    // A pair whose primary has stopped is two servers of their own by now.
    let agree = running.heir.is_some() || site.agree(primary);
    for ((call, told), faults) in calls.iter().zip(told).zip(&mut faults) {
        let wanted = wanted(running, call, told);
        let has_push = told.push && running.event != Event::Flushall;
        let mut check = |place, mut reader: TestClient, wanted, has_push| {
            faults.extend(
                check_copy(call, &mut reader, wanted, has_push).map(|fault| format!("{fault} {place}")),
            );
        };
        let place = if running.heir.is_some() { "in the last snapshot" } else { "on the next primary" };
        check(place, site.nodes()[primary].client(), wanted, has_push);
        if let Some(heir) = running.heir {
            check("on the replica", site.nodes()[heir].client(), wanted, has_push);
        }
        if let Some(snapshot) = &running.snapshot {
            let wanted = if call.cell.stage == Stage::Committed { Wanted::Present } else { Wanted::Either };
            check("in the snapshot", snapshot.client(), wanted, false);
        }
        if !agree {
            faults.push("the replicas have other data than the primary".into());
        }
    }
    faults
}

/// Reads the replies of a cell's clients, and notes those that are wrong whatever the data are.
fn read_replies(event: Event, call: &mut HeldCall, faults: &mut Vec<String>) -> Acknowledged {
    let kind = call.cell.kind;
    if !kind.has_client() {
        return Acknowledged { call: false, push: false };
    }
    let sent = call.outcome();
    let is_acknowledged = |outcome: &Outcome| matches!(outcome, Outcome::Acknowledged(_));
    let waited = call.outcome_of_waiter(is_acknowledged(&sent));
    let told = Acknowledged {
        call: is_acknowledged(waited.as_ref().unwrap_or(&sent)),
        push: waited.is_some() && is_acknowledged(&sent),
    };
    if sent == Outcome::Silent || (told.push && waited == Some(Outcome::Silent)) {
        faults.push("the client got no reply".into());
    } else if !told.call
        && (matches!(event, Event::Pause | Event::Snapshot | Event::HalfClose)
            || (event.ends_lease() && call.cell.route == Route::Replica))
    {
        faults.push(format!(
            "the event is no reason to fail, but it ended with {:?}",
            waited.unwrap_or(sent.clone())
        ));
    }
    if let (Kind::Search, Outcome::Acknowledged(reply)) = (kind, &sent) {
        let found = reply.list()[0].int();
        if found != 2 && !(found == 0 && event == Event::Flushall) {
            faults.push(format!("the search found {found} of 2 documents"));
        }
    }
    if event == Event::HalfClose {
        let behind = call.outcome_behind();
        if behind != Outcome::Acknowledged(TestReply::Int(1)) {
            faults.push(format!("the request behind the call ended with {behind:?}"));
        }
    }
    told
}

/// Returns what the next primary must have of a call.
fn wanted(running: &RunningEvent, call: &HeldCall, told: Acknowledged) -> Wanted {
    match running.event {
        // The call had its locks before FLUSHALL was sent.
        Event::Flushall if call.cell.stage != Stage::Admitted => Wanted::Absent,
        // Their order is open, or it found nothing to work on.
        Event::Flushall if !running.came_first || call.cell.kind == Kind::Long => Wanted::Either,
        _ if told.call => Wanted::Present,
        _ => Wanted::Either,
    }
}

/// Returns what is wrong with a call's keys in one copy of the data.
fn check_copy(call: &HeldCall, reader: &mut TestClient, wanted: Wanted, has_push: bool) -> Option<String> {
    let Some((runs, elements)) = call.trace(reader) else {
        let is_back = call.cell.kind == Kind::Expiry && call.keys(reader) > 0;
        return is_back.then(|| "an expired key is alive".into());
    };
    match runs {
        [0, 0] if wanted == Wanted::Present => Some("the acknowledged write is missing".into()),
        [1, 1] if wanted == Wanted::Absent => Some("the write has outlived FLUSHALL".into()),
        [0, 0] | [1, 1] if has_push && elements != ELEMENTS => {
            Some("the acknowledged push is missing".into())
        }
        [0, 0] | [1, 1] => None,
        [first, second] => Some(format!("its two changes were made {first} and {second} times")),
    }
}
