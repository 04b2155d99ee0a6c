//! The state of a client that its session on another node mirrors. The client's own session is its owner: the two are compared
//! before requests are sent.

use crate::ForwardingContext;
use crate::link::served::ServedSession;
use redoubt_commands::fieldsets::Fieldsets;
use redoubt_engine::admission::renames::Renames;
use redoubt_engine::client::flag;
use redoubt_engine::client::output::Output;
use redoubt_engine::session::Session;
use redoubt_replication::NodeCommand;
use redoubt_resp::{ParseStatus, RequestLimits, RequestParser, write_request};
use std::sync::Arc;

/// The session state that a forwarding connection mirrors from its client, because replies or the primary's CLIENT LIST
/// depend on it: database, protocol, user, names, flags, fieldsets and whether keys are watched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UpstreamState {
    pub(crate) db: usize,
    pub(crate) resp3: bool,
    /// The client's user, whose rights its calls have there too; `None` for a client that may do everything.
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) name: Vec<u8>,
    pub(crate) library: [Vec<u8>; 2],
    /// CLIENT NO-EVICT and NO-TOUCH.
    pub(crate) flags: [bool; 2],
    /// Names of fields for HIMPORT SET.
    pub(crate) fieldsets: Fieldsets,
    /// Keys are watched, and the other node has said so.
    pub(crate) watches: bool,
    /// The client's id if it has CLIENT TRACKING NOLOOP, and 0 otherwise.
    pub(crate) no_loop: u64,
    /// With `ha-one-server`: the client's address, and true if it sees the deployment as one server.
    pub(crate) origin: Option<(String, bool)>,
    /// True if the replies count against the client's output limit. Those that it does not want do not.
    pub(crate) is_limited: bool,
    /// The shard and the epoch of the session, if its outcomes are to be recorded.
    pub(crate) recorded_in: Option<(u64, u64)>,
}

/// Encodes a request that this node adds to those of a client. The target node is assumed to have the same `rename-command` settings.
pub(crate) fn own_request(renames: Option<&Renames>, words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    redoubt_client::write_renamed(&mut bytes, renames, words);
    bytes
}

/// Builds the request with which a forwarding node unblocks its client's blocked command. It gets no reply.
pub fn unblock_request(with_error: bool, renames: Option<&Renames>) -> Vec<u8> {
    own_request(renames, &NodeCommand::Unblock.request(&[if with_error { b"error" } else { b"timeout" }]))
}

/// The request EXEC.
pub(crate) fn exec_request(renames: Option<&Renames>) -> Vec<u8> {
    own_request(renames, &[b"EXEC"])
}

impl UpstreamState {
    /// Returns the state of a client's connection.
    pub(crate) fn of(session: &Session) -> UpstreamState {
        let client = session.client();
        UpstreamState {
            db: session.db(),
            resp3: session.resp3(),
            user: session.user().map(|user| user.name().to_vec()),
            name: client.name.lock().clone(),
            library: [client.lib_name.lock().clone(), client.lib_version.lock().clone()],
            flags: [client.has(flag::NO_EVICT), client.has(flag::NO_TOUCH)],
            fieldsets: session.fieldsets().cloned().unwrap_or_default(),
            watches: session.transaction().has_remote_watches(),
            no_loop: if session.tracking().options().is_some_and(|options| options.no_loop) {
                client.id
            } else {
                0
            },
            origin: (session.core().values().ha.one_server)
                .then(|| (client.addr.clone(), client.has(flag::ONE_SERVER))),
            is_limited: session.user().is_some() && !session.mutes(),
            recorded_in: None,
        }
    }

    /// Returns the body of a `STATE` frame: a request for each field, of which a reader skips those that it does not know.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut add = |words: &[&[u8]]| write_request(&mut bytes, words);
        let switches = [self.resp3, self.flags[0], self.flags[1], self.watches].map(u8::from);
        add(&[b"session", &(self.db as u64).to_be_bytes(), &self.no_loop.to_be_bytes(), &switches]);
        add(&[b"names", &self.name, &self.library[0], &self.library[1]]);
        self.user.iter().for_each(|user| add(&[b"user", user]));
        if let Some((addr, sees_one)) = &self.origin {
            add(&[b"origin", addr.as_bytes(), &[u8::from(*sees_one)]]);
        }
        // A node of 93318ed2 runs a script without keys in the slot of its arguments only after this word.
        if self.origin.as_ref().is_some_and(|(_, sees_one)| *sees_one) {
            add(&[b"places-scripts"]);
        }
        if self.is_limited {
            add(&[b"limited"]);
        }
        if let Some((shard, epoch)) = self.recorded_in {
            add(&[b"recorded", &shard.to_be_bytes(), &epoch.to_be_bytes()]);
        }
        for (name, fields) in self.fieldsets.iter() {
            add(&Vec::from_iter([b"fieldset", name].into_iter().chain(fields.iter().map(|field| &**field))));
        }
        bytes
    }

    fn decode(mut bytes: Vec<u8>) -> Option<UpstreamState> {
        let (mut state, mut parser, mut spans) = (UpstreamState::default(), RequestParser::new(), Vec::new());
        let number = |word: &[u8]| word.try_into().ok().map(u64::from_be_bytes);
        while parser.consumed() < bytes.len() {
            let Ok(ParseStatus::Complete { .. }) = parser.parse(&mut bytes, &mut spans, &any_length()) else {
                return None;
            };
            match Vec::from_iter(spans.drain(..).map(|span| span.of(&bytes)))[..] {
                [b"session", db, no_loop, &[resp3, no_evict, no_touch, watches]] => {
                    (state.db, state.no_loop) = (number(db)? as usize, number(no_loop)?);
                    (state.resp3, state.flags, state.watches) =
                        (resp3 == 1, [no_evict == 1, no_touch == 1], watches == 1);
                }
                [b"names", name, library, version] => {
                    (state.name, state.library) = (name.into(), [library.into(), version.into()])
                }
                [b"user", user] => state.user = Some(user.into()),
                [b"origin", addr, &[sees_one]] => {
                    state.origin = Some((str::from_utf8(addr).ok()?.into(), sees_one == 1))
                }
                [b"limited"] => state.is_limited = true,
                [b"recorded", shard, epoch] => state.recorded_in = Some((number(shard)?, number(epoch)?)),
                [b"fieldset", name, ref fields @ ..] => state
                    .fieldsets
                    .add(name, fields.iter().map(|field| Box::from(*field)).collect())
                    .then_some(())?,
                _ => {}
            }
        }
        Some(state)
    }
}

/// Returns the limits for requests that another node has already checked.
pub(crate) fn any_length() -> RequestLimits {
    RequestLimits { bulk_len_max: isize::MAX as usize / 2, ..RequestLimits::default() }
}

/// Gives a session of a link the state of its client. `None` if this node lacks the user or the database, or is in another shard: no
/// request may run then.
pub fn adopt_state(
    frame: Vec<u8>,
    (context, served): (&ForwardingContext, &ServedSession),
    session: &mut Session,
    output: &mut Output,
) -> Option<()> {
    let UpstreamState {
        db,
        resp3,
        user,
        name,
        library: [library, version],
        flags,
        fieldsets,
        watches,
        no_loop,
        origin,
        is_limited,
        recorded_in,
    } = UpstreamState::decode(frame)?;
    if let Some((shard, epoch)) = recorded_in.filter(|_| !session.records_outcomes()) {
        let view = context.ha.view();
        view.topology.shard_of(view.me.node).filter(|(own, _)| own.0 == shard)?;
        session.record_outcomes(served.id(), epoch);
    }
    let (core, client) = (Arc::clone(session.core()), Arc::clone(session.client()));
    // A client keeps the database that it has selected, also if `databases` has been lowered since.
    core.keyspace.take_database(db).then_some(())?;
    match user {
        // As in Redis, a user that is off keeps the clients it has.
        Some(name) => session.become_user(core.acl.users().get(&name)?),
        None => session.become_node(),
    }
    served.set_limited(is_limited);
    session.set_authenticated(true);
    session.select(db);
    session.set_resp3(resp3, output);
    session.mirror(fieldsets, no_loop);
    if !watches {
        session.unwatch_all();
    }
    for (field, value) in [(&client.name, name), (&client.lib_name, library), (&client.lib_version, version)]
    {
        *field.lock() = value;
    }
    client.set(flag::ONE_SERVER, origin.as_ref().is_some_and(|(_, sees_one)| *sees_one));
    origin.into_iter().for_each(|(addr, _)| client.show_addr(addr));
    client.set(flag::NO_EVICT, flags[0]);
    client.set(flag::NO_TOUCH, flags[1]);
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_read_as_it_is_written() {
        let mut state = UpstreamState {
            db: 3,
            resp3: true,
            user: Some(Vec::new()),
            name: b"name".to_vec(),
            library: [b"library".to_vec(), b"1".to_vec()],
            flags: [false, true],
            fieldsets: Fieldsets::default(),
            watches: true,
            no_loop: 1 << 50,
            origin: Some(("10.0.0.1:5000".into(), true)),
            is_limited: true,
            recorded_in: Some((0, 7)),
        };
        state.fieldsets.add(b"set", vec![Box::from(&b"field"[..])]);
        for state in [state, UpstreamState::default()] {
            let mut bytes = state.encode();
            assert_eq!(UpstreamState::decode(bytes[..bytes.len() - 1].to_vec()), None);
            write_request(&mut bytes, &[b"later"]);
            assert_eq!(UpstreamState::decode(bytes), Some(state));
        }
    }
}
