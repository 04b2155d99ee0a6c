//! Client state that a connection to the primary must mirror. It is compared before requests are sent, and set by
//! commands whose replies are discarded.

use super::admit::ForwardingState;
use crate::Shared;
use redoubt_commands::fieldsets::Fieldsets;
use redoubt_engine::client::flag;
use redoubt_engine::errors::TOO_MANY;
use redoubt_engine::renames::Renames;
use redoubt_engine::session::Session;
use redoubt_replication::NodeCommand;
use redoubt_resp::write_request;
use smallvec::SmallVec;

/// The session state that a forwarding connection mirrors from its client, because replies or the primary's CLIENT LIST
/// depend on it: database, protocol, user, names, flags, fieldsets and whether keys are watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UpstreamState {
    pub(super) db: usize,
    pub(super) resp3: bool,
    /// User and password, as the client gave them.
    credentials: Option<(Vec<u8>, Vec<u8>)>,
    /// The user that the client's node vouches for.
    vouched: Option<Vec<u8>>,
    name: Vec<u8>,
    library: [Vec<u8>; 2],
    /// CLIENT NO-EVICT and NO-TOUCH.
    flags: [bool; 2],
    /// Names of fields for HIMPORT SET.
    fieldsets: Fieldsets,
    /// Keys are watched.
    pub(super) watches: bool,
}

/// A new connection's state.
impl Default for UpstreamState {
    fn default() -> UpstreamState {
        UpstreamState {
            db: 0,
            resp3: false,
            credentials: None,
            vouched: None,
            name: Vec::new(),
            library: Default::default(),
            flags: [false; 2],
            fieldsets: Fieldsets::default(),
            watches: false,
        }
    }
}

/// True if this error rejects the client's login, where a node's login would be accepted.
pub fn is_about_login(error: &str) -> bool {
    error.starts_with("NOAUTH") || error.starts_with("WRONGPASS") || error == TOO_MANY.to_string()
}

/// The encoded commands that set a client's session state on a forwarding connection, and their count. The target node
/// is assumed to have the same `rename-command` settings.
pub(super) struct SetupCommands<'n> {
    pub(super) bytes: Vec<u8>,
    pub(super) count: usize,
    renames: Option<&'n Renames>,
}

impl<'n> SetupCommands<'n> {
    pub(super) fn new(renames: Option<&'n Renames>) -> SetupCommands<'n> {
        SetupCommands { bytes: Vec::new(), count: 0, renames }
    }

    pub(super) fn add(&mut self, name: &'static [u8], args: &[&[u8]]) {
        let name = self.renames.and_then(|renames| renames.name_of(name)).unwrap_or(name);
        let words: SmallVec<[&[u8]; 4]> = std::iter::once(name).chain(args.iter().copied()).collect();
        write_request(&mut self.bytes, &words);
        self.count += 1;
    }
}

impl UpstreamState {
    /// Returns the state of a client's connection.
    pub(super) fn of(session: &Session, forwarding: &ForwardingState) -> UpstreamState {
        let client = session.client();
        UpstreamState {
            db: session.db(),
            resp3: session.resp3(),
            credentials: forwarding.credentials.clone(),
            vouched: forwarding.vouched.clone(),
            name: client.name.lock().clone(),
            library: [client.lib_name.lock().clone(), client.lib_version.lock().clone()],
            flags: [client.has(flag::NO_EVICT), client.has(flag::NO_TOUCH)],
            fieldsets: session.fieldsets().cloned().unwrap_or_default(),
            watches: session.watches_elsewhere(),
        }
    }

    /// Reduces a client's state to that of an upstream connection that it can share; `None` if it needs its own.
    pub(super) fn common(mut self) -> Option<UpstreamState> {
        let own = self.watches || self.flags != [false; 2] || !self.fieldsets.is_empty();
        self.name.clear();
        self.library = Default::default();
        (!own).then_some(self)
    }

    /// Returns the handshake that gives a new connection this state and identifies a node of this deployment.
    pub(super) fn greeting<'s>(&self, shared: &'s Shared) -> SetupCommands<'s> {
        let protocol = shared.replication.node_protocol();
        let mut commands = UpstreamState::default().changes(self, shared.renamed.as_ref(), protocol);
        let cluster = shared.ha.as_ref().and_then(|ha| ha.view().cluster);
        let cluster = cluster.map(|id| format!("{id:032x}")).unwrap_or_default();
        commands.add(b"REPLCONF", &NodeCommand::Relay.words(protocol, &[cluster.as_bytes()]));
        commands
    }

    /// Returns the commands that change a connection from this state to `wanted`.
    pub(super) fn changes<'n>(
        &self,
        wanted: &UpstreamState,
        renames: Option<&'n Renames>,
        protocol: u8,
    ) -> SetupCommands<'n> {
        let mut commands = SetupCommands::new(renames);
        let is_other = self.credentials != wanted.credentials || self.vouched != wanted.vouched;
        if let Some((user, password)) = wanted.credentials.as_ref().filter(|_| is_other) {
            commands.add(b"AUTH", &[user, password]);
        }
        match &wanted.vouched {
            Some(user) if is_other => commands.add(b"REPLCONF", &NodeCommand::User.words(protocol, &[user])),
            None if is_other && wanted.credentials.is_none() => {
                commands.add(b"REPLCONF", &NodeCommand::User.words(protocol, &[b"default"]));
            }
            _ => {}
        }
        if self.resp3 != wanted.resp3 {
            commands.add(b"HELLO", &[if wanted.resp3 { b"3" } else { b"2" }]);
        }
        if self.name != wanted.name {
            commands.add(b"CLIENT", &[b"SETNAME", &wanted.name]);
        }
        for (at, option) in [&b"LIB-NAME"[..], b"LIB-VER"].into_iter().enumerate() {
            if self.library[at] != wanted.library[at] {
                commands.add(b"CLIENT", &[b"SETINFO", option, &wanted.library[at]]);
            }
        }
        for (at, option) in [&b"NO-EVICT"[..], b"NO-TOUCH"].into_iter().enumerate() {
            if self.flags[at] != wanted.flags[at] {
                commands.add(b"CLIENT", &[option, if wanted.flags[at] { b"ON" } else { b"OFF" }]);
            }
        }
        for (name, fields) in
            wanted.fieldsets.iter().filter(|(name, fields)| self.fieldsets.get(name) != Some(*fields))
        {
            let words: Vec<&[u8]> =
                [b"PREPARE", name].into_iter().chain(fields.iter().map(|field| &**field)).collect();
            commands.add(b"HIMPORT", &words);
        }
        for (name, _) in self.fieldsets.iter().filter(|(name, _)| wanted.fieldsets.get(name).is_none()) {
            commands.add(b"HIMPORT", &[b"DISCARD", name]);
        }
        if self.db != wanted.db {
            commands.add(b"SELECT", &[wanted.db.to_string().as_bytes()]);
        }
        if self.watches && !wanted.watches {
            commands.add(b"UNWATCH", &[]);
        }
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_differs_is_said() {
        let new = UpstreamState::default();
        assert_eq!(new.changes(&new, None, 0).count, 0);
        let wanted = UpstreamState {
            db: 3,
            resp3: true,
            credentials: Some((b"default".to_vec(), b"secret".to_vec())),
            vouched: None,
            name: b"n".to_vec(),
            library: [b"lib".to_vec(), Vec::new()],
            flags: [false, true],
            fieldsets: Fieldsets::default(),
            watches: true,
        };
        let all = new.changes(&wanted, None, 0);
        assert_eq!(all.count, 6);
        let text = String::from_utf8(all.bytes).unwrap().replace("\r\n", " ");
        assert_eq!(
            text,
            "*3 $4 AUTH $7 default $6 secret *2 $5 HELLO $1 3 *3 $6 CLIENT $7 SETNAME $1 n \
             *4 $6 CLIENT $7 SETINFO $8 LIB-NAME $3 lib *3 $6 CLIENT $8 NO-TOUCH $2 ON *2 $6 SELECT $1 3 "
        );
        let vouched = UpstreamState { vouched: Some(b"app".to_vec()), ..UpstreamState::default() };
        let text =
            |commands: SetupCommands<'_>| String::from_utf8(commands.bytes).unwrap().replace("\r\n", " ");
        assert_eq!(text(new.changes(&vouched, None, 0)), "*3 $8 REPLCONF $12 redoubt-user $3 app ");
        assert_eq!(text(vouched.changes(&new, None, 0)), "*3 $8 REPLCONF $12 redoubt-user $7 default ");
        assert!(!text(vouched.changes(&wanted, None, 0)).contains("REPLCONF"), "it has logged in");
        let unwatched = UpstreamState { watches: false, ..wanted.clone() };
        assert_eq!(wanted.changes(&unwatched, None, 0).bytes, b"*1\r\n$7\r\nUNWATCH\r\n");
    }

    #[test]
    fn commands_go_by_the_names_they_were_given() {
        let rename = |from: &str, to: &str| redoubt_config::Rename { from: from.into(), to: to.into() };
        let renames = [rename("select", "choose"), rename("AUTH", ""), rename("hello", "AUTH")];
        let renames = Renames::new(&renames).unwrap();
        let wanted = UpstreamState { db: 3, resp3: true, ..UpstreamState::default() };
        let all = UpstreamState::default().changes(&wanted, Some(&renames), 0);
        let text = String::from_utf8(all.bytes).unwrap().replace("\r\n", " ");
        assert_eq!(text, "*2 $4 auth $1 3 *2 $6 choose $1 3 ");
        assert_eq!(renames.name_of(b"AUTH"), None);
    }
}
