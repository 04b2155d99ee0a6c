//! The connection options of redis-cli.

use super::{RefusalKind, RemoteError, RemoteServer};
use crate::encryption::TlsArgs;
use crate::error::ToolError;
use redoubt_config::Source;
use redoubt_status::NodeStatus;
use std::io;
use std::time::Duration;

/// The login of commands that name their servers by URLs.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LoginArgs {
    /// The user, for an address without a password
    #[arg(long, allow_hyphen_values = true, requires = "password")]
    user: Option<String>,
    /// The password, for an address without one. If Sentinels and their server have two, the address takes the other
    #[arg(short = 'a', long = "pass", allow_hyphen_values = true)]
    password: Option<String>,
}

impl LoginArgs {
    /// Adds the login to an address that has no password. A server that needs none would refuse one for its default user, so it
    /// gets none. Of two logins, one may be that of the Sentinels.
    pub(crate) fn complete(&self, server: &mut Source) {
        if server.sentinel.is_some() && server.password.is_some() {
            let other = Source { user: self.user.clone(), password: self.password.clone(), ..server.clone() };
            return super::sentinel_login::separate(server, &other);
        }
        if self.password.is_none() || server.password.is_some() {
            return;
        }
        let is_open = || match RemoteServer::new(server).run(&["PING"]) {
            Ok(_) => true,
            Err(error) => error.refusal().is_some_and(|kind| kind != RefusalKind::Login),
        };
        let user = server.user.clone().or(self.user.clone());
        if user.is_some() || !is_open() {
            (server.user, server.password) = (user, self.password.clone());
        }
    }
}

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
    pub(crate) fn connect(&self) -> Result<RemoteServer, ToolError> {
        self.connect_within(TIMEOUT)
    }

    /// Like `connect`, with another default for `-t`.
    pub(crate) fn connect_within(&self, timeout: Duration) -> Result<RemoteServer, ToolError> {
        Ok(self.server(timeout)?.open()?)
    }

    /// Connects to a member, as `RemoteServer::open_member` does.
    pub(crate) fn connect_to(&self, node: &NodeStatus) -> Result<RemoteServer, ToolError> {
        Ok(self.server(TIMEOUT)?.open_member(node)?)
    }

    fn password(&self) -> Result<Option<String>, ToolError> {
        let variable = |name: &str| std::env::var(name).ok();
        let of_clients = ["REDISCLI_AUTH", "REDIS_PASSWORD"]
            .into_iter()
            .find_map(variable)
            .filter(|password| !password.is_empty());
        match self.password.clone().or(of_clients) {
            None => crate::password::read(crate::password::variable).map_err(ToolError::Usage),
            given => Ok(given),
        }
    }

    fn server(&self, timeout: Duration) -> Result<RemoteServer, ToolError> {
        let (hosts, files) = (vec![(self.host.clone(), self.port)], self.files.given());
        let tls = self.tls || files.is_some();
        let address =
            Source { hosts, sentinel: None, user: self.user.clone(), password: self.password()?, tls };
        let (encryption, timeout) = (files.unwrap_or_default(), self.timeout.unwrap_or(timeout));
        Ok(RemoteServer { encryption, timeout, ..RemoteServer::new(&address) })
    }
}

impl RemoteServer {
    /// Connects to a member with the same login. Fails if its address leads to another server, as it may through a tunnel.
    pub(crate) fn open_member(&self, node: &NodeStatus) -> Result<RemoteServer, RemoteError> {
        let mut connection = self.at_member(node).open()?;
        if connection.info("ha")?.get("ha_node_id") != node.id {
            return Err(RemoteError::Unreachable(
                connection.shown(),
                io::Error::other("another server answers there"),
            ));
        }
        Ok(connection)
    }
}
