//! Forwarding to a node of bfea3006 or earlier. Its links have the same frames, but each session logs in by itself, and gets its
//! state from commands whose replies must be awaited.

use crate::ForwardingContext;
use crate::link::session_state::{SetupCommands, UpstreamState};
use redoubt_client::PeerError;
use redoubt_ha::NodeId;
use redoubt_replication::{NodeCommand, UnknownNodeCommand};

/// True for the answer of such a node to `NodeCommand::Link`.
pub(crate) fn knows_no_links(error: &PeerError) -> bool {
    matches!(error, PeerError::Reply(text) if *text == UnknownNodeCommand.to_string())
}

impl UpstreamState {
    /// Returns the handshake that gives a new connection to the node `to` this state, and marks it as a forwarder.
    pub(crate) fn greeting<'s>(&self, context: &'s ForwardingContext, to: NodeId) -> SetupCommands<'s> {
        let cluster = context.ha.view().cluster;
        let cluster = cluster.map(|id| format!("{id:032x}")).unwrap_or_default();
        self.as_node(context, to, |commands| {
            UpstreamState::default().add_changes(self, commands);
            commands.add(b"REPLCONF", &NodeCommand::Forward.request(&[cluster.as_bytes()])[1..]);
        })
    }

    /// Returns the commands that change a connection to the node `to` from this state to `wanted`.
    pub(crate) fn changes<'s>(
        &self,
        wanted: &UpstreamState,
        context: &'s ForwardingContext,
        to: NodeId,
    ) -> SetupCommands<'s> {
        let mut needed = SetupCommands::new(None);
        self.add_changes(wanted, &mut needed);
        if needed.count == 0 && self.user == wanted.user {
            return needed;
        }
        wanted.as_node(context, to, |commands| self.add_changes(wanted, commands))
    }

    /// Puts commands between this node's own login and the switch to the client's user. So the state is set with the
    /// rights of a node, and every call of the client runs with the rights of its user.
    fn as_node<'s>(
        &self,
        context: &'s ForwardingContext,
        to: NodeId,
        add: impl FnOnce(&mut SetupCommands<'s>),
    ) -> SetupCommands<'s> {
        let mut commands = SetupCommands::new(context.core.renamed.as_ref());
        if let Some(login) = context.ha.peers.login_request(Some(to)) {
            (commands.bytes, commands.count) = (login, 1);
        }
        add(&mut commands);
        if let Some(user) = &self.user {
            commands.add(b"REPLCONF", &NodeCommand::User.request(&[user])[1..]);
        }
        commands
    }

    /// Adds the commands that change everything but the user from this state to `wanted`.
    fn add_changes(&self, wanted: &UpstreamState, commands: &mut SetupCommands<'_>) {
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_engine::admission::renames::Renames;

    fn changes(from: &UpstreamState, to: &UpstreamState, renames: Option<&Renames>) -> String {
        let mut commands = SetupCommands::new(renames);
        from.add_changes(to, &mut commands);
        String::from_utf8(commands.bytes).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn only_what_differs_is_said() {
        let new = UpstreamState::default();
        assert_eq!(changes(&new, &new, None), "");
        let wanted = UpstreamState {
            db: 3,
            resp3: true,
            name: b"n".to_vec(),
            library: [b"lib".to_vec(), Vec::new()],
            flags: [false, true],
            watches: true,
            ..UpstreamState::default()
        };
        assert_eq!(
            changes(&new, &wanted, None),
            "*2 $5 HELLO $1 3 *3 $6 CLIENT $7 SETNAME $1 n \
             *4 $6 CLIENT $7 SETINFO $8 LIB-NAME $3 lib *3 $6 CLIENT $8 NO-TOUCH $2 ON *2 $6 SELECT $1 3 "
        );
        let unwatched = UpstreamState { watches: false, ..wanted.clone() };
        assert_eq!(changes(&wanted, &unwatched, None), "*1 $7 UNWATCH ");
    }

    #[test]
    fn commands_go_by_the_names_they_were_given() {
        let rename = |from: &str, to: &str| redoubt_config::Rename { from: from.into(), to: to.into() };
        let renames = [rename("select", "choose"), rename("AUTH", ""), rename("hello", "AUTH")];
        let renames = Renames::new(&renames).unwrap();
        let wanted = UpstreamState { db: 3, resp3: true, ..UpstreamState::default() };
        let text = changes(&UpstreamState::default(), &wanted, Some(&renames));
        assert_eq!(text, "*2 $4 auth $1 3 *2 $6 choose $1 3 ");
        assert_eq!(renames.name_of(b"AUTH"), None);
    }
}
