//! Follows the changes at one source of a copy by its replication stream, up to a known offset.

use super::changes::{LISTEN, SILENCE_MAX, SourceChanges, UnnamedKeys};
use crate::connection::RemoteServer;
use redis_protocol::resp2::decode::decode;
use redoubt_client::remote::{Frame, Header, header};
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::DatabaseUse;
use redoubt_commands::{Args, table};
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::time::{Duration, Instant};

/// Time between two signs of life.
const ACK_EVERY: Duration = Duration::from_secs(1);

/// A replication id and an offset.
type StreamEnd = (String, u64);

/// A replica that keeps only the names of the changed keys.
pub(super) struct StreamListener {
    source: RemoteServer,
    /// Requests for the changes up to a position. The first has none, and is answered when the stream begins.
    requests: Sender<Option<StreamEnd>>,
    answers: Receiver<Result<SourceChanges, String>>,
    has_begun: bool,
}

impl StreamListener {
    /// Asks for the stream, and starts a thread that reads it.
    pub(super) fn start(source: &RemoteServer) -> Result<StreamListener, String> {
        let mut link = source.open()?;
        link.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
        // From version 7 on, Redis then sends a snapshot without keys.
        link.call(&["REPLCONF", "rdb-filter-only", ""])?;
        link.send(&["PSYNC", "?", "-1"])?;
        let link = StreamLink {
            client: link.with_timeout(LISTEN)?,
            input: Vec::new(),
            heard: Instant::now(),
            acked: None,
        };
        let ((requests, asked), (answer, answers)) = (mpsc::channel(), mpsc::channel());
        let follow = move || link.follow(&asked, &answer).map_err(|why| answer.send(Err(why)).is_ok());
        redoubt_threads::spawn("stream", follow).map_err(|error| error.to_string())?;
        Ok(StreamListener { source: source.reopened(), requests, answers, has_begun: false })
    }

    /// Returns the changes between the previous call and the present end of the stream.
    pub(super) fn take(&mut self) -> Result<SourceChanges, String> {
        let end =
            std::mem::replace(&mut self.has_begun, true).then(|| self.source.stream_end()).transpose()?;
        // If the thread has ended, its last answer says why.
        let _ = self.requests.send(end.map(|(id, offset)| (id.unwrap_or_default(), offset)));
        let changes = self.answers.recv().unwrap_or_else(|_| Err("it has ended".into()));
        changes.map_err(|why| format!("the replication stream of {} has ended: {why}", self.source.shown()))
    }
}

/// The connection with the stream.
struct StreamLink {
    client: RemoteServer,
    input: Vec<u8>,
    heard: Instant,
    /// The time of the last acknowledgement, once the snapshot has arrived.
    acked: Option<Instant>,
}

impl StreamLink {
    /// Waits a moment for more input. Fails after a long silence if more `is_owed`.
    fn read(&mut self, is_owed: bool) -> Result<(), String> {
        if self.acked.is_some_and(|at| at.elapsed() >= ACK_EVERY) {
            self.acknowledge()?;
        }
        match self.client.receive_bytes(&mut self.input) {
            Err(error) if error.is_timeout() && is_owed && self.heard.elapsed() < SILENCE_MAX => {
                return Ok(());
            }
            Err(error) if error.is_timeout() && !is_owed => {}
            outcome => outcome?,
        }
        self.heard = Instant::now();
        Ok(())
    }

    /// Sends a sign of life. Its offset is 0, because this is no copy that WAIT may count.
    fn acknowledge(&mut self) -> Result<(), String> {
        self.acked = Some(Instant::now());
        Ok(self.client.send(&["REPLCONF", "ACK", "0"])?)
    }

    /// Reads the reply to PSYNC and skips the snapshot. Returns the position at which the stream begins.
    fn skip_snapshot(&mut self) -> Result<StreamEnd, String> {
        let line = loop {
            match self.input.windows(2).position(|pair| pair == b"\r\n") {
                Some(end) => {
                    break String::from_utf8_lossy(self.input.drain(..end + 2).as_slice()).into_owned();
                }
                None => self.read(true)?,
            }
        };
        let ["+FULLRESYNC", id, offset, ..] = Vec::from_iter(line.split_whitespace())[..] else {
            return Err(line.trim().into());
        };
        let position = (id.to_owned(), offset.parse().map_err(|_| line.trim().to_owned())?);
        let mut payload = loop {
            match header(&self.input) {
                Header::Begins { skip, payload } => {
                    self.input.drain(..skip);
                    break payload;
                }
                Header::Incomplete { skip } => drop(self.input.drain(..skip)),
                Header::Refused(why) => return Err(why),
                Header::Malformed => return Err("no snapshot has come".into()),
            }
            self.read(true)?;
        };
        loop {
            let scan = payload.scan(&self.input);
            payload.advance(scan.free);
            self.input.drain(..scan.free + scan.end.unwrap_or(0));
            if scan.end.is_some() {
                return self.acknowledge().map(|()| position);
            }
            self.read(true)?;
        }
    }

    /// Records the changes, and hands them over when the stream has reached the position of a request. Ends with the requests.
    fn follow(
        mut self,
        requests: &Receiver<Option<StreamEnd>>,
        answer: &Sender<Result<SourceChanges, String>>,
    ) -> Result<(), String> {
        let (id, mut offset) = self.skip_snapshot()?;
        let (mut changes, mut db, mut wanted, mut unread) = (SourceChanges::default(), 0, None::<u64>, 0);
        loop {
            // Each attempt at a large command begins at its start, so one is made only when there is much more of it.
            if self.input.len() > 2 * unread
                || wanted.is_some_and(|end| end <= offset + self.input.len() as u64)
            {
                let mut taken = 0;
                while let Some((frame, length)) =
                    decode(&self.input[taken..]).map_err(|error| error.to_string())?
                {
                    note(&frame, &mut db, &mut changes);
                    taken += length;
                }
                self.input.drain(..taken);
                (offset, unread) = (offset + taken as u64, self.input.len());
            }
            match requests.try_recv() {
                Ok(Some((other, _))) if other != id => {
                    return Err("the server has restarted or failed over".into());
                }
                Ok(end) => wanted = Some(end.map_or(0, |(_, end)| end)),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Ok(()),
            }
            if wanted.take_if(|end| *end <= offset).is_some() {
                let _ = answer.send(Ok(std::mem::take(&mut changes)));
            }
            self.read(wanted.is_some())?;
        }
    }
}

/// Adds the keys that a command of the stream may have changed. `db` is the database that the stream has selected.
fn note(frame: &Frame, db: &mut u32, changes: &mut SourceChanges) {
    let Frame::Array(words) = frame else { return changes.unnamed = UnnamedKeys::All };
    let words = Vec::from_iter(
        words.iter().map(|word| if let Frame::BulkString(word) = word { &word[..] } else { &[] }),
    );
    let unnamed = named_keys(&words, db, changes).unwrap_or(UnnamedKeys::All);
    changes.unnamed = changes.unnamed.max(unnamed);
}

/// Adds the keys that a command names, and returns the others that it may change; `None` if it is not understood.
fn named_keys(words: &[&[u8]], db: &mut u32, changes: &mut SourceChanges) -> Option<UnnamedKeys> {
    let (args, number) =
        (Args::new(words), |at: usize| str::from_utf8(words.get(at)?).ok()?.parse::<u32>().ok());
    let command = words
        .first()
        .and_then(|_| table::find(&args).ok())
        .filter(|command| command.check_arity(words.len()).is_ok())?;
    if command.full_name == "select" {
        *db = number(1)?;
    }
    // Functions are read again at the end.
    if command.group == "pubsub" || command.full_name.starts_with("function|") {
        return Some(UnnamedKeys::None);
    }
    if command.spec.keys.is_empty() {
        return (!command.spec.is_write()).then_some(UnnamedKeys::None);
    }
    let other = match command.spec.databases {
        DatabaseUse::Selected => None,
        DatabaseUse::SelectedAnd(at) => number(at),
        DatabaseUse::SelectedAndOption(first) => {
            (first..words.len()).find(|at| args.is(*at, "DB")).and_then(|at| number(at + 1))
        }
        DatabaseUse::All | DatabaseUse::Named(_) => return None,
    };
    let mut keys = KeyList::new();
    keys_of(command.spec, &args, &mut keys).ok()?;
    for db in [*db].into_iter().chain(other) {
        changes.keys.extend(keys.iter().map(|key| (db, words[key.index].to_vec())));
    }
    match command.group {
        // Old versions can send a script instead of its effects.
        "scripting" | "function" => None,
        // A sample also changes the series that a rule compacts it into.
        "time-series" => Some(UnnamedKeys::OtherTypes),
        _ => Some(UnnamedKeys::None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_its_keys_or_stands_for_all() {
        use UnnamedKeys::{All, None, OtherTypes};
        for (lines, keys, unnamed) in [
            (
                "PING, MULTI, PUBLISH news text, SPUBLISH news text, FUNCTION FLUSH, REPLCONF GETACK *, EXEC",
                "",
                None,
            ),
            (
                "XACK jobs group 1-1, SELECT 3, BF.ADD seen a, SORT list STORE sorted",
                "0:jobs 3:list 3:seen 3:sorted",
                None,
            ),
            ("MOVE a 2, COPY b 5, COPY c d DB 4", "0:5 0:a 0:b 0:c 0:d 2:a 4:c 4:d", None),
            ("TS.ADD series 1 1", "0:series", OtherTypes),
            ("FLUSHDB", "", All),
            ("SWAPDB 0 1", "", All),
            ("EVAL script 0", "", All),
            ("GRAPH.QUERY graph text", "", All),
            ("SET", "", All),
        ] {
            let (mut changes, mut db) = (SourceChanges::default(), 0);
            for line in lines.split(", ") {
                note(
                    &Frame::Array(line.split(' ').map(|word| Frame::BulkString(word.into())).collect()),
                    &mut db,
                    &mut changes,
                );
            }
            let found =
                Vec::from_iter(changes.keys.iter().map(|(db, key)| format!("{db}:{}", key.escape_ascii())));
            assert_eq!((&*found.join(" "), changes.unnamed), (keys, unnamed), "{lines}");
        }
    }
}
