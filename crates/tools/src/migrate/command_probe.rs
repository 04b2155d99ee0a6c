//! Finds out whether a server has and allows a command, without changing anything.

use super::fence::MIN_REPLICAS;
use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer};
use redoubt_client::remote::Frame;

/// A call that changes nothing, and that a server refuses for lack of the right or the command if it would refuse the real one.
#[derive(Clone, Copy)]
pub(super) enum CommandProbe {
    /// The command with arguments that are wrong or only read.
    Call(&'static [&'static str]),
    /// The command in a transaction that is discarded.
    Queued(&'static [&'static str]),
    /// PSYNC, which versions before 7 run whatever its arguments are, and later ones do not queue.
    Psync,
}

use CommandProbe::{Call, Psync, Queued};

pub(super) const CONFIG_GET: CommandProbe = Call(&["CONFIG", "GET", MIN_REPLICAS]);
pub(super) const CONFIG_SET: CommandProbe = Call(&["CONFIG", "SET", "redoubt-probe", "no"]);
const REPLCONF: CommandProbe = Call(&["REPLCONF", "redoubt-probe"]);
pub(super) const REPLICAOF: CommandProbe = Call(&["REPLICAOF", "redoubt-probe", "no-port"]);
/// The commands of a fence.
pub(super) const FENCE: [CommandProbe; 2] = [CONFIG_GET, CONFIG_SET];
/// The commands with which a replica or this program follows a server.
pub(super) const STREAM: [CommandProbe; 2] = [Psync, REPLCONF];

impl CommandProbe {
    /// Returns the name of the command and the server's refusal, if it lacks or forbids it.
    fn refusal(self, server: &mut RemoteServer) -> Result<Option<String>, RemoteError> {
        let (words, reply) = match self {
            Psync if server.info("server")?.major() < 7 => {
                return Queued(&["PSYNC", "?", "-1"]).refusal(server);
            }
            Psync => (&["PSYNC"][..], server.open()?.call(&["PSYNC", "?", "no-offset"])?),
            Call(words) => (words, server.call(words)?),
            Queued(words) => {
                let mut own = server.open()?;
                // Without a transaction the command would run. The transaction ends with its connection.
                if let Frame::Error(_) = own.call(&["MULTI"])? {
                    let lacks = own.call(&["COMMAND", "INFO", words[0]])? == Frame::Array(vec![Frame::Null]);
                    return Ok(lacks.then(|| format!("{} (unknown command)", words[0])));
                }
                (words, own.call(words)?)
            }
        };
        let Frame::Error(why) = reply else { return Ok(None) };
        let is_refused = match RefusalKind::of(&why) {
            // The user may be limited to the keys that exist.
            RefusalKind::Forbidden => !why.contains(" key"),
            kind => kind == RefusalKind::UnknownCommand,
        };
        let name = words[..if words[0] == "CONFIG" { 2 } else { 1 }].join(" ");
        Ok(is_refused.then(|| format!("{name} ({})", why.split(", with args").next().unwrap_or_default())))
    }
}

/// Returns a text about the first of these commands that the server lacks or forbids.
pub(super) fn refusal(
    server: &mut RemoteServer,
    probes: &[CommandProbe],
) -> Result<Option<String>, RemoteError> {
    for probe in probes {
        if let Some(what) = probe.refusal(server)? {
            return Ok(Some(format!("{} refuses {what}", server.shown())));
        }
    }
    Ok(None)
}
