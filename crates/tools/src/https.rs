//! The HTTP client for the API of Kubernetes and for S3. It has the server's verifier of certificates, because that of ureq
//! refuses the self-signed ones that OpenSSL makes and Go accepts.

use redoubt_client::remote::Encryption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use ureq::config::ConfigBuilder;
use ureq::typestate::AgentScope;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout,
    TcpConnector, Transport, TransportAdapter,
};
use ureq::{Agent, Error};

/// Returns a client that trusts the authorities in a file, or else those of the system. It leaves status codes to its caller.
pub fn agent(config: ConfigBuilder<AgentScope>, ca_file: Option<PathBuf>) -> Agent {
    // Plain HTTP works without authorities.
    let tls = HttpsConnector(Encryption { ca_file, ..Encryption::default() }.load_for_https());
    let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(tls);
    let config = config.http_status_as_error(false).max_redirects(0).build();
    Agent::with_parts(config, connector, DefaultResolver::default())
}

/// Adds TLS to connections for `https`. Holds its configuration, or the reason why there is none.
#[derive(Debug)]
struct HttpsConnector(Result<Arc<ClientConfig>, String>);

impl<Plain: Transport> Connector<Plain> for HttpsConnector {
    type Out = Either<Plain, HttpsTransport>;

    fn connect(&self, to: &ConnectionDetails<'_>, plain: Option<Plain>) -> Result<Option<Self::Out>, Error> {
        let Some(plain) = plain else { return Ok(None) };
        if !to.needs_tls() {
            return Ok(Some(Either::A(plain)));
        }
        let host = to.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let session = ClientConnection::new(self.0.clone().map_err(io::Error::other)?, name);
        let socket = TransportAdapter::new(plain.boxed(), to.current_time.clone());
        let stream = Box::new(StreamOwned::new(session.map_err(io::Error::other)?, socket));
        let buffers = LazyBuffers::new(to.config.input_buffer_size(), to.config.output_buffer_size());
        Ok(Some(Either::B(HttpsTransport { stream, buffers })))
    }
}

/// A TLS session, whose handshake is part of the first write.
struct HttpsTransport {
    stream: Box<StreamOwned<ClientConnection, TransportAdapter>>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for HttpsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HttpsTransport")
    }
}

impl Transport for HttpsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount]).and_then(|()| self.stream.flush())?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let count = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
