//! The state that an embedded client has on its connection, so that the next connection can take over.
//!
//! Settings such as the selected database are sent again. Queued commands and watched keys cannot be, so such a transaction is *lost*: its
//! further commands are still queued, and its EXEC is sent as DISCARD and reported as an error. For example, if the connection closes
//! between `MULTI`, `INCR a` and `INCR b`, `EXEC`, neither key changes.

use super::error::QueryError;
use super::value::Value;
use redoubt_resp::Reply;

/// A request that changes one setting of the connection.
#[derive(Clone, Debug)]
pub(super) struct ClientSetting {
    /// A request replaces the earlier ones whose names begin with its own.
    name: Vec<u8>,
    /// `None` if it only removes those.
    request: Option<Vec<u8>>,
}

/// The effect of a command on the state of its connection.
#[derive(Clone, Debug)]
pub(super) enum StateChange {
    None,
    Set(ClientSetting),
    Watch,
    Unwatch,
    Multi,
    Exec,
    /// The EXEC of a lost transaction, which is sent as DISCARD.
    LostExec,
    Discard,
    Reset,
}

impl StateChange {
    /// Returns the effect of a command, given its words and its encoded request.
    pub(super) fn of<W: AsRef<[u8]>>(words: &[W], request: &[u8]) -> StateChange {
        let word = |at: usize| words.get(at).map_or(&[][..], AsRef::as_ref);
        let is = |at: usize, name: &str| word(at).eq_ignore_ascii_case(name.as_bytes());
        let has = |name: &str| (1..words.len()).any(|at| is(at, name));
        let set = |name: &[u8]| {
            StateChange::Set(ClientSetting { name: name.into(), request: Some(request.into()) })
        };
        let unset = |name: &[u8]| StateChange::Set(ClientSetting { name: name.into(), request: None });
        let fieldset = || [format!("himport {} ", word(2).len()).as_bytes(), word(2)].concat();
        let lowercase = |count: usize| Vec::from_iter((0..count).map(word)).join(&b' ').to_ascii_lowercase();
        match () {
            () if is(0, "watch") => StateChange::Watch,
            () if is(0, "unwatch") => StateChange::Unwatch,
            () if is(0, "multi") => StateChange::Multi,
            () if is(0, "exec") => StateChange::Exec,
            () if is(0, "discard") => StateChange::Discard,
            () if is(0, "reset") => StateChange::Reset,
            () if is(0, "select") => set(b"select"),
            () if is(0, "auth") || (is(0, "hello") && has("auth")) => set(b"auth"),
            () if is(0, "hello") && has("setname") => set(b"client setname"),
            () if is(0, "readonly") || is(0, "readwrite") => set(b"readonly"),
            () if is(0, "client") && is(1, "setinfo") => set(&lowercase(3)),
            () if is(0, "client") && CLIENT_SETTINGS.iter().any(|name| is(1, name)) => set(&lowercase(2)),
            () if is(0, "himport") && is(1, "prepare") => set(&fieldset()),
            () if is(0, "himport") && is(1, "discard") => unset(&fieldset()),
            () if is(0, "himport") && is(1, "discardall") => unset(b"himport"),
            () => StateChange::None,
        }
    }
}

/// The subcommands of CLIENT that each change one setting.
const CLIENT_SETTINGS: [&str; 6] = ["setname", "no-evict", "no-touch", "capa", "tracking", "import-source"];

/// The transaction of a client, as its program sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ClientTransaction {
    is_open: bool,
    has_watches: bool,
    is_lost: bool,
}

impl ClientTransaction {
    /// Follows a command that has been accepted.
    fn follow(&mut self, change: &StateChange) {
        match (change, self.is_open) {
            (StateChange::Multi, _) => self.is_open = true,
            (StateChange::Watch, false) => self.has_watches = true,
            (StateChange::Exec | StateChange::LostExec | StateChange::Discard, true)
            | (StateChange::Unwatch, false)
            | (StateChange::Reset, _) => *self = ClientTransaction::default(),
            _ => {}
        }
    }
}

/// The settings that the server has confirmed to a client, and its transaction.
#[derive(Debug, Default)]
pub(super) struct LocalClientState {
    settings: Vec<ClientSetting>,
    transaction: ClientTransaction,
    /// The effects of the commands that MULTI has queued.
    queued: Vec<StateChange>,
    /// True if the program got an error instead of the reply to its MULTI or to a queued command. It may have given the transaction up.
    is_in_doubt: bool,
}

impl LocalClientState {
    /// Follows the reply to a command, and returns the reply that the program gets.
    pub(super) fn note_reply(&mut self, change: StateChange, reply: Value) -> Value {
        let is_exec = matches!(change, StateChange::Exec | StateChange::LostExec);
        match &reply {
            // EXEC ends the transaction also when it fails.
            Value::Error(_) if !is_exec => return reply,
            Value::Text(text) if self.transaction.is_open && text == b"QUEUED" => {
                self.queued.push(change);
                return reply;
            }
            Value::Array(replies) if is_exec => {
                let ran = std::mem::take(&mut self.queued).into_iter().zip(replies);
                ran.filter(|(_, reply)| !matches!(reply, Value::Error(_)))
                    .for_each(|(change, _)| self.change_setting(&change));
            }
            _ => self.change_setting(&change),
        }
        self.transaction.follow(&change);
        if !self.transaction.is_open {
            self.queued.clear();
        }
        match change {
            StateChange::LostExec => Value::Error(QueryError::TransactionLost.to_string()),
            _ => reply,
        }
    }

    fn change_setting(&mut self, change: &StateChange) {
        match change {
            StateChange::Set(setting) => {
                self.settings.retain(|earlier| !earlier.name.starts_with(&setting.name));
                self.settings.extend(setting.request.is_some().then(|| setting.clone()));
            }
            StateChange::Reset => self.settings.clear(),
            _ => {}
        }
    }

    /// Notes that the connection has closed while these commands were unanswered.
    pub(super) fn note_loss(&mut self, unanswered: impl IntoIterator<Item = StateChange>) {
        for change in unanswered {
            self.transaction.follow(&change);
            self.is_in_doubt = self.transaction.is_open;
        }
        self.transaction.is_lost = self.transaction.is_open || self.transaction.has_watches;
        self.queued.clear();
    }

    /// Returns the requests that give a new connection this state, and their number. `next` is the program's next command.
    ///
    /// # Errors
    /// If that command may be meant for a lost transaction as well as for itself. It can be neither run nor queued then.
    pub(super) fn restoration(&mut self, next: &StateChange) -> Result<(Vec<u8>, usize), QueryError> {
        match next {
            // The settings may be what the server refuses.
            StateChange::Reset => *self = LocalClientState::default(),
            _ if !self.is_in_doubt => {}
            StateChange::Multi | StateChange::Watch => self.transaction = ClientTransaction::default(),
            StateChange::Exec | StateChange::Discard => {}
            _ => return Err(QueryError::TransactionLost),
        }
        self.is_in_doubt = false;
        let settings = self.settings.iter().map(|setting| match next {
            // The former password may no longer work. If the new one fails too, the connection is not used.
            StateChange::Set(new) if new.name == setting.name && &*new.name == b"auth" => new,
            _ => setting,
        });
        let mut requests = Vec::from_iter(settings.filter_map(|setting| setting.request.as_deref())).concat();
        if self.transaction.is_open {
            Reply::new(&mut requests, false).bulk_array(&["MULTI"]);
        }
        Ok((requests, self.settings.len() + usize::from(self.transaction.is_open)))
    }

    /// Returns the place of the EXEC among these commands that would end a lost transaction.
    pub(super) fn find_lost_exec<'c>(&self, changes: impl Iterator<Item = &'c StateChange>) -> Option<usize> {
        let mut transaction = self.transaction;
        for (place, change) in changes.enumerate() {
            if transaction.is_lost && transaction.is_open && matches!(change, StateChange::Exec) {
                return Some(place);
            }
            transaction.follow(change);
        }
        None
    }
}
