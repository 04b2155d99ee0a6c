//! The connection options of redis-cli, and connections to the nodes of one deployment.

use crate::encryption::TlsArgs;
use crate::error::ToolError;
use redoubt_server::config::{host_and_port, join_host_port};
use redoubt_server::remote::{Client, Encryption, Frame, text};
use redoubt_status::{NodeStatus, ServerInfo};
use std::io;
use std::time::Duration;

/// The address of any node, and the login for all.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct NodeOptions {
    /// The host of a server, or of any node of a deployment
    #[arg(short, long, default_value = "127.0.0.1")]
    host: String,
    /// Its port for clients
    #[arg(short, long, default_value_t = 6379)]
    port: u16,
    /// The user to log in as
    #[arg(long, allow_hyphen_values = true)]
    user: Option<String>,
    /// The password [default: from REDISCLI_AUTH, REDIS_PASSWORD, REDOUBT_PASSWORD_FILE or REDOUBT_PASSWORD]
    #[arg(short = 'a', long = "pass", allow_hyphen_values = true)]
    password: Option<String>,
    /// The time for connecting and for each reply [default: 3; for verify: 3600]
    #[arg(short, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,
    /// Connect with TLS
    #[arg(long, help_heading = "TLS")]
    tls: bool,
    #[command(flatten)]
    files: TlsArgs,
    /// Print help
    #[arg(long, action = clap::ArgAction::Help)]
    help: Option<bool>,
}

pub(crate) fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.001..1e6).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected seconds from 0.001 to 999999")
}

/// The default time for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_secs(3);

impl NodeOptions {
    /// Connects to the node that the options name.
    pub(crate) fn connect(&self) -> Result<NodeConnection, ToolError> {
        self.connect_within(TIMEOUT)
    }

    /// Like `connect`, with another default for `-t`.
    pub(crate) fn connect_within(&self, timeout: Duration) -> Result<NodeConnection, ToolError> {
        self.open(&self.host, self.port, timeout)
    }

    /// Connects to a member. Fails if its address leads to another server, as it may through a tunnel.
    pub(crate) fn connect_to(&self, node: &NodeStatus) -> Result<NodeConnection, ToolError> {
        let (host, port) = host_and_port(&node.address).unwrap_or_default();
        let mut connection = self.open(&host, port, TIMEOUT)?;
        if connection.info("ha")?.get("ha_node_id") != node.id {
            return Err(ToolError::Connection(
                connection.address,
                io::Error::other("another server answers there"),
            ));
        }
        Ok(connection)
    }

    fn password(&self) -> Result<Option<String>, ToolError> {
        let variable = |name: &str| std::env::var(name).ok();
        let of_clients = ["REDISCLI_AUTH", "REDIS_PASSWORD"]
            .into_iter()
            .find_map(variable)
            .filter(|password| !password.is_empty());
        match self.password.clone().or(of_clients) {
            None => crate::password::read(variable).map_err(ToolError::Usage),
            given => Ok(given),
        }
    }

    fn open(&self, host: &str, port: u16, timeout: Duration) -> Result<NodeConnection, ToolError> {
        let (address, timeout, password) =
            (join_host_port(host, port), self.timeout.unwrap_or(timeout), self.password()?);
        let failed = |error| ToolError::Connection(address.clone(), error);
        let client = match self.files.given().or_else(|| self.tls.then(Encryption::default)) {
            Some(tls) => Client::connect_encrypted(&tls, host, port, timeout),
            None => Client::connect(host, port, timeout),
        };
        let mut client = client.map_err(failed)?;
        if let Some(password) = password {
            client.log_in(self.user.as_deref(), &password).map_err(failed)?;
        }
        Ok(NodeConnection { address, client })
    }
}

/// A connection whose errors name its server.
pub(crate) struct NodeConnection {
    pub(crate) address: String,
    client: Client,
}

impl NodeConnection {
    /// Runs a command. An error reply is an error.
    pub(crate) fn run(&mut self, words: &[&str]) -> Result<Frame, ToolError> {
        match self.client.call(words) {
            Ok(Frame::Error(reply)) => Err(ToolError::Reply(self.address.clone(), reply)),
            outcome => outcome.map_err(|error| ToolError::Connection(self.address.clone(), error)),
        }
    }

    /// Sets the time for each reply, for commands that wait for the deployment.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Result<NodeConnection, ToolError> {
        self.client
            .set_timeout(timeout)
            .map_err(|error| ToolError::Connection(self.address.clone(), error))?;
        Ok(self)
    }

    pub(crate) fn info(&mut self, section: &str) -> Result<ServerInfo, ToolError> {
        Ok(ServerInfo::parse(&text(&self.run(&["INFO", section])?)))
    }

    /// Returns the names and values of the settings that match a pattern.
    pub(crate) fn settings(&mut self, pattern: &str) -> Result<Vec<(String, String)>, ToolError> {
        match self.run(&["CONFIG", "GET", pattern])? {
            Frame::Array(words) => {
                Ok(words.chunks_exact(2).map(|pair| (text(&pair[0]), text(&pair[1]))).collect())
            }
            other => Err(ToolError::Reply(self.address.clone(), text(&other))),
        }
    }

    pub(crate) fn setting(&mut self, name: &str) -> Result<String, ToolError> {
        Ok(self.settings(name)?.pop().unwrap_or_default().1)
    }
}
