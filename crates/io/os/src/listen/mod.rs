//! Listening sockets: opening them at the start, and others while the server runs.

mod reopen;

pub use reopen::{ListenAddresses, RebindRequest, RebindSender, listen_again, stop_listening};

use redoubt_config::Values;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The kind of a TCP port for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientPort {
    /// `port`.
    Plain,
    /// `tls-port`.
    Tls,
    /// `ha-sentinel-port`.
    Sentinel,
    /// `ha-service-port`.
    Service,
}

impl ClientPort {
    /// Adds this port's setting to the error of its socket.
    fn name_setting(self, error: io::Error) -> io::Error {
        let setting = match self {
            ClientPort::Plain => "'port'",
            ClientPort::Tls => "'tls-port'",
            ClientPort::Sentinel => "'ha-sentinel-port', which 0 switches off",
            ClientPort::Service => "'ha-service-port'",
        };
        name_setting(error, ("'bind'", setting))
    }

    /// Returns the ports that the settings name.
    fn configured(values: &Values) -> impl Iterator<Item = (ClientPort, u16)> {
        let of_node = |port| if values.ha.enabled { port } else { 0 };
        let ports = [
            (ClientPort::Plain, values.port),
            (ClientPort::Tls, values.tls.port),
            (ClientPort::Sentinel, of_node(values.ha.sentinel_port)),
            (ClientPort::Service, of_node(values.ha.service_port)),
        ];
        ports.into_iter().filter(|(_, port)| *port != 0)
    }
}

/// The listening TCP sockets for clients, in the order of their kinds.
pub type ClientListeners = Vec<(ClientPort, std::net::TcpListener)>;

/// The listening sockets opened at the start, not yet accepting: TCP, Unix and HTTP.
#[derive(Default)]
pub struct Listeners {
    /// TCP sockets for clients.
    pub clients: ClientListeners,
    /// Listener on `unixsocket`, if that is set.
    pub unix: Option<std::os::unix::net::UnixListener>,
    /// Sockets of the HTTP port.
    pub http: Vec<std::net::TcpListener>,
}

/// Binds and returns all listeners that the settings name: client ports, HTTP and unix socket. Port 0 means no
/// plain TCP if there is a unix socket or a TLS port, and any free port otherwise.
pub fn open(values: &Values) -> io::Result<Listeners> {
    let mut listeners = Listeners::default();
    let takes_any = values.port == 0 && values.unixsocket.is_none() && values.tls.port == 0;
    if takes_any {
        // An operator who names neither a port nor an address does not expect clients from other machines.
        let is_default = values.bind == ["*", "-::*"];
        let addresses = if is_default {
            look_up_names(&["127.0.0.1".into(), "-::1".into()], 0)
        } else {
            look_up(values, 0)
        };
        listeners.clients.extend(
            listen_on(&addresses?, values.tcp_backlog)?.into_iter().map(|socket| (ClientPort::Plain, socket)),
        );
    }
    for (kind, port) in ClientPort::configured(values) {
        let sockets = open_tcp(values, port).map_err(|error| kind.name_setting(error))?;
        listeners.clients.extend(sockets.into_iter().map(|socket| (kind, socket)));
    }
    if listeners.clients.is_empty() && values.unixsocket.is_none() {
        let text = "No address to listen on: this machine has none of those of 'bind'";
        return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, text));
    }
    if values.http.port != 0 {
        let addresses = look_up_names(&values.http.bind, values.http.port);
        let sockets = addresses.and_then(|addresses| listen_on(&addresses, values.tcp_backlog));
        listeners.http = sockets.map_err(|error| name_setting(error, ("'http-bind'", "'http-port'")))?;
    }
    if let Some(path) = &values.unixsocket {
        listeners.unix = Some(listen_unix(path, values.unixsocketperm)?);
    }
    Ok(listeners)
}

/// Binds a port at the TCP addresses; port 0 is any free one.
pub fn open_tcp(values: &Values, port: u16) -> io::Result<Vec<std::net::TcpListener>> {
    listen_on(&look_up(values, port)?, values.tcp_backlog)
}

/// Binds a port at these addresses.
pub fn open_tcp_at(ips: &[IpAddr], port: u16, backlog: i32) -> io::Result<Vec<std::net::TcpListener>> {
    ips.iter()
        .map(|ip| listen(*ip, port, backlog).map_err(|error| unbound(&ip.to_string(), port, &error)))
        .collect()
}

/// Returns, sorted, the addresses on which `open_tcp` would listen now.
pub fn available(values: &Values) -> io::Result<Vec<IpAddr>> {
    let mut ips = Vec::new();
    for address in look_up(values, 0)? {
        match UdpSocket::bind(address.at) {
            Ok(_) => ips.push(address.ip()),
            Err(error) if address.optional && is_unavailable(&error) => {}
            Err(error) => return Err(error),
        }
    }
    ips.sort();
    ips.dedup();
    Ok(ips)
}

/// Adds the setting of the address, or else that of the port, to the error of a socket.
fn name_setting(error: io::Error, (address, port): (&str, &str)) -> io::Error {
    let text = match error.kind() {
        io::ErrorKind::AddrNotAvailable => format!("{error}. The address is one of {address}"),
        _ => format!("{error}. The port is that of {port}"),
    };
    io::Error::new(error.kind(), text)
}

/// An address of `bind`, with the port to listen on there.
pub struct BindAddress {
    /// As the setting calls it.
    name: String,
    at: SocketAddr,
    /// True if the address may be missing on this machine.
    optional: bool,
}

impl BindAddress {
    /// Returns the address of an open socket.
    pub(crate) fn of(socket: &std::net::TcpListener) -> Option<BindAddress> {
        let at = socket.local_addr().ok()?;
        Some(BindAddress { name: at.ip().to_string(), at, optional: false })
    }

    /// Returns the IP address, without the port.
    pub fn ip(&self) -> IpAddr {
        self.at.ip()
    }
}

/// Resolves the addresses of `bind`, host names included, and returns each with this port. One that starts with `-` is
/// optional.
pub fn look_up(values: &Values, port: u16) -> io::Result<Vec<BindAddress>> {
    look_up_names(&values.bind, port)
}

fn look_up_names(names: &[String], port: u16) -> io::Result<Vec<BindAddress>> {
    let mut all: Vec<BindAddress> = Vec::new();
    for bind in names {
        let (name, optional) = bind.strip_prefix('-').map_or((bind.as_str(), false), |name| (name, true));
        let mut ips = addresses_of(name).map_err(|error| unbound(name, port, &error))?;
        // As in `bind localhost ::1`, another entry may have one of the addresses of a name.
        let is_covered = |ip: &IpAddr| {
            let mut others = names.iter().filter_map(|other| literal_address(other.trim_start_matches('-')));
            others.any(|other| other == *ip || (other.is_unspecified() && other.is_ipv4() == ip.is_ipv4()))
                || all.iter().any(|known| known.ip() == *ip)
        };
        ips.retain(|ip| literal_address(name).is_some() || !is_covered(ip));
        all.extend(ips.into_iter().map(|ip| BindAddress {
            name: name.to_owned(),
            at: (ip, port).into(),
            optional,
        }));
    }
    Ok(all)
}

/// Listens on these addresses, on all or none. Where the first port is 0, all get the one that the system chooses for it.
pub(crate) fn listen_on(addresses: &[BindAddress], backlog: i32) -> io::Result<Vec<std::net::TcpListener>> {
    let mut listeners = Vec::new();
    let mut chosen = 0;
    for address in addresses {
        let port = if address.at.port() == 0 { chosen } else { address.at.port() };
        match listen(address.at.ip(), port, backlog) {
            Ok(listener) => {
                chosen = listener.local_addr()?.port();
                listeners.push(listener);
            }
            Err(error) if address.optional && is_unavailable(&error) => {}
            Err(error) => return Err(unbound(&address.name, port, &error)),
        }
    }
    Ok(listeners)
}

fn unbound(name: &str, port: u16, error: &io::Error) -> io::Error {
    let text = format!("Could not create server TCP listening socket {name}:{port}: {error}");
    io::Error::new(error.kind(), text)
}

fn is_unavailable(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EADDRNOTAVAIL | libc::EAFNOSUPPORT | libc::EPROTONOSUPPORT | libc::ENOPROTOOPT)
    )
}

fn literal_address(name: &str) -> Option<IpAddr> {
    match name {
        "*" => Some(IpAddr::from([0, 0, 0, 0])),
        "::*" => Some(IpAddr::from([0u16; 8])),
        _ => name.parse().ok(),
    }
}

/// Returns the addresses to listen on for an entry of `bind`. A host name stands for its first address, and for its first one of IPv4,
/// which is the one that Redis takes. Of those two, one may be missing on this machine.
fn addresses_of(name: &str) -> io::Result<Vec<IpAddr>> {
    if let Some(ip) = literal_address(name) {
        return Ok(vec![ip]);
    }
    let found = std::net::ToSocketAddrs::to_socket_addrs(&(name, 0));
    let found = found.map_err(|error| io::Error::new(io::ErrorKind::AddrNotAvailable, error))?;
    let found = Vec::from_iter(found.map(|address| address.ip()));
    let first = *found.first().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let wanted = [first].into_iter().chain(found.into_iter().find(IpAddr::is_ipv4).filter(|ip| *ip != first));
    let present = Vec::from_iter(wanted.filter(|ip| UdpSocket::bind((*ip, 0)).is_ok()));
    Ok(if present.is_empty() { vec![first] } else { present })
}

fn listen(ip: IpAddr, port: u16, backlog: i32) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address((ip, port).into()), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    if ip.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&SocketAddr::from((ip, port)).into())?;
    socket.listen(backlog)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

fn listen_unix(path: &Path, mode: Option<u32>) -> io::Result<std::os::unix::net::UnixListener> {
    let explain = |error: io::Error| {
        io::Error::new(
            error.kind(),
            format!(
                "Could not open the unix socket {}: {error}. The path is that of 'unixsocket'",
                path.display()
            ),
        )
    };
    // A socket left behind by a killed server would block the address for ever.
    if std::fs::symlink_metadata(path).is_ok() {
        std::fs::remove_file(path).map_err(explain)?;
    }
    let listener = std::os::unix::net::UnixListener::bind(path).map_err(explain)?;
    if let Some(mode) = mode {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).map_err(explain)?;
    }
    listener.set_nonblocking(true)?;
    Ok(listener)
}
