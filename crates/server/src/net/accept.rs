//! The admission of connections. Runs on the control thread.

use super::workers::{ConnectionOrigin, Workers};
use redoubt_config::{AuthClients, Values};
use redoubt_engine::client::flag;
use redoubt_os::socket::{UnregisteredSocket, tune};
use redoubt_os::tls::ListenerTls;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::UnixListener;

/// Registers a listener with the runtime of this thread. Tokio's own listener would also register each connection here, although a
/// worker serves it.
#[allow(unsafe_code)]
pub(crate) fn register(listener: TcpListener) -> io::Result<AsyncFd<TcpListener>> {
    // SAFETY: the listener owns its descriptor, and nothing replaces it in the `AsyncFd`.
    Ok(unsafe { AsyncFd::register_with_interest(listener, Interest::READABLE) }?)
}

/// Accepts TCP connections until the server stops; clients get these flags.
pub(crate) async fn accept_tcp(listener: AsyncFd<TcpListener>, flags: u32, entrance: Workers) {
    // Some clients connect for each request. On Linux they inherit the options of the listener, which saves five system calls.
    let keepalive = entrance.shared().values().tcp_keepalive;
    tune(&listener, keepalive);
    loop {
        match listener.async_io(Interest::READABLE, TcpListener::accept).await {
            Ok((stream, peer)) => {
                // A connection that was waiting before the listener got its options has none.
                let has_inherited = cfg!(target_os = "linux") && stream.nodelay().unwrap_or(false);
                let wanted = entrance.shared().values().tcp_keepalive;
                if !has_inherited || wanted != keepalive {
                    tune(&stream, wanted);
                }
                if let Err(error) = admit_tcp(stream, peer, flags, &entrance) {
                    tracing::debug!("a connection from {peer} ended while it was accepted: {error}");
                }
            }
            Err(error) => back_off(&error).await,
        }
    }
}

/// Accepts connections on the unix socket until the server stops.
pub(crate) async fn accept_unix(listener: UnixListener, path: String, entrance: Workers) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let admitted = stream.into_std().and_then(|stream| {
                    let (fd, addr) = (stream.as_raw_fd(), format!("{path}:0"));
                    let origin =
                        ConnectionOrigin { laddr: addr.clone(), addr, fd, flags: flag::UNIX, on_end: None };
                    match entrance.admit(UnregisteredSocket::Unix(stream), origin) {
                        Err(UnregisteredSocket::Unix(stream)) => refuse(&stream),
                        _ => Ok(()),
                    }
                });
                if let Err(error) = admitted {
                    tracing::debug!("a connection to {path} ended while it was accepted: {error}");
                }
            }
            Err(error) => back_off(&error).await,
        }
    }
}

/// Logs a failed accept and sleeps briefly. Without free file descriptors, accepting again at once would spin.
async fn back_off(error: &io::Error) {
    tracing::warn!("Accepting client connection: {error}");
    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
}

fn admit_tcp(stream: TcpStream, peer: SocketAddr, flags: u32, entrance: &Workers) -> io::Result<()> {
    let local = stream.local_addr()?;
    stream.set_nonblocking(true)?;
    let values = entrance.shared().values();
    // Without a port for plain text the service port and the Sentinel port take none either.
    let requires_tls = values.port == 0;
    let is_tls = flags & flag::TLS != 0 || (requires_tls && values.tls.port != 0);
    let asks_for_certificate = is_tls && values.tls.auth_clients == AuthClients::Yes;
    if !asks_for_certificate && is_protected(&values, entrance.shared().acl.is_open(), peer.ip()) {
        entrance.shared().stats.rejected_connection();
        return (&stream).write_all(PROTECTED.as_bytes());
    }
    let fd = stream.as_raw_fd();
    let origin =
        ConnectionOrigin { addr: peer.to_string(), laddr: local.to_string(), fd, flags, on_end: None };
    let accepted = match entrance.shared().tls.for_clients() {
        Some(config) if flags & flag::TLS != 0 => UnregisteredSocket::Tls(stream, config),
        None if flags & flag::TLS != 0 => return Ok(()),
        // Clients and nodes are told one address of each node, and come to it with or without TLS.
        Some(config) if entrance.shared().ha.is_some() => {
            UnregisteredSocket::Unknown(stream, ListenerTls { config: Some(config), requires_tls })
        }
        _ => UnregisteredSocket::Tcp(stream),
    };
    match entrance.admit(accepted, origin) {
        Err(UnregisteredSocket::Tcp(stream) | UnregisteredSocket::Unknown(stream, _)) => refuse(&stream),
        _ => Ok(()),
    }
}

/// True if protected mode refuses this client: the mode is on, no password is set, and `ip` is not a loopback address.
fn is_protected(values: &Values, is_open: bool, ip: IpAddr) -> bool {
    values.protected_mode && is_open && !ip.to_canonical().is_loopback()
}

const PROTECTED: &str = "-DENIED This server runs in protected mode: it has no password, so it serves connections from \
    this machine only. To allow others, set a password with 'CONFIG SET requirepass ...' or 'requirepass' in the \
    configuration file and restart clients with it; or, on a network that nobody else can reach, switch the mode off \
    with 'CONFIG SET protected-mode no'.\r\n";

fn refuse(mut stream: impl Write) -> io::Result<()> {
    stream.write_all(b"-ERR max number of clients reached\r\n")
}

#[cfg(test)]
mod tests {
    use super::is_protected;

    #[test]
    fn by_default_only_a_password_admits_other_machines() {
        let values = redoubt_config::Config::new().values();
        for (ip, is_other) in
            [("127.0.0.1", false), ("::1", false), ("::ffff:127.0.0.1", false), ("192.0.2.1", true)]
        {
            assert_eq!(is_protected(&values, true, ip.parse().unwrap()), is_other, "{ip}");
            assert!(!is_protected(&values, false, ip.parse().unwrap()), "{ip}");
        }
    }
}
