//! The way from the other nodes to a node's client port, which a history can cut. Raft does not pass here.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, Weak};

/// The connections of a proxy, and whether it takes more.
#[derive(Default)]
struct ProxyState {
    is_paused: bool,
    has_ended: bool,
    streams: Vec<Weak<TcpStream>>,
}

/// A listener that forwards to one node. Its threads end when it is dropped.
pub(super) struct LinkProxy {
    pub(super) address: SocketAddr,
    state: Arc<(Mutex<ProxyState>, Condvar)>,
}

impl LinkProxy {
    pub(super) fn to(target: SocketAddr) -> LinkProxy {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy = LinkProxy { address: listener.local_addr().expect("it is bound"), state: Arc::default() };
        let shared = Arc::clone(&proxy.state);
        std::thread::spawn(move || {
            for from in listener.incoming().flatten() {
                let state = shared.0.lock().expect("no panic");
                let mut state = shared.1.wait_while(state, |state| state.is_paused).expect("no panic");
                if state.has_ended {
                    return;
                }
                let Ok(to) = TcpStream::connect(target) else { continue };
                let (from, to) = (Arc::new(from), Arc::new(to));
                for (from, to) in [(Arc::clone(&from), Arc::clone(&to)), (to, from)] {
                    state.streams.push(Arc::downgrade(&from));
                    std::thread::spawn(move || forward(&from, &to));
                }
            }
        });
        proxy
    }

    /// Sets whether new connections wait.
    pub(super) fn pause(&self, on: bool) {
        self.state.0.lock().expect("no panic").is_paused = on;
        self.state.1.notify_all();
    }

    /// Closes all connections, and has new ones wait.
    pub(super) fn cut(&self) {
        let mut state = self.state.0.lock().expect("no panic");
        state.is_paused = true;
        for stream in state.streams.drain(..).filter_map(|stream| stream.upgrade()) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for LinkProxy {
    fn drop(&mut self) {
        self.cut();
        self.state.0.lock().expect("no panic").has_ended = true;
        self.pause(false);
        // Wakes the listener.
        let _ = TcpStream::connect(self.address);
    }
}

fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let mut bytes = vec![0; 1 << 16];
    let _ = to.set_nodelay(true);
    while let Ok(count @ 1..) = from.read(&mut bytes)
        && to.write_all(&bytes[..count]).is_ok()
    {}
    let _ = to.shutdown(Shutdown::Both);
}
