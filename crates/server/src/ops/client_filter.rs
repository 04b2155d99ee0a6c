//! Filters of CLIENT LIST and CLIENT KILL. Most came with valkey 8.1 and 9.0, where each can be negated with NOT-.
//! <https://valkey.io/commands/client-list/>

use redoubt_acl::Users;
use redoubt_commands::{Args, CommandError, Cursor};
use redoubt_engine::client::line::flags;
use redoubt_engine::client::{Client, flag};
use std::sync::atomic::Ordering::Relaxed;

/// Letters of flags that there are.
const FLAGS: &[u8] = b"AbBcdeIMNOPrRStTuUx";

/// One condition by which CLIENT LIST and CLIENT KILL select clients, such as id, address, user or name.
enum ClientCriterion<'a> {
    Ids(Vec<i64>),
    Class(ClientType),
    Addr(&'a [u8]),
    Laddr(&'a [u8]),
    Ip(&'a [u8]),
    User(&'a [u8]),
    Name(&'a [u8]),
    LibName(&'a [u8]),
    LibVersion(&'a [u8]),
    /// Letters, as CLIENT LIST shows them.
    Flags(&'a [u8]),
    /// CAPA REDIRECT: the client understands -REDIRECT.
    Capa,
    Db(i64),
    /// Seconds since it connected, at least.
    Age(i64),
    /// Seconds since its last command, at least.
    Idle(i64),
}

/// The parsed filter of CLIENT LIST or CLIENT KILL: criteria that a client must meet or must not meet, and SKIPME.
pub(super) struct ClientFilter<'a> {
    traits: Vec<(ClientCriterion<'a>, bool)>,
    /// SKIPME: leaves out the calling client.
    pub(super) skip_me: bool,
}

fn number(value: &[u8], error: &'static str) -> Result<i64, CommandError> {
    Args::new(&[value]).int(0).map_err(|_| CommandError::text(error))
}

fn max_age(value: &[u8]) -> Result<i64, CommandError> {
    let age = number(value, "ERR maxage is not an integer or out of range")?;
    if age > 0 { Ok(age) } else { Err(CommandError::text("ERR maxage should be greater than 0")) }
}

fn idle(value: &[u8]) -> Result<i64, CommandError> {
    let idle = number(value, "ERR idle is not an integer or out of range")?;
    if idle > 0 { Ok(idle) } else { Err(CommandError::text("ERR idle should be greater than 0")) }
}

fn yes_no(word: &[u8]) -> Result<bool, CommandError> {
    match word.to_ascii_lowercase().as_slice() {
        b"yes" => Ok(true),
        b"no" => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}

impl<'a> ClientFilter<'a> {
    /// Creates the filter of CLIENT KILL's old form: one address, which may be the caller's.
    pub(super) fn at_address(addr: &'a [u8]) -> ClientFilter<'a> {
        ClientFilter { traits: vec![(ClientCriterion::Addr(addr), true)], skip_me: false }
    }

    /// Parses the remaining arguments as client filters. `bad_id` holds the lowest valid id and the error for invalid ones.
    pub(super) fn parse(
        mut words: Cursor<'a>,
        users: &Users,
        skip_me: bool,
        bad_id: (i64, CommandError),
    ) -> Result<ClientFilter<'a>, CommandError> {
        let mut filter = ClientFilter { traits: Vec::new(), skip_me };
        while words.remaining() >= 2 {
            let name = words.word()?.to_ascii_lowercase();
            let (name, wanted) = match name.strip_prefix(b"not-") {
                Some(name) => (name, false),
                None => (&name[..], true),
            };
            let wanted_trait = match name {
                b"id" => ClientCriterion::Ids(ids(&mut words, &bad_id)?),
                b"skipme" if wanted => {
                    filter.skip_me = yes_no(words.word()?)?;
                    continue;
                }
                b"maxage" if wanted => ClientCriterion::Age(max_age(words.word()?)?),
                b"idle" if wanted => ClientCriterion::Idle(idle(words.word()?)?),
                _ => ClientCriterion::parse(name, words.word()?, users)?,
            };
            filter.traits.push((wanted_trait, wanted));
        }
        if words.is_done() { Ok(filter) } else { Err(CommandError::Syntax) }
    }

    /// Returns the ids if they are the filter's only criterion, so that CLIENT LIST can keep their order.
    pub(super) fn only_ids(&self) -> Option<&[i64]> {
        match &self.traits[..] {
            [(ClientCriterion::Ids(ids), true)] if !self.skip_me => Some(ids),
            _ => None,
        }
    }

    /// Returns the ids that the filter asks for.
    pub(super) fn ids(&self) -> impl Iterator<Item = i64> {
        let lists = self.traits.iter().filter_map(|criterion| match criterion {
            (ClientCriterion::Ids(ids), true) => Some(ids),
            _ => None,
        });
        lists.flatten().copied()
    }

    /// True if the client passes all filters.
    pub(super) fn fits(&self, client: &Client, now_ms: i64) -> bool {
        self.traits.iter().all(|(one, wanted)| one.fits(client, now_ms) == *wanted)
    }
}

/// Parses one or more client ids, up to the next word that is not a number.
fn ids(words: &mut Cursor<'_>, (least, bad_id): &(i64, CommandError)) -> Result<Vec<i64>, CommandError> {
    let mut ids = Vec::new();
    while let Some(word) = words.peek() {
        match Args::new(&[word]).int(0) {
            Ok(id) if id >= *least => ids.push(id),
            // The next filter.
            Err(_) if !ids.is_empty() => break,
            _ => return Err(bad_id.clone()),
        }
        words.word()?;
    }
    Ok(ids)
}

impl<'a> ClientCriterion<'a> {
    fn parse(name: &[u8], value: &'a [u8], users: &Users) -> Result<ClientCriterion<'a>, CommandError> {
        let text = || String::from_utf8_lossy(value);
        Ok(match name {
            b"type" => ClientCriterion::Class(ClientType::parse(value)?),
            b"addr" => ClientCriterion::Addr(value),
            b"laddr" => ClientCriterion::Laddr(value),
            b"ip" => ClientCriterion::Ip(value),
            b"user" if users.get(value).is_none() => {
                return Err(CommandError::owned(format!("ERR No such user '{}'", text())));
            }
            b"user" => ClientCriterion::User(value),
            b"name" => ClientCriterion::Name(value),
            b"lib-name" => ClientCriterion::LibName(value),
            b"lib-ver" => ClientCriterion::LibVersion(value),
            b"flags" if !value.iter().all(|letter| FLAGS.contains(letter)) => {
                let error = format!("ERR Unknown flags found in the provided filter: {}", text());
                return Err(CommandError::owned(error));
            }
            b"flags" => ClientCriterion::Flags(value),
            b"capa" if value != b"r" => {
                let error = format!("ERR Unknown capa found in the provided filter: {}", text());
                return Err(CommandError::owned(error));
            }
            b"capa" => ClientCriterion::Capa,
            b"db" => ClientCriterion::Db(number(value, "ERR DB is not an integer or out of range")?),
            _ => return Err(CommandError::Syntax),
        })
    }

    fn fits(&self, client: &Client, now_ms: i64) -> bool {
        let seconds_since = |then_ms: i64| (now_ms - then_ms) / 1000;
        match self {
            ClientCriterion::Ids(ids) => ids.contains(&(client.id as i64)),
            ClientCriterion::Class(class) => class.includes(client),
            ClientCriterion::Addr(addr) => client.addr.as_bytes() == *addr,
            ClientCriterion::Laddr(laddr) => client.laddr.as_bytes() == *laddr,
            ClientCriterion::Ip(ip) => {
                let host = client.addr.rsplit_once(':').map_or(&client.addr[..], |(host, _)| host);
                host.trim_matches(['[', ']']).as_bytes() == *ip
            }
            ClientCriterion::User(user) => *client.user.lock() == *user,
            ClientCriterion::Name(name) => *client.name.lock() == *name,
            ClientCriterion::LibName(name) => *client.lib_name.lock() == *name,
            ClientCriterion::LibVersion(version) => *client.lib_version.lock() == *version,
            ClientCriterion::Flags(letters) => {
                let flags = flags(client);
                letters.iter().all(|letter| flags.as_bytes().contains(letter))
            }
            ClientCriterion::Capa => client.has(flag::CAPA_REDIRECT),
            ClientCriterion::Db(db) => i64::try_from(client.db.load(Relaxed)).is_ok_and(|own| own == *db),
            ClientCriterion::Age(age) => seconds_since(client.created_ms) >= *age,
            ClientCriterion::Idle(idle) => seconds_since(client.active_ms.load(Relaxed)) >= *idle,
        }
    }
}

/// The kind of client that the TYPE filter of CLIENT LIST and CLIENT KILL selects: normal, pub/sub, replica or primary.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientType {
    Normal,
    /// With subscriptions.
    Pubsub,
    /// Fed from here.
    Replica,
    /// The link to a primary.
    Primary,
}

impl ClientType {
    fn parse(word: &[u8]) -> Result<ClientType, CommandError> {
        match word.to_ascii_lowercase().as_slice() {
            b"normal" => Ok(ClientType::Normal),
            b"pubsub" => Ok(ClientType::Pubsub),
            b"replica" | b"slave" => Ok(ClientType::Replica),
            b"master" => Ok(ClientType::Primary),
            _ => {
                let word = String::from_utf8_lossy(word);
                Err(CommandError::owned(format!("ERR Unknown client type '{word}'")))
            }
        }
    }

    fn includes(self, client: &Client) -> bool {
        let class = if client.has(flag::PRIMARY) {
            ClientType::Primary
        } else if client.has(flag::REPLICA) {
            ClientType::Replica
        } else if client.has(flag::PUBSUB) {
            ClientType::Pubsub
        } else {
            ClientType::Normal
        };
        self == class
    }
}
