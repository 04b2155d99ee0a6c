//! Many connections between two nodes in one socket. A client whose call waits at the primary needs a connection of its own,
//! and gets such a channel where another socket would leave no room for `maxclients` clients.
//!
//! A frame is the number of its channel, a kind and a count, and for `DATA` that many bytes. A channel has at most `WINDOW` bytes
//! under way in each direction, so one whose reader is slow holds up no other.

use crate::ForwardingContext;
use redoubt_node::Endpoint;
use redoubt_os::socket::Socket;
use redoubt_replication::NodeCommand;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, DuplexStream};
use tokio::sync::{Notify, Semaphore, mpsc, watch};

const OPEN: u8 = 0;
const DATA: u8 = 1;
/// The receiver has passed on this many more bytes.
const CREDIT: u8 = 2;
const CLOSE: u8 = 3;

const WINDOW: usize = 1024 * 1024;
/// Most bytes of a frame, and those that an idle channel keeps for the next.
const FRAME_BYTES: usize = 64 * 1024;
const IDLE_BYTES: usize = 512;

/// The multiplexer's end of a channel.
struct ChannelEnd {
    incoming: mpsc::UnboundedSender<Vec<u8>>,
    /// Bytes that may be sent.
    credit: Rc<Semaphore>,
}

impl Drop for ChannelEnd {
    fn drop(&mut self) {
        self.credit.close();
    }
}

/// The channels of one socket.
#[derive(Default)]
struct Multiplexer {
    channels: RefCell<HashMap<u32, ChannelEnd>>,
    last_number: Cell<u32>,
    unsent: RefCell<Vec<u8>>,
    has_unsent: Notify,
    is_unused: Notify,
    /// True if no further channel may use the socket: it has ended, or may be dead.
    is_retired: Cell<bool>,
    is_encrypted: bool,
}

impl Multiplexer {
    fn send(&self, number: u32, kind: u8, count: usize, bytes: &[u8]) {
        let mut unsent = self.unsent.borrow_mut();
        for part in [&number.to_be_bytes()[..], &[kind], &(count as u32).to_be_bytes(), bytes] {
            unsent.extend_from_slice(part);
        }
        self.has_unsent.notify_one();
    }

    /// Adds a channel, and returns the end for its user.
    fn add(self: &Rc<Self>, number: u32) -> DuplexStream {
        let ((own, theirs), (incoming, received)) =
            (tokio::io::duplex(FRAME_BYTES), mpsc::unbounded_channel());
        let credit = Rc::new(Semaphore::new(WINDOW));
        self.channels.borrow_mut().insert(number, ChannelEnd { incoming, credit: Rc::clone(&credit) });
        let this = Rc::clone(self);
        tokio::task::spawn_local(async move {
            let ((reader, writer), has_heard) = (tokio::io::split(own), Cell::new(false));
            tokio::select! {
                () = this.pass_out(number, reader, &credit) => {}
                () = this.pass_in(number, writer, received, &has_heard) => {}
            }
            this.close(number, has_heard.get());
        });
        theirs
    }

    /// Sends what the user writes, until it closes its end.
    async fn pass_out(&self, number: u32, mut reader: impl AsyncRead + Unpin, credit: &Semaphore) {
        let mut bytes = vec![0; IDLE_BYTES];
        while let Ok(count @ 1..) = reader.read(&mut bytes).await {
            // After the other side has closed, the user still gets what has arrived.
            if let Ok(permit) = credit.acquire_many(count as u32).await {
                permit.forget();
                self.send(number, DATA, count, &bytes[..count]);
            }
            let wanted = if count >= IDLE_BYTES { FRAME_BYTES } else { IDLE_BYTES };
            if wanted != bytes.len() {
                bytes = vec![0; wanted];
            }
        }
    }

    /// Gives the user what arrives, until the other side closes the channel.
    async fn pass_in(
        &self,
        number: u32,
        mut writer: impl AsyncWrite + Unpin,
        mut received: mpsc::UnboundedReceiver<Vec<u8>>,
        has_heard: &Cell<bool>,
    ) {
        let mut passed = 0;
        while let Some(bytes) = received.recv().await {
            has_heard.set(true);
            // A user that has gone may have left bytes for `pass_out`.
            let _ = writer.write_all(&bytes).await;
            passed += bytes.len();
            if passed >= WINDOW / 4 {
                self.send(number, CREDIT, std::mem::take(&mut passed), &[]);
            }
        }
    }

    fn close(&self, number: u32, has_heard: bool) {
        if self.channels.borrow_mut().remove(&number).is_some() {
            self.send(number, CLOSE, 0, &[]);
        }
        let is_unused = self.channels.borrow().is_empty();
        self.is_retired.set(self.is_retired.get() || is_unused || !has_heard);
        if is_unused {
            self.is_unused.notify_one();
        }
    }

    /// Exchanges frames until the socket fails. `accept` gets the channels that the other side opens.
    async fn run(self: &Rc<Self>, socket: &mut Socket, accept: impl FnMut(DuplexStream)) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(socket);
        let write = async {
            loop {
                self.has_unsent.notified().await;
                let bytes = self.unsent.take();
                writer.write_all(&bytes).await?;
            }
        };
        tokio::select! {
            outcome = write => outcome,
            outcome = self.read(BufReader::new(reader), accept) => outcome,
        }
    }

    async fn read(
        self: &Rc<Self>,
        mut reader: impl AsyncRead + Unpin,
        mut accept: impl FnMut(DuplexStream),
    ) -> io::Result<()> {
        loop {
            let (number, kind, count) =
                (reader.read_u32().await?, reader.read_u8().await?, reader.read_u32().await? as usize);
            match kind {
                OPEN => accept(self.add(number)),
                DATA if count <= FRAME_BYTES => {
                    let mut bytes = vec![0; count];
                    reader.read_exact(&mut bytes).await?;
                    // The channel may have been closed here meanwhile.
                    let _ = self.channels.borrow().get(&number).map(|end| end.incoming.send(bytes));
                }
                CREDIT if count <= WINDOW => {
                    self.channels
                        .borrow()
                        .get(&number)
                        .into_iter()
                        .for_each(|end| end.credit.add_permits(count));
                }
                CLOSE => drop(self.channels.borrow_mut().remove(&number)),
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}

/// Guard that ends the channels of a multiplexer when its socket is no longer served.
struct ServedChannels(Rc<Multiplexer>);

impl Drop for ServedChannels {
    fn drop(&mut self) {
        self.0.is_retired.set(true);
        self.0.channels.borrow_mut().clear();
    }
}

/// Serves the socket of a node that has asked for channels, and gives `accept` each that it opens.
///
/// # Errors
/// When the socket ends.
pub async fn serve_channels(socket: &mut Socket, accept: impl FnMut(DuplexStream)) -> io::Result<()> {
    let served = ServedChannels(Rc::default());
    served.0.run(socket, accept).await
}

/// A node, the multiplexer to it, and the signal that this is connected.
type KnownMultiplexer = (Endpoint, Weak<Multiplexer>, watch::Receiver<bool>);

/// A worker's multiplexers to other nodes.
#[derive(Default)]
pub(super) struct Multiplexers(RefCell<Vec<KnownMultiplexer>>);

impl Multiplexers {
    /// Opens a channel to a node. The future gives `None` if the node cannot be reached .
    pub(super) fn open(
        &self,
        context: &Arc<ForwardingContext>,
        to: &Endpoint,
    ) -> impl Future<Output = Option<Socket>> + use<> {
        let mut all = self.0.borrow_mut();
        let is_encrypted = context.ha.peers.encrypts();
        all.retain(|(_, known, _)| {
            known.upgrade().is_some_and(|known| !known.is_retired.get() && known.is_encrypted == is_encrypted)
        });
        let found = all.iter().find(|(endpoint, ..)| endpoint == to);
        let found = found.and_then(|(_, known, is_up)| Some((known.upgrade()?, is_up.clone())));
        let (multiplexer, mut is_up) = found.unwrap_or_else(|| {
            let (multiplexer, (up, is_up)) =
                (Rc::new(Multiplexer { is_encrypted, ..Multiplexer::default() }), watch::channel(false));
            let served = ServedChannels(Rc::clone(&multiplexer));
            tokio::task::spawn_local(connect(Arc::clone(context), to.clone(), served, up));
            all.push((to.clone(), Rc::downgrade(&multiplexer), is_up.clone()));
            (multiplexer, is_up)
        });
        let number = multiplexer.last_number.get() + 1;
        multiplexer.last_number.set(number);
        multiplexer.is_retired.set(number == u32::MAX);
        multiplexer.send(number, OPEN, 0, &[]);
        let channel = multiplexer.add(number);
        async move { is_up.wait_for(|is_up| *is_up).await.is_ok().then_some(Socket::Memory(channel)) }
    }
}

/// Connects a multiplexer, and serves it until its last channel is closed.
async fn connect(
    context: Arc<ForwardingContext>,
    to: Endpoint,
    served: ServedChannels,
    up: watch::Sender<bool>,
) {
    let ha = &context.ha;
    let work = async {
        // The other node sends nothing before a channel is open.
        let (mut socket, _) =
            ha.peers.connect(&to, Some(ha.node_request(NodeCommand::Channels, &[]))).await?;
        up.send_replace(true);
        served.0.run(&mut socket, drop).await
    };
    tokio::select! {
        () = served.0.is_unused.notified() => {}
        outcome = work => tracing::debug!("the channels to {}:{} have ended: {outcome:?}", to.host, to.port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_that_nobody_reads_holds_up_no_other_and_loses_nothing() {
        let test = async {
            let (near, far) = tokio::io::duplex(1000);
            let (accepted, mut channels) = mpsc::unbounded_channel();
            tokio::task::spawn_local(async move {
                serve_channels(&mut Socket::Memory(far), |channel| drop(accepted.send(channel))).await
            });
            let multiplexer = Rc::<Multiplexer>::default();
            let [mut stuck, mut quick] = [1, 2].map(|number| {
                multiplexer.send(number, OPEN, 0, &[]);
                multiplexer.add(number)
            });
            tokio::task::spawn_local(async move { multiplexer.run(&mut Socket::Memory(near), drop).await });
            let sent: Vec<u8> = (0..3 * WINDOW).map(|at| (at % 251) as u8).collect();
            let copy = sent.clone();
            let writing = tokio::task::spawn_local(async move { stuck.write_all(&copy).await });
            let (mut far_stuck, mut far_quick) =
                (channels.recv().await.unwrap(), channels.recv().await.unwrap());
            for byte in 0..=255 {
                quick.write_u8(byte).await.unwrap();
                assert_eq!(far_quick.read_u8().await.unwrap(), byte);
            }
            assert!(!writing.is_finished(), "the window limits what is under way");
            let mut received = Vec::new();
            far_stuck.read_to_end(&mut received).await.unwrap();
            assert!(received == sent);
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, test);
    }
}
