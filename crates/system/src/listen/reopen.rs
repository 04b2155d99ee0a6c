//! Listening on other addresses while the server runs (CONFIG SET bind, port): one thread asks, the control thread does it.

use super::{BindAddress, listen_on, look_up};
use redoubt_config::Values;
use redoubt_locks::Mutex;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// The resolved addresses to listen on for clients, TLS clients and the Sentinel API, with the TCP backlog.
pub struct ListenAddresses {
    clients: Vec<BindAddress>,
    /// Addresses of the Sentinel API.
    sentinel: Vec<BindAddress>,
    /// Addresses for TLS.
    tls: Vec<BindAddress>,
    backlog: i32,
}

/// The listening sockets for a set of addresses.
pub struct BoundListeners {
    /// Listeners for clients without TLS.
    pub clients: Vec<TcpListener>,
    /// Listeners of the Sentinel API.
    pub sentinel: Vec<TcpListener>,
    /// Listeners for clients with TLS.
    pub tls: Vec<TcpListener>,
}

impl ListenAddresses {
    /// Resolves the addresses in the settings; port 0 means none. Resolving may be slow, so do not call it on the
    /// control thread.
    fn look_up(values: &Values) -> io::Result<ListenAddresses> {
        let at = |port| if port == 0 { Ok(Vec::new()) } else { look_up(values, port) };
        let sentinel = if values.ha.enabled { values.ha.sentinel_port } else { 0 };
        let (clients, sentinel, tls) = (at(values.port)?, at(sentinel)?, at(values.tls.port)?);
        Ok(ListenAddresses { clients, sentinel, tls, backlog: values.tcp_backlog })
    }

    /// Returns the addresses of open sockets.
    pub fn of([clients, sentinel, tls]: [&[TcpListener]; 3], backlog: i32) -> ListenAddresses {
        let addresses = |sockets: &[TcpListener]| sockets.iter().filter_map(BindAddress::of).collect();
        ListenAddresses {
            clients: addresses(clients),
            sentinel: addresses(sentinel),
            tls: addresses(tls),
            backlog,
        }
    }

    /// Binds listeners on all the addresses and returns them. On an error none stays open.
    pub fn open(&self) -> io::Result<BoundListeners> {
        Ok(BoundListeners {
            clients: listen_on(&self.clients, self.backlog)?,
            sentinel: listen_on(&self.sentinel, self.backlog)?,
            tls: listen_on(&self.tls, self.backlog)?,
        })
    }
}

/// Channel for asking the control thread to listen on other addresses, once that thread runs.
#[derive(Default)]
pub struct RebindSender(Mutex<Option<UnboundedSender<RebindRequest>>>);

impl RebindSender {
    /// Stores the channel on which the control thread, now running, takes requests to rebind.
    pub fn begin(&self, requests: UnboundedSender<RebindRequest>) {
        *self.0.lock() = Some(requests);
    }

    /// Returns the channel, if the control thread runs.
    pub fn get(&self) -> Option<UnboundedSender<RebindRequest>> {
        self.0.lock().clone()
    }
}

/// Asks the control thread to listen on other addresses instead of those it listens on.
pub struct RebindRequest {
    /// Empty once the control thread has begun, or whoever asked has given up: only one of the two happens.
    addresses: Arc<Mutex<Option<ListenAddresses>>>,
    done: Sender<io::Result<()>>,
}

/// The requester's handle for awaiting the result of a rebind.
struct PendingRebind {
    addresses: Arc<Mutex<Option<ListenAddresses>>>,
    outcome: Receiver<io::Result<()>>,
}

impl RebindRequest {
    fn new(addresses: ListenAddresses) -> (RebindRequest, PendingRebind) {
        let (done, outcome) = channel();
        let addresses = Arc::new(Mutex::new(Some(addresses)));
        (RebindRequest { addresses: Arc::clone(&addresses), done }, PendingRebind { addresses, outcome })
    }

    /// Takes the addresses, after which the request cannot be cancelled. `None` if the requester has given up.
    pub fn begin(&self) -> Option<ListenAddresses> {
        self.addresses.lock().take()
    }

    /// Reports the outcome. On an error the old addresses are listened on again.
    pub fn end(self, outcome: io::Result<()>) {
        // Whoever asked waits for what has begun, unless its thread is gone.
        let _ = self.done.send(outcome);
    }
}

impl PendingRebind {
    /// Waits for the result. The request is cancelled if the control thread does not start it within `timeout`.
    fn wait(self, timeout: Duration) -> io::Result<()> {
        let outcome = self.outcome.recv_timeout(timeout).or_else(|_| match self.addresses.lock().take() {
            Some(_) => Ok(Err(late("the control thread", timeout))),
            // It has begun, and what is left are a few system calls.
            None => self.outcome.recv(),
        });
        outcome.unwrap_or_else(|_| Err(io::Error::other("the server ends")))
    }
}

fn late(who: &str, timeout: Duration) -> io::Error {
    let text = format!("New listening sockets were given up: {who} took more than {timeout:?}");
    io::Error::new(io::ErrorKind::TimedOut, text)
}

/// Makes the control thread listen on the addresses of `values`. It may take `timeout` to find the addresses of names,
/// and
/// again until it begins.
///
/// # Errors
/// Returns why it does not; then it never will.
pub fn listen_again(
    control: &UnboundedSender<RebindRequest>,
    values: &Values,
    timeout: Duration,
) -> io::Result<()> {
    let (found, addresses) = channel();
    let values = values.clone();
    let look_up = move || {
        // Nobody may wait any more.
        let _ = found.send(ListenAddresses::look_up(&values));
    };
    std::thread::Builder::new().name("look-up".into()).spawn(look_up)?;
    let addresses =
        addresses.recv_timeout(timeout).map_err(|_| late("looking up a name of 'bind'", timeout))??;
    let (request, asked) = RebindRequest::new(addresses);
    control.send(request).map_err(|_| io::Error::other("the server ends"))?;
    asked.wait(timeout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_config::Config;

    const SOON: Duration = Duration::from_millis(20);

    fn addresses(port: u16) -> ListenAddresses {
        let config =
            Config::new().with("port", &port.to_string()).unwrap().with("bind", "127.0.0.1").unwrap();
        ListenAddresses::look_up(&config.values()).unwrap()
    }

    #[test]
    fn what_was_given_up_never_happens() {
        let (request, asked) = RebindRequest::new(addresses(7000));
        assert_eq!(asked.wait(SOON).unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!(request.begin().is_none());
    }

    #[test]
    fn what_has_begun_is_waited_for() {
        for outcome in [Ok(()), Err(io::ErrorKind::AddrInUse.into())] {
            let (request, asked) = RebindRequest::new(addresses(7000));
            assert!(request.begin().is_some());
            let is_ok = outcome.is_ok();
            let control = std::thread::spawn(move || {
                std::thread::sleep(SOON * 5);
                request.end(outcome);
            });
            assert_eq!(asked.wait(SOON).is_ok(), is_ok);
            control.join().unwrap();
        }
    }

    #[test]
    fn all_sockets_open_or_none() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let wanted = addresses(taken.local_addr().unwrap().port());
        assert!(wanted.open().is_err());
        drop(taken);
        let opened = wanted.open().unwrap();
        let again = ListenAddresses::of([&opened.clients, &opened.sentinel, &opened.tls], 5);
        assert!(again.open().is_err());
        drop(opened);
        assert_eq!(again.open().unwrap().clients.len(), 1);
    }
}
