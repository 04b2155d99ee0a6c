//! TLS settings of programs that connect to a server; they are the options of redis-cli.

use std::path::PathBuf;
#[cfg(feature = "tls")]
use {
    super::{ciphers::provider, configs::certified, files::certificates, trust::ServerVerifier},
    rustls::ClientConfig,
    std::sync::Arc,
};

/// Files with the authorities that the system trusts; which one exists depends on the distribution.
#[cfg(feature = "tls")]
const SYSTEM: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// TLS settings for a connection to a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// The authority that has signed the server's certificate; none: those that the system trusts.
    pub ca_file: Option<PathBuf>,
    /// The certificate to show, if the server wants one, and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Accept every certificate.
    pub insecure: bool,
}

#[cfg(feature = "tls")]
impl Encryption {
    /// Reads the files.
    ///
    /// # Errors
    /// Which cannot be used, and why.
    pub fn load(&self) -> Result<Arc<ClientConfig>, String> {
        self.load_checking(false)
    }

    /// Reads the files for HTTPS, where the certificate must also have the server's name.
    ///
    /// # Errors
    /// Which cannot be used, and why.
    pub fn load_for_https(&self) -> Result<Arc<ClientConfig>, String> {
        self.load_checking(true)
    }

    fn load_checking(&self, checks_name: bool) -> Result<Arc<ClientConfig>, String> {
        let provider = Arc::new(provider(&redoubt_config::Config::new().values().tls)?);
        let authorities = if self.insecure {
            None
        } else {
            let system = || SYSTEM.iter().map(PathBuf::from).find(|path| path.exists());
            let file = self.ca_file.clone().or_else(system).ok_or("--cacert is missing: whom to believe?")?;
            Some(certificates(&file)?)
        };
        let mut verifier = ServerVerifier::new(authorities, &provider)?;
        verifier.checks_name = checks_name;
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match &self.certificate {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let own = certified(certificates(certificate)?, (&key.to_string_lossy(), ""), &provider)?;
                builder.with_client_cert_resolver(own)
            }
        };
        Ok(Arc::new(config))
    }
}
