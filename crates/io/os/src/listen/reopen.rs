//! Listening on other addresses while the server runs (CONFIG SET bind, port): one thread asks, the control thread does it.

use super::{BindAddress, ClientListeners, ClientPort, listen_on, look_up};
use redoubt_config::Values;
use redoubt_locks::Mutex;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// The resolved addresses of all client ports, with the TCP backlog.
pub struct ListenAddresses {
    addresses: Vec<(ClientPort, BindAddress)>,
    backlog: i32,
}

impl ListenAddresses {
    /// Resolves the addresses in the settings; port 0 means none. Resolving may be slow, so do not call it on the
    /// control thread.
    fn look_up(values: &Values) -> io::Result<ListenAddresses> {
        let mut addresses = Vec::new();
        for (kind, port) in ClientPort::configured(values) {
            addresses.extend(look_up(values, port)?.into_iter().map(|address| (kind, address)));
        }
        Ok(ListenAddresses { addresses, backlog: values.tcp_backlog })
    }

    /// Returns the addresses of open sockets.
    pub fn of(sockets: &ClientListeners, backlog: i32) -> ListenAddresses {
        let addresses = sockets.iter().filter_map(|(kind, socket)| Some((*kind, BindAddress::of(socket)?)));
        ListenAddresses { addresses: addresses.collect(), backlog }
    }

    /// Binds listeners on all the addresses and returns them. On an error none stays open.
    pub fn open(&self) -> io::Result<ClientListeners> {
        let mut sockets = Vec::new();
        for (kind, address) in &self.addresses {
            let opened = listen_on(std::slice::from_ref(address), self.backlog);
            let opened = opened.map_err(|error| kind.name_setting(error))?;
            sockets.extend(opened.into_iter().map(|socket| (*kind, socket)));
        }
        if sockets.is_empty() && !self.addresses.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::AddrNotAvailable,
                "This machine has no address of 'bind'",
            ));
        }
        Ok(sockets)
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
    redoubt_threads::spawn("look-up", look_up)?;
    let addresses =
        addresses.recv_timeout(timeout).map_err(|_| late("looking up a name of 'bind'", timeout))??;
    rebind(control, addresses, timeout)
}

/// Makes the control thread close all TCP ports for clients.
///
/// # Errors
/// When it does not begin within `timeout`.
pub fn stop_listening(control: &UnboundedSender<RebindRequest>, timeout: Duration) -> io::Result<()> {
    rebind(control, ListenAddresses { addresses: Vec::new(), backlog: 0 }, timeout)
}

fn rebind(
    control: &UnboundedSender<RebindRequest>,
    addresses: ListenAddresses,
    timeout: Duration,
) -> io::Result<()> {
    let (request, asked) = RebindRequest::new(addresses);
    control.send(request).map_err(|_| io::Error::other("the server ends"))?;
    asked.wait(timeout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_config::Config;
    use std::net::TcpListener;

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
        let again = ListenAddresses::of(&opened, 5);
        assert!(again.open().is_err());
        drop(opened);
        assert_eq!(again.open().unwrap().len(), 1);
    }
}
