//! The RESTORE command that gives a server a serialized value.

/// The expiry argument of a RESTORE command, in milliseconds. 0 stands for no expiry.
#[derive(Clone, Copy, Debug)]
pub enum RestoreExpiry {
    /// The time to live.
    After(i64),
    /// A Unix time (ABSTTL).
    At(i64),
}

/// The arguments of a RESTORE command.
#[derive(Clone, Copy, Debug)]
pub struct RestoreCall<'a> {
    /// The name of the key.
    pub key: &'a [u8],
    /// The value as DUMP returns it.
    pub payload: &'a [u8],
    /// The key's expiry.
    pub expiry: RestoreExpiry,
    /// True if an existing key is replaced.
    pub replace: bool,
    /// Seconds since the key was used.
    pub idle_s: Option<u64>,
    /// The LFU counter. RESTORE takes it only without `idle_s`.
    pub frequency: Option<u8>,
}

impl<'a> RestoreCall<'a> {
    /// Creates a call for a new key without an expiry.
    pub fn new(key: &'a [u8], payload: &'a [u8]) -> RestoreCall<'a> {
        RestoreCall {
            key,
            payload,
            expiry: RestoreExpiry::After(0),
            replace: false,
            idle_s: None,
            frequency: None,
        }
    }

    /// Creates a call that has the same result whenever it runs: it replaces the key, and its expiry is a Unix time.
    pub fn replacing(key: &'a [u8], payload: &'a [u8], expire_ms: Option<i64>) -> RestoreCall<'a> {
        RestoreCall {
            expiry: RestoreExpiry::At(expire_ms.unwrap_or(0)),
            replace: true,
            ..RestoreCall::new(key, payload)
        }
    }

    /// Calls `send` with the words of the command, and returns its result.
    pub fn with_words<T>(self, send: impl FnOnce(&[&[u8]]) -> T) -> T {
        let (mut expiry, mut access) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (RestoreExpiry::After(ms) | RestoreExpiry::At(ms)) = self.expiry;
        let mut words: Vec<&[u8]> = Vec::with_capacity(8);
        words.extend([b"RESTORE", self.key, expiry.format(ms).as_bytes(), self.payload]);
        if self.replace {
            words.push(b"REPLACE");
        }
        if let RestoreExpiry::At(_) = self.expiry {
            words.push(b"ABSTTL");
        }
        if let Some(seconds) = self.idle_s {
            words.extend([b"IDLETIME", access.format(seconds).as_bytes()]);
        } else if let Some(frequency) = self.frequency {
            words.extend([b"FREQ", access.format(frequency).as_bytes()]);
        }
        send(&words)
    }
}

#[cfg(test)]
mod tests {
    use super::RestoreCall;

    #[test]
    fn options_follow_the_payload() {
        let line = |call: RestoreCall<'_>| call.with_words(|words| words.join(&b' '));
        assert_eq!(line(RestoreCall::new(b"k", b"v")), b"RESTORE k 0 v");
        let call = RestoreCall { frequency: Some(3), ..RestoreCall::replacing(b"k", b"v", Some(9)) };
        assert_eq!(line(call), b"RESTORE k 9 v REPLACE ABSTTL FREQ 3");
        assert_eq!(line(RestoreCall { idle_s: Some(5), ..call }), b"RESTORE k 9 v REPLACE ABSTTL IDLETIME 5");
    }
}
