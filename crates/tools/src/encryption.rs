//! TLS of the commands that connect to servers: with the options of redis-cli, `--cacert`, `--cert`, `--key` and `--insecure`.

use crate::error::ToolError;
use redoubt_client::remote::Encryption;
use redoubt_config::Source;
use std::path::PathBuf;
use std::sync::OnceLock;

/// TLS options of this process, which runs a single subcommand.
static GIVEN: OnceLock<Encryption> = OnceLock::new();

/// The TLS options of a command.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TlsArgs {
    /// The authority that has signed the server's certificate, instead of the system's
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    cacert: Option<PathBuf>,
    /// The certificate to show to the server
    #[arg(long, value_name = "FILE", requires = "key", help_heading = "TLS")]
    cert: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = "TLS")]
    key: Option<PathBuf>,
    /// Accept any certificate of the server
    #[arg(long, help_heading = "TLS")]
    insecure: bool,
}

impl TlsArgs {
    /// Returns the options; `None` if none was given.
    pub(crate) fn given(&self) -> Option<Encryption> {
        let TlsArgs { cacert, cert, key, insecure } = self.clone();
        Some(Encryption { ca_file: cacert, certificate: cert.zip(key), insecure })
            .filter(|given| *given != Encryption::default())
    }

    /// Makes all connections of this process use these options. Fails if no address asks for TLS.
    pub(crate) fn install<'s>(&self, servers: impl IntoIterator<Item = &'s Source>) -> Result<(), ToolError> {
        let Some(given) = self.given() else { return Ok(()) };
        if !servers.into_iter().any(|server| server.tls) {
            return Err(ToolError::Usage("the address of a server with TLS begins with rediss://".into()));
        }
        GIVEN.get_or_init(|| given);
        Ok(())
    }
}

/// Returns the TLS files that `TlsArgs::install` has set.
pub(crate) fn installed() -> Encryption {
    GIVEN.get().cloned().unwrap_or_default()
}
