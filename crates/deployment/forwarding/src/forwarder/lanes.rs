//! Requests for several shards at once (docs/decisions/0056-one-server.md).
//!
//! Each shard has a lane: a forwarder of its own, with all its guarantees. The replies of the lanes are merged in the order of the requests.
//! While any request is under way, a slot keeps its lane, so calls on one key keep their order also when their slot moves.

use super::{ClientSide, Forwarder, Steering};
use crate::multi_shard::SpreadCall;
use crate::queue::RequestTraits;
use crate::upstream::event::UpstreamEvent;
use redoubt_engine::client::flag;
use redoubt_engine::client::output::{self, Output};
use redoubt_ha::ShardId;
use redoubt_ha::topology::Topology;
use redoubt_resp::ReplyScanner;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

/// Bytes of replies beyond which a lane waits until those of earlier requests have come from other lanes.
const AHEAD_BYTES_MAX: usize = 1024 * 1024;

/// The forwarder for the requests of one shard, and the replies that it has brought.
struct ShardLane {
    shard: Option<ShardId>,
    forwarder: Forwarder,
    replies: Output,
    scanner: ReplyScanner,
    /// Bytes of `replies` that were passed on.
    taken: usize,
}

/// A client's lanes.
#[derive(Default)]
pub(super) struct ShardLanes {
    lanes: Vec<ShardLane>,
    /// The lane of each unanswered request, oldest first.
    order: VecDeque<usize>,
    /// The assignment of slots by which those requests got their lanes.
    topology: Option<Arc<Topology>>,
    /// True if the client has got the start of the oldest request's reply.
    pub(super) is_within_reply: bool,
    /// The lane of the event that `poll` has returned.
    pub(super) polled: Option<usize>,
    /// The call whose parts are under way, with their replies so far.
    pub(super) spread: Option<Box<(SpreadCall, Vec<u8>)>>,
}

impl ShardLanes {
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.order.is_empty()
    }

    /// Returns the number of unanswered requests.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// True unless slots have moved since the oldest unanswered request. Further requests then wait for its reply.
    pub(super) fn takes_more(&self, topology: &Arc<Topology>) -> bool {
        let is_same = |own: &Arc<Topology>| Arc::ptr_eq(own, topology) || own.slots == topology.slots;
        self.is_idle() || self.topology.as_ref().is_some_and(is_same)
    }

    #[inline]
    pub(super) fn forwarders(&self) -> impl Iterator<Item = &Forwarder> {
        self.lanes.iter().map(|lane| &lane.forwarder)
    }

    #[inline]
    pub(super) fn forwarders_mut(&mut self) -> impl Iterator<Item = &mut Forwarder> {
        self.lanes.iter_mut().map(|lane| &mut lane.forwarder)
    }

    pub(super) fn memory(&self) -> usize {
        let lanes = self.lanes.iter().map(|lane| lane.forwarder.memory() + lane.replies.memory());
        lanes.chain(self.spread.as_ref().map(|spread| spread.0.memory() + spread.1.capacity())).sum()
    }

    fn has_room(&self, number: usize) -> bool {
        self.order.front() == Some(&number) || self.lanes[number].replies.pending() < AHEAD_BYTES_MAX
    }

    /// Waits for any lane. Reads only if there is `room` for replies.
    #[inline]
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, room: bool) -> Poll<UpstreamEvent> {
        for number in 0..self.lanes.len() {
            let room = room && self.has_room(number);
            if let Poll::Ready(event) = self.lanes[number].forwarder.upstreams.poll(cx, room) {
                self.polled = Some(number);
                return Poll::Ready(event);
            }
        }
        Poll::Pending
    }

    /// Moves the replies that are next in order to the call whose parts they answer, or else to `out` if the client wants them.
    fn merge(&mut self, out: Option<&mut Vec<u8>>) {
        let is_for_client = self.spread.is_none() && out.is_some();
        let mut out = self.spread.as_mut().map(|spread| &mut spread.1).or(out);
        while let Some(lane) = self.order.front().map(|number| &mut self.lanes[*number]) {
            let is_whole = matches!(lane.scanner.next(&lane.replies.buffer), Ok(Some(_)));
            // A lane has the start of a reply only if that is too large to wait for.
            let (start, end) = (std::mem::replace(&mut lane.taken, lane.scanner.at()), lane.scanner.at());
            out.iter_mut().for_each(|out| out.extend_from_slice(&lane.replies.buffer[start..end]));
            self.is_within_reply = is_for_client && !is_whole && (self.is_within_reply || start < end);
            if !is_whole {
                break;
            }
            self.order.pop_front();
        }
        for lane in self.lanes.iter_mut().filter(|lane| lane.taken > 0) {
            if lane.taken == lane.replies.buffer.len() {
                output::empty(&mut lane.replies.buffer);
            } else {
                lane.replies.buffer.drain(..lane.taken);
            }
            lane.scanner.rebase(std::mem::take(&mut lane.taken));
        }
    }
}

impl Forwarder {
    /// Queues a request in the lane of its slot. It must get exactly one reply.
    pub(super) fn send_in_lane(&mut self, request: &[u8], traits: RequestTraits) {
        let ShardLanes { lanes, order, topology, .. } = &mut self.lanes;
        if order.is_empty() {
            let now = topology.insert(Arc::clone(&self.upstreams.view().topology));
            lanes.retain(|lane| lane.shard.is_some_and(|shard| now.shards.contains_key(&shard)));
        }
        let shard = topology.as_ref().zip(traits.slot).and_then(|(topology, slot)| topology.owner_of(slot));
        let number = lanes.iter().position(|lane| lane.shard == shard).unwrap_or_else(|| {
            let forwarder = Forwarder::over(&self.context, self.upstreams.sibling(), true);
            lanes.push(ShardLane {
                shard,
                forwarder,
                replies: Output::default(),
                scanner: ReplyScanner::default(),
                taken: 0,
            });
            lanes.len() - 1
        });
        let lane = &mut lanes[number].forwarder;
        if lane.is_idle() {
            lane.upstreams.aim(traits.slot);
            lane.note_local_call();
        }
        lane.upstreams.queue_mut().push(request, traits);
        order.push_back(number);
    }

    /// Sends the next parts of a call that several shards run, or answers it if none are left. `replies`: those to its last parts.
    pub(super) fn send_parts(&mut self, mut call: SpreadCall, replies: &[u8], client: &mut ClientSide<'_>) {
        let at_once = client.session.client().has(flag::ONE_SERVER);
        let requests = call.next_requests(replies, &self.upstreams.view().topology, at_once, Instant::now());
        if requests.is_empty() {
            Forwarder::reply(client).into_iter().for_each(|mut reply| call.answer(&mut reply));
            return self.end_call(client);
        }
        requests.iter().for_each(|(request, traits)| self.send_in_lane(request, *traits));
        self.lanes.spread = Some(Box::new((call, Vec::new())));
    }

    /// Calls `work` for each lane, with its number and with the lane's own output, and then passes replies on. False if `work` has
    /// returned that, so that the client must be disconnected.
    pub(super) fn in_lanes(
        &mut self,
        client: &mut ClientSide<'_>,
        mut work: impl FnMut(usize, &mut Forwarder, &mut ClientSide<'_>) -> bool,
    ) -> bool {
        let goes_on = self.lanes.lanes.iter_mut().enumerate().all(|(number, lane)| {
            let mut side =
                ClientSide { session: client.session, state: client.state, output: &mut lane.replies };
            work(number, &mut lane.forwarder, &mut side)
        });
        self.lanes.merge((!client.session.mutes()).then_some(&mut client.output.buffer));
        if self.lanes.is_idle()
            && let Some(spread) = self.lanes.spread.take()
        {
            self.send_parts(spread.0, &spread.1, client);
        }
        goes_on
    }

    /// Has each lane follow the deployment. False if the client must be disconnected.
    #[inline]
    pub(super) fn steer_lanes(&mut self, client: &mut ClientSide<'_>, is_held_up: bool) -> bool {
        while !self.lanes.lanes.is_empty() {
            let (head, was_spreading) = (self.lanes.order.front().copied(), self.lanes.spread.is_some());
            // Other parts of a call for several shards may have run, so none is left out.
            let (has_input_ended, mut is_all_answered) = (self.has_input_ended && !was_spreading, true);
            let goes_on = self.in_lanes(client, |number, lane, side| {
                let waits = head != Some(number) && side.output.pending() >= AHEAD_BYTES_MAX;
                lane.has_input_ended = has_input_ended;
                let stays = lane.steer(side, is_held_up || waits) == Steering::Stay;
                is_all_answered &= lane.is_idle();
                stays
            });
            // Errors may have answered all parts, and the next ones need their way too.
            if !(goes_on && was_spreading && is_all_answered) {
                return goes_on;
            }
        }
        true
    }

    /// True if the client has lanes, and is likely to use them again.
    pub(super) fn keeps_lanes(&self, client: &ClientSide<'_>) -> bool {
        !self.lanes.lanes.is_empty() && client.session.client().has(flag::ONE_SERVER)
    }
}
