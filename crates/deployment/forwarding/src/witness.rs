//! Messages for the subscribers of a witness. It gets no replication stream, so it taps the primary's channels.

use crate::ForwardingContext;
use crate::state::any_length;
use redoubt_engine::pubsub::Delivery;
use redoubt_ha::contact::Severed;
use redoubt_ha::release::ReplyWait;
use redoubt_node::{Endpoint, Route, View};
use redoubt_replication::NodeCommand;
use redoubt_resp::{ParseStatus, RequestParser};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// The pause after a connection has failed.
const PAUSE: Duration = Duration::from_millis(50);
/// A buffer that a large message has grown beyond this is not kept.
const KEPT_BYTES: usize = 64 * 1024;

/// Passes the messages of the primary to this node's subscribers. Returns at once on any other node.
pub async fn tap_primary(context: Arc<ForwardingContext>) {
    if !context.core.values().ha.is_witness {
        return;
    }
    let ha = &context.ha;
    loop {
        let (Route::To(primary), encrypts) = (ha.view().route(), ha.peers.encrypts()) else {
            ha.until(|view| matches!(view.route(), Route::To(_))).await;
            continue;
        };
        // A former primary has all messages while it is in sync, and a change to the new one would leave a gap.
        let is_outdated = |view: &View| !view.is_in_sync(primary.node) || ha.peers.encrypts() != encrypts;
        tokio::select! {
            () = ha.until(is_outdated) => {}
            outcome = ha.while_in_contact((primary.node, Severed::Streams), tap(&context, &primary)) => {
                tracing::debug!("No messages from {}:{}: {outcome:?}", primary.host, primary.port);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn tap(context: &ForwardingContext, primary: &Endpoint) -> io::Result<()> {
    let ha = &context.ha;
    let (mut socket, mut input) =
        ha.peers.connect(primary, Some(ha.node_request(NodeCommand::Messages, &[]))).await?;
    let (mut parser, mut words, mut delivery) = (RequestParser::new(), Vec::new(), Delivery::default());
    context.core.close_listeners();
    loop {
        while let ParseStatus::Complete { .. } =
            parser.parse(&mut input, &mut words, &any_length()).map_err(io::Error::other)?
        {
            if let [kind, channel, message] = words[..] {
                let [kind, channel, message] = [kind, channel, message].map(|word| word.of(&input));
                match kind {
                    b"smessage" => {
                        context.core.hub.publish_shard(&mut delivery, channel, message, ReplyWait::default())
                    }
                    _ => context.core.hub.publish(&mut delivery, channel, message, ReplyWait::default()),
                };
            }
            words.clear();
        }
        delivery.wake_all();
        let consumed = parser.consumed();
        input.drain(..consumed);
        parser.rebase(consumed);
        if input.is_empty() {
            input.shrink_to(KEPT_BYTES);
        }
        input.reserve(KEPT_BYTES / 4);
        if socket.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}
