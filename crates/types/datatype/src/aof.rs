//! Encoding of the commands that rebuild a value in an AOF rewrite.

/// Elements that one command adds: none must keep its server busy for long.
pub const ELEMENTS_MAX: usize = 64;
/// Bytes of a long string that are copied at once.
pub const TEXT_AT_ONCE: usize = 256 * 1024;

/// Encodes one command of an AOF rewrite in RESP.
pub struct CommandWriter<'o>(&'o mut Vec<u8>);

impl<'o> CommandWriter<'o> {
    /// Begins a command of `words` words, its name included.
    #[inline]
    pub fn new(out: &'o mut Vec<u8>, words: usize) -> CommandWriter<'o> {
        head(out, b'*', words);
        CommandWriter(out)
    }

    /// Appends a word.
    #[inline]
    pub fn word(&mut self, word: &[u8]) -> &mut Self {
        head(self.0, b'$', word.len());
        self.0.extend_from_slice(word);
        self.0.extend_from_slice(b"\r\n");
        self
    }

    /// Appends a signed number.
    #[inline]
    pub fn number(&mut self, number: i64) -> &mut Self {
        self.word(itoa::Buffer::new().format(number).as_bytes())
    }

    /// Appends an unsigned number.
    #[inline]
    pub fn count(&mut self, number: u64) -> &mut Self {
        self.word(itoa::Buffer::new().format(number).as_bytes())
    }
}

/// Appends the RESP header of an array (`*`) or a string (`$`).
#[inline]
pub fn head(out: &mut Vec<u8>, mark: u8, number: usize) {
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Groups the elements of a key into as few commands as possible for an AOF rewrite.
pub struct ElementBatch<'k> {
    name: &'k [u8],
    key: &'k [u8],
    /// Words of an element.
    words: usize,
    count: usize,
    gathered: Vec<u8>,
}

impl<'k> ElementBatch<'k> {
    /// Begins a batch for the command `name` on `key`, with `words` words for each element.
    #[inline]
    pub fn new(name: &'k [u8], key: &'k [u8], words: usize) -> ElementBatch<'k> {
        ElementBatch { name, key, words, count: 0, gathered: Vec::new() }
    }

    /// Adds one element, whose arguments `write` produces, to the batch. Writes the command to `out` once the batch is full.
    #[inline]
    pub fn add(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut CommandWriter<'_>)) {
        write(&mut CommandWriter(&mut self.gathered));
        self.count += 1;
        if self.count == ELEMENTS_MAX {
            self.end(out);
        }
    }

    /// Writes the command with the remaining elements, if there are any.
    #[inline]
    pub fn end(&mut self, out: &mut Vec<u8>) {
        if self.count > 0 {
            CommandWriter::new(out, 2 + self.count * self.words).word(self.name).word(self.key);
            out.append(&mut self.gathered);
            self.count = 0;
        }
    }
}
