//! Users and what they may do: access control lists. Pure data: nothing here has a file, a socket or a clock.
//!
//! - [`User`]: how somebody proves who he is, and the [`Selector`]s, each of which allows some commands on some keys and channels.
//! - [`Users`]: all users of a server at one moment.
//! - [`Denial`]: why a call is refused.
//! - [`DenialLog`]: what ACL LOG tells.
//!
//! Rules: <https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod databases;
mod denial;
mod log;
mod selector;
mod user;
mod users;

pub use denial::{Denial, DenialContext};
pub use log::{AclLogEntry, DenialLog};
pub use selector::Selector;
pub use user::{Sha256Hash, User, merge_selectors};
pub use users::{AclFileError, DEFAULT, Users, is_valid_name, parse_users, split_at_blanks, text_lines};

/// Error for an invalid ACL rule, with Redis's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum RuleError {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    Unknown,
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns"
    )]
    AllKeys,
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels"
    )]
    AllChannels,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    BadHash,
    #[error("The provided database ID is out of range")]
    Database,
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgument,
}
