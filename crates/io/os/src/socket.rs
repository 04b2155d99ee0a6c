//! Transports of a connection: a TCP or unix socket, or memory.

use crate::tls::{AcceptedSocket, ClientConfig, ListenerTls, MaybeTlsSocket, ServerConfig, TlsSocket};
use socket2::{Domain, Protocol, SockRef, Type};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsFd, AsRawFd};
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

/// The transport of a connection: a TCP, Unix or TLS socket, or a pipe within the process.
pub enum Socket {
    /// Plain TCP.
    Tcp(TcpStream),
    /// A Unix domain socket.
    Unix(UnixStream),
    /// TLS over TCP.
    Tls(Box<TlsSocket>),
    /// Encrypted or not: the first byte will tell.
    Unknown(Box<MaybeTlsSocket>),
    /// The other end is in this process: the program that the server is part of.
    Memory(DuplexStream),
}

/// A socket accepted on one thread, to be registered on another.
pub enum UnregisteredSocket {
    /// Plain TCP.
    Tcp(std::net::TcpStream),
    /// A Unix domain socket.
    Unix(std::os::unix::net::UnixStream),
    /// TCP, with the configuration for the TLS handshake.
    Tls(std::net::TcpStream, Arc<ServerConfig>),
    /// Encrypted or not.
    Unknown(std::net::TcpStream, ListenerTls),
    /// A pipe to a client inside this process.
    Memory(DuplexStream),
}

impl UnregisteredSocket {
    /// Registers the socket with the runtime of this thread.
    pub fn register(self) -> io::Result<Socket> {
        Ok(match self {
            UnregisteredSocket::Tcp(stream) => Socket::Tcp(TcpStream::from_std(stream)?),
            UnregisteredSocket::Unix(stream) => Socket::Unix(UnixStream::from_std(stream)?),
            UnregisteredSocket::Tls(stream, config) => {
                Socket::Tls(Box::new(TlsSocket::accept(TcpStream::from_std(stream)?, config)))
            }
            UnregisteredSocket::Unknown(stream, listener_tls) => {
                Socket::Unknown(Box::new(MaybeTlsSocket::new(TcpStream::from_std(stream)?, listener_tls)))
            }
            UnregisteredSocket::Memory(stream) => Socket::Memory(stream),
        })
    }
}

impl Socket {
    /// Connects to another node of the deployment. `tls`: what that is encrypted with, if it is.
    pub async fn connect(host: &str, port: u16, tls: Option<Arc<ClientConfig>>) -> io::Result<Socket> {
        let stream = TcpStream::connect((host, port)).await?;
        tune(&stream, None);
        Ok(match tls {
            None => Socket::Tcp(stream),
            Some(tls) => Socket::Tls(Box::new(TlsSocket::connect(stream, tls)?)),
        })
    }

    /// Has the runtime of this thread report the socket's events, instead of that of another thread.
    pub fn register_here(&mut self) {
        let stream = match self {
            Socket::Tcp(stream) => Some(stream),
            Socket::Tls(socket) => socket.socket_mut(),
            Socket::Unix(_) | Socket::Unknown(_) | Socket::Memory(_) => None,
        };
        if let Some(Err(error)) = stream.map(register_here) {
            // The socket still works.
            tracing::debug!("A socket stays registered with another worker: {error}");
        }
    }

    /// True if the peer has neither closed the connection nor sent anything.
    pub fn is_quiet(&mut self) -> bool {
        let read = match self {
            Socket::Tcp(stream) => stream.try_read(&mut [0]),
            Socket::Tls(socket) => match socket.socket() {
                Some(stream) => SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]),
                None => return false,
            },
            Socket::Memory(_) => {
                let mut cx = Context::from_waker(std::task::Waker::noop());
                return self.poll_read(&mut cx, &mut ReadBuf::new(&mut [0])).is_pending();
            }
            Socket::Unix(_) | Socket::Unknown(_) => return false,
        };
        read.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Returns the TCP socket below; none before a TLS handshake has ended.
    fn tcp(&self) -> Option<SockRef<'_>> {
        match self {
            Socket::Tcp(stream) => Some(stream.into()),
            Socket::Tls(socket) => socket.socket().map(SockRef::from),
            Socket::Unix(_) | Socket::Unknown(_) | Socket::Memory(_) => None,
        }
    }

    /// True if bytes have arrived over TCP that were not read yet.
    pub fn has_unread(&self) -> bool {
        self.tcp().is_some_and(|socket| matches!(socket.peek(&mut [MaybeUninit::uninit()]), Ok(1)))
    }

    /// Makes Linux keep the end of what is written next until the shutdown, so that both leave in one packet.
    pub fn cork(&self) {
        #[cfg(target_os = "linux")]
        if let Some(Err(error)) = self.tcp().map(|socket| socket.set_tcp_cork(true)) {
            tracing::debug!("A connection ends in a packet of its own: {error}");
        }
    }

    /// Makes the connection fail when the peer's machine has taken nothing for this long, also while it is idle.
    pub fn limit_silence(&self, limit: Duration) -> io::Result<()> {
        let Some(socket) = self.tcp() else { return Ok(()) };
        let interval = (limit / 4).clamp(Duration::from_secs(1), Duration::from_secs(60));
        #[cfg(target_os = "linux")]
        tolerate("TCP_USER_TIMEOUT", socket.set_tcp_user_timeout(Some(limit.min(Duration::from_secs(3600)))));
        let keepalive = socket2::TcpKeepalive::new().with_time(interval).with_interval(interval);
        tolerate("SO_KEEPALIVE", socket.set_tcp_keepalive(&keepalive));
        Ok(())
    }

    /// Returns the number of written bytes that the peer has not acknowledged; 0 where that is unknown.
    pub fn unacknowledged(&self) -> usize {
        let mut bytes: libc::c_int = 0;
        if let Some(socket) = self.tcp() {
            // SAFETY: the descriptor is open, and this request writes one `c_int`, or nothing if it fails.
            #[allow(unsafe_code)]
            unsafe {
                libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes);
            }
        }
        usize::try_from(bytes).unwrap_or(0)
    }

    /// Returns the file descriptor; -1 if there is none.
    pub fn fd(&self) -> i32 {
        match self {
            Socket::Tcp(stream) => stream.as_raw_fd(),
            Socket::Unix(stream) => stream.as_raw_fd(),
            Socket::Tls(socket) => socket.socket().map_or(-1, AsRawFd::as_raw_fd),
            Socket::Memory(_) | Socket::Unknown(_) => -1,
        }
    }

    /// Returns the client's TLS certificate, which is available after the first read.
    #[inline]
    pub fn certificate(&self) -> Option<&[u8]> {
        if let Socket::Tls(socket) = self { socket.certificate() } else { None }
    }

    /// Waits for the first byte, which shows whether the client uses TLS. Nothing is written until then.
    #[cold]
    fn poll_known(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Socket::Unknown(socket) = self {
            *self = match ready!(socket.poll_known(cx))? {
                AcceptedSocket::Plain(stream) => Socket::Tcp(stream),
                AcceptedSocket::Encrypted(socket) => Socket::Tls(socket),
            };
        }
        Poll::Ready(Ok(()))
    }

    /// Reads into `buf`, like `AsyncRead::poll_read`.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self {
            Socket::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Socket::Unix(stream) => Pin::new(stream).poll_read(cx, buf),
            Socket::Tls(socket) => socket.poll_read(cx, buf),
            Socket::Unknown(_) => {
                ready!(self.poll_known(cx))?;
                self.poll_read(cx, buf)
            }
            Socket::Memory(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }

    /// Sends several buffers as one.
    pub fn poll_write_parts(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            Socket::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Socket::Unix(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Socket::Tls(socket) => socket.poll_write(cx, parts),
            Socket::Unknown(_) => {
                ready!(self.poll_known(cx))?;
                self.poll_write_parts(cx, parts)
            }
            Socket::Memory(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
        }
    }

    /// Writes some of `bytes`, like `AsyncWrite::poll_write`.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // Nearly always there is room: no need to be woken for it.
        let tried = match self {
            Socket::Tcp(stream) => stream.try_write(bytes),
            Socket::Unix(stream) => stream.try_write(bytes),
            Socket::Tls(_) | Socket::Unknown(_) => {
                return self.poll_write_parts(cx, &[IoSlice::new(bytes)]);
            }
            Socket::Memory(stream) => return Pin::new(stream).poll_write(cx, bytes),
        };
        match tried {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            written => return Poll::Ready(written),
        }
        match self {
            Socket::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Socket::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
            Socket::Tls(_) | Socket::Unknown(_) => self.poll_write_parts(cx, &[IoSlice::new(bytes)]),
            Socket::Memory(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }
}

/// Sets the options of a TCP connection: no delay of small packets, and probes after this idle time (`tcp-keepalive`). An option that
/// the kernel refuses does not cost the connection.
pub fn tune(socket: &impl AsFd, keepalive: Option<Duration>) {
    /// The longest time that Linux takes for either option.
    const IDLE_MAX: Duration = Duration::from_secs(32_767);
    let socket = SockRef::from(socket);
    if let Some(idle) = keepalive.map(|idle| idle.min(IDLE_MAX)) {
        let probe = (idle / 3).max(Duration::from_secs(1));
        let keepalive = socket2::TcpKeepalive::new().with_time(idle).with_interval(probe).with_retries(3);
        tolerate("SO_KEEPALIVE", socket.set_tcp_keepalive(&keepalive));
    } else {
        // An accepted socket may have inherited it.
        tolerate("SO_KEEPALIVE", socket.set_keepalive(false));
    }
    // This comes last, so a connection that has inherited it from its listener has the other options too.
    tolerate("TCP_NODELAY", socket.set_tcp_nodelay(true));
}

/// Logs the first refusal of a socket option.
fn tolerate(option: &str, outcome: io::Result<()>) {
    static LOGGED: Once = Once::new();
    if let Err(error) = outcome {
        LOGGED
            .call_once(|| tracing::warn!("A connection goes on without the socket option {option}: {error}"));
    }
}

/// Registers the stream with this thread's runtime. A duplicate stands in meanwhile, so that the stream keeps its
/// descriptor and is usable after any error.
fn register_here(stream: &mut TcpStream) -> io::Result<()> {
    let duplicate = TcpStream::from_std(stream.as_fd().try_clone_to_owned()?.into())?;
    *stream = TcpStream::from_std(std::mem::replace(stream, duplicate).into_std()?)?;
    Ok(())
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Socket::poll_read(self.get_mut(), cx, buf)
    }
}

/// Writes are not buffered, so flushing does nothing.
impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Socket::poll_write(self.get_mut(), cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Tls(socket) => socket.poll_shutdown(cx),
            Socket::Memory(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Unknown(_) => Poll::Ready(Ok(())),
        }
    }
}

/// Connects to another server from the address `source` of this machine (`bind-source-addr`). As in Redis, the system chooses
/// one if that is empty or cannot be had.
pub fn connect_from(source: &str, address: SocketAddr, timeout: Duration) -> io::Result<std::net::TcpStream> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if !source.is_empty()
        && let Err(error) = bind_source(&socket, source, address)
    {
        tracing::warn!("bind-source-addr {source} is not used for the connection to {address}: {error}");
    }
    socket.connect_timeout(&address.into(), timeout)?;
    Ok(socket.into())
}

fn bind_source(socket: &socket2::Socket, source: &str, address: SocketAddr) -> io::Result<()> {
    let found = (source, 0).to_socket_addrs()?.find(|found| found.is_ipv4() == address.is_ipv4());
    socket.bind(&found.ok_or(io::ErrorKind::AddrNotAvailable)?.into())
}

/// Calls `read` on the spare capacity of `buf`, extends `buf` by what was read, and returns the number of bytes.
pub fn poll_fill(
    buf: &mut Vec<u8>,
    read: impl FnOnce(&mut ReadBuf<'_>) -> Poll<io::Result<()>>,
) -> Poll<io::Result<usize>> {
    let mut spare = ReadBuf::uninit(buf.spare_capacity_mut());
    let filled = match read(&mut spare) {
        Poll::Pending => return Poll::Pending,
        Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
        Poll::Ready(Ok(())) => spare.filled().len(),
    };
    // SAFETY: the socket filled this many bytes of the spare capacity.
    #[allow(unsafe_code)]
    unsafe {
        buf.set_len(buf.len() + filled);
    }
    Poll::Ready(Ok(filled))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_connection_inherits_the_options_of_its_listener_and_can_drop_the_probes() {
        let (listener, idle) = (TcpListener::bind("127.0.0.1:0").unwrap(), Duration::from_secs(300));
        tune(&listener, Some(idle));
        let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let socket = SockRef::from(&accepted);
        assert!(socket.tcp_nodelay().unwrap() && socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), idle);
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), idle / 3);
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 3);
        tune(&accepted, None);
        assert!(socket.tcp_nodelay().unwrap() && !socket.keepalive().unwrap());
    }

    #[test]
    fn connections_come_from_where_they_should() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        // The second is no address of this machine.
        for (source, seen) in [("127.0.0.2", "127.0.0.2"), ("192.0.2.1", "127.0.0.1"), ("", "127.0.0.1")] {
            let stream = connect_from(source, address, Duration::from_secs(10)).unwrap();
            assert_eq!(stream.local_addr().unwrap().ip().to_string(), seen, "{source}");
        }
    }
}
