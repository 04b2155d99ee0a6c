//! The log of slow calls behind SLOWLOG: <https://redis.io/docs/latest/commands/slowlog-get/>

use crate::client::Client;
use redoubt_config::Config;
use redoubt_locks::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// The limits of a log and of its entries.
#[derive(Clone, Copy, Debug)]
pub struct SlowLogLimits {
    pub(crate) entries: usize,
    /// Arguments kept of a call; of a longer one the last says how many more there were.
    pub(crate) args: usize,
    /// Bytes kept of an argument.
    pub(crate) arg_bytes: usize,
}

impl From<usize> for SlowLogLimits {
    /// So many entries, each of the default size.
    fn from(entries: usize) -> SlowLogLimits {
        SlowLogLimits { entries, args: 32, arg_bytes: 128 }
    }
}

/// One entry of the slow log.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    /// Unique and rising while the server runs; a reset does not restart it.
    pub id: u64,
    /// Unix time in seconds at which it was logged.
    pub time: i64,
    /// Duration in microseconds; for a large call, its size in bytes.
    pub micros: u64,
    /// Its words, shortened.
    pub args: Vec<Vec<u8>>,
    /// Address of the client.
    pub addr: String,
    /// Name of the client, empty if it has none.
    pub name: Vec<u8>,
}

/// The state behind the lock of a `SlowLog`: its entries and the next id.
#[derive(Default)]
struct SlowLogRing {
    /// Newest first. An application's call has its Unix time in microseconds.
    entries: VecDeque<(Arc<Entry>, Option<i64>)>,
    next_id: u64,
}

/// A bounded log of the newest slow calls, for SLOWLOG. Also used for calls with large requests or replies.
#[derive(Default)]
pub struct SlowLog {
    ring: Mutex<SlowLogRing>,
}

impl SlowLog {
    /// True if a call that took `micros` is logged under this `slowlog-log-slower-than`; negative means never.
    #[inline]
    pub fn is_slow(slower_than: i64, micros: u64) -> bool {
        slower_than >= 0 && micros >= slower_than as u64
    }

    /// Logs a call, and forgets the oldest ones beyond the limit.
    pub fn push(
        &self,
        time: i64,
        micros: u64,
        args: &[&[u8]],
        addr: &str,
        name: &[u8],
        limits: impl Into<SlowLogLimits>,
    ) {
        self.add((time, None), micros, args, (addr, name), limits.into());
    }

    /// Logs a call that a client has just made.
    pub(crate) fn push_call(&self, client: &Client, micros: u64, args: &[&[u8]], limits: SlowLogLimits) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        // A forwarding node adds its own questions to a client's calls.
        let is_shown = client.is_application() && !args[0].eq_ignore_ascii_case(b"REPLCONF");
        let (times, name) =
            ((now.as_secs() as i64, is_shown.then_some(now.as_micros() as i64)), client.name.lock().clone());
        self.add(times, micros, args, (client.shown_addr(), &name), limits);
    }

    fn add(
        &self,
        (time, exact): (i64, Option<i64>),
        micros: u64,
        args: &[&[u8]],
        (addr, name): (&str, &[u8]),
        limits: SlowLogLimits,
    ) {
        if limits.entries == 0 {
            return;
        }
        let (args, addr, name) = (shorten(args, limits), addr.to_owned(), name.to_vec());
        let mut ring = self.ring.lock();
        let id = ring.next_id;
        ring.next_id += 1;
        ring.entries.push_front((Arc::new(Entry { id, time, micros, args, addr, name }), exact));
        ring.entries.truncate(limits.entries);
    }

    /// The newest `count` entries, newest first.
    pub fn newest(&self, count: usize) -> Vec<Arc<Entry>> {
        self.ring.lock().entries.iter().take(count).map(|(entry, _)| Arc::clone(entry)).collect()
    }

    /// Like `newest`, for the calls of applications, each with its Unix time in microseconds.
    pub fn newest_of_applications(&self, count: usize) -> Vec<(i64, Arc<Entry>)> {
        let ring = self.ring.lock();
        ring.entries
            .iter()
            .filter_map(|(entry, time)| Some(((*time)?, Arc::clone(entry))))
            .take(count)
            .collect()
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.ring.lock().entries.len()
    }

    /// True if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Forgets all entries.
    pub fn reset(&self) {
        self.ring.lock().entries.clear();
    }
}

fn shorten(args: &[&[u8]], limits: SlowLogLimits) -> Vec<Vec<u8>> {
    let kept = if args.len() > limits.args { limits.args - 1 } else { args.len() };
    let mut short: Vec<Vec<u8>> = args[..kept].iter().map(|arg| shorten_arg(arg, limits.arg_bytes)).collect();
    if kept < args.len() {
        short.push(format!("... ({} more arguments)", args.len() - kept).into_bytes());
    }
    short
}

fn shorten_arg(arg: &[u8], bytes_max: usize) -> Vec<u8> {
    match arg.len().checked_sub(bytes_max) {
        None | Some(0) => arg.to_vec(),
        Some(more) => [&arg[..bytes_max], format!("... ({more} more bytes)").as_bytes()].concat(),
    }
}

/// The words of a call with passwords blotted out; `full_name` as in the command table ("config|set").
pub fn without_secrets<'a>(full_name: &str, words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    const REDACTED: &[u8] = b"(redacted)";
    let mut shown = words.to_vec();
    match full_name {
        "auth" => shown[1..].fill(REDACTED),
        // Its rules have passwords and their hashes among them.
        "acl|setuser" => shown.iter_mut().skip(2).for_each(|word| *word = REDACTED),
        "migrate" => {
            for (option, count) in [(&b"auth"[..], 1), (b"auth2", 2)] {
                if let Some(at) = words.iter().skip(6).position(|word| word.eq_ignore_ascii_case(option)) {
                    shown.iter_mut().skip(at + 7).take(count).for_each(|word| *word = REDACTED);
                }
            }
        }
        "sentinel|set" | "sentinel|config" => {
            let is_secret = |word: &[u8]| word.to_ascii_lowercase().ends_with(b"-pass");
            for at in (0..words.len().saturating_sub(1)).filter(|at| is_secret(words[*at])) {
                shown[at + 1] = REDACTED;
            }
        }
        "hello" => {
            if let Some(at) = words.iter().position(|word| word.eq_ignore_ascii_case(b"auth")) {
                shown.iter_mut().skip(at + 1).take(2).for_each(|word| *word = REDACTED);
            }
        }
        "config|set" => {
            for (at, name) in words.iter().enumerate().skip(2).step_by(2) {
                let secret = Config::is_secret(&String::from_utf8_lossy(name));
                if let Some(value) = shown.get_mut(at + 1).filter(|_| secret) {
                    *value = REDACTED;
                }
            }
        }
        _ => {}
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shorten(args: &[&[u8]]) -> Vec<Vec<u8>> {
        super::shorten(args, 1.into())
    }

    #[test]
    fn keeps_the_newest() {
        let log = SlowLog::default();
        for n in 0..5 {
            log.push(1000, n, &[b"get", b"k"], "127.0.0.1:1", b"", 3);
        }
        let ids: Vec<u64> = log.newest(10).iter().map(|entry| entry.id).collect();
        assert_eq!(ids, [4, 3, 2]);
        assert_eq!((log.len(), log.newest(1).len()), (3, 1));
        log.reset();
        assert!(log.is_empty());
        log.push(1000, 9, &[b"get"], "", b"", 0);
        log.push(1000, 9, &[b"get"], "", b"", 3);
        assert_eq!(log.newest(1)[0].id, 5);
    }

    #[test]
    fn long_calls_are_shortened() {
        let long = [b'x'; 130];
        let mut args: Vec<&[u8]> = vec![&long];
        args.resize(40, b"a");
        let short = shorten(&args);
        assert_eq!(short.len(), 32);
        assert_eq!(short[0], ["x".repeat(128).as_str(), "... (2 more bytes)"].concat().as_bytes());
        assert_eq!(short[31], b"... (9 more arguments)");
        assert_eq!(shorten(&args[1..33]).len(), 32);
        assert_eq!(shorten(&args[1..33])[31], b"a");
    }

    #[test]
    fn threshold() {
        assert!(!SlowLog::is_slow(-1, u64::MAX));
        assert!(SlowLog::is_slow(0, 0));
        assert!(SlowLog::is_slow(10, 10) && !SlowLog::is_slow(10, 9));
    }

    #[test]
    fn passwords_are_not_logged() {
        let shown = |name: &str, line: &'static str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let shown = without_secrets(name, &words);
            shown.iter().map(|word| String::from_utf8_lossy(word)).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(shown("auth", "AUTH user secret"), "AUTH (redacted) (redacted)");
        assert_eq!(
            shown("hello", "HELLO 3 auth u p SETNAME n"),
            "HELLO 3 auth (redacted) (redacted) SETNAME n"
        );
        assert_eq!(
            shown("config|set", "CONFIG SET hz 5 RequirePass x"),
            "CONFIG SET hz 5 RequirePass (redacted)"
        );
        assert_eq!(shown("get", "GET requirepass"), "GET requirepass");
        assert_eq!(
            shown("acl|setuser", "ACL SETUSER bob on >secret"),
            "ACL SETUSER (redacted) (redacted) (redacted)"
        );
        assert_eq!(
            shown("migrate", "MIGRATE host 1 auth 0 5 COPY auth2 u p KEYS a"),
            "MIGRATE host 1 auth 0 5 COPY auth2 (redacted) (redacted) KEYS a"
        );
        assert_eq!(shown("migrate", "MIGRATE h 1 k 0 5 AUTH p"), "MIGRATE h 1 k 0 5 AUTH (redacted)");
        assert_eq!(
            shown("sentinel|set", "SENTINEL SET m quorum 2 auth-pass x"),
            "SENTINEL SET m quorum 2 auth-pass (redacted)"
        );
    }
}
