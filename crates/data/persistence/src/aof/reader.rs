//! Reading files of commands: finds where whole commands end, drops annotations, and tells a file that merely ends too
//! early from one that is damaged.

use super::checksum::{self, RunningChecksum};
use crate::{Error, ErrorKind};
use redoubt_replication::StreamPosition;
use std::io::Read;

/// Bytes of commands handed out at once, roughly.
const CHUNK: usize = 256 * 1024;
/// Longest line of a count or an annotation.
const LINE_MAX: usize = 1024;
/// A length beyond this is no length but damage.
const WORD_MAX: u64 = 1 << 40;

/// Result of reading an append-only file. An error has the byte offset.
type AofResult<T> = std::result::Result<T, Error>;

/// Consecutive commands read from an AOF. Empty if the file ends with a replication annotation.
#[derive(Clone, Copy, Debug)]
pub struct Chunk<'a> {
    /// Whole commands as RESP arrays, nothing else.
    pub bytes: &'a [u8],
    /// Number of commands.
    pub commands: usize,
    /// Place of the first byte in the file; of the annotation, if one stands before it.
    pub offset: u64,
    /// The preceding timestamp annotation, Unix seconds. A chunk never extends past the next one.
    pub timestamp: Option<i64>,
    /// The replication id and offset from a preceding annotation.
    pub place: Option<Place>,
    /// The position that the commands before this chunk lead to, if an annotation says so.
    pub reached: Option<StreamPosition>,
}

/// A replication id and offset, as annotated in an AOF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Id of the stream.
    pub stream: [u8; 40],
    /// Bytes of it before the place.
    pub offset: u64,
    /// The offset that the files must have reached before the place; 0 if they do not say.
    pub follows: u64,
    /// The whole position of the place, if the file has it.
    pub position: Option<StreamPosition>,
}

impl Place {
    fn parse(line: &str, follows: u64) -> Option<Place> {
        let (stream, offset) = line.strip_prefix(super::PLACE)?.split_once(':')?;
        let (stream, offset) = (stream.as_bytes().try_into().ok()?, offset.parse().ok()?);
        Some(Place { stream, offset, follows, position: None })
    }
}

/// Reads the commands of an append-only file in chunks.
///
/// A file whose end is missing yields `ErrorKind::Truncated` where it ends; `intact` then says where it may be cut. So
/// does one that ends in zeros, as file systems leave it that note a file's new length before its contents.
pub struct CommandReader<R> {
    inner: R,
    size: u64,
    buf: Vec<u8>,
    /// Handed out already: bytes of `buf` before this.
    at: usize,
    /// Place of `buf[0]` in the file.
    base: u64,
    intact: u64,
    in_multi: bool,
    in_batch: bool,
    timestamp: Option<(u64, i64)>,
    follows: u64,
    place: Option<Place>,
    reached: Option<StreamPosition>,
    /// Found behind what was handed out last.
    failed: Option<Error>,
    /// The checksum of the scanned bytes, from where the file has checksums.
    checksum: Option<RunningChecksum>,
    /// The value of `intact` at the last checksum that was right.
    verified: u64,
    /// True if the last command ends with a checksum line.
    has_absorbed_line: bool,
}

/// The kind of item that a scan of an AOF has found: a command, an annotation, or the end of a chunk.
enum ScannedItem {
    Command,
    Annotation,
    /// The end, or an annotation after commands.
    Border,
}

/// The result of looking for the end of a command or annotation.
enum ScanProgress {
    /// A command or an annotation ends here.
    End(usize),
    /// So many bytes are needed.
    More(usize),
    /// The item would extend past the end of the file.
    Beyond,
}

impl<R: Read> CommandReader<R> {
    /// Reads from `inner`, which stands at byte `offset` of a file of `size` bytes.
    pub fn new(inner: R, offset: u64, size: u64) -> CommandReader<R> {
        CommandReader {
            inner,
            size,
            buf: Vec::new(),
            at: 0,
            base: offset,
            intact: offset,
            in_multi: false,
            in_batch: false,
            timestamp: None,
            place: None,
            reached: None,
            follows: 0,
            failed: None,
            checksum: None,
            verified: offset,
            has_absorbed_line: false,
        }
    }

    /// Bytes of the file that were handed out or passed over.
    pub fn position(&self) -> u64 {
        self.base + self.at as u64
    }

    /// Returns the offset after the last complete command outside of MULTI, or after the last EXEC: where a truncated
    /// file may be cut. Commands handed out beyond it belong to a MULTI that never ends.
    pub fn intact(&self) -> u64 {
        self.intact
    }

    /// True if the file has checksums, and the bytes so far do not end with one.
    pub fn lacks_last_checksum(&self) -> bool {
        self.checksum.is_some() && self.verified != self.position()
    }

    /// True if the bytes so far have announced a position that has not come.
    pub fn lacks_last_position(&self) -> bool {
        self.in_batch
    }

    /// The next commands, `None` at the end. Chunks end anywhere between commands, within MULTI and EXEC too.
    ///
    /// # Errors
    /// When the file cannot be read, is damaged or lacks its end. All commands before that place were handed out.
    /// A checksum follows its commands, so after `ErrorKind::Checksum` those beyond `intact` were wrong.
    pub fn next_chunk(&mut self) -> AofResult<Option<Chunk<'_>>> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        let mut end = self.at;
        let mut commands = 0;
        while end - self.at < CHUNK {
            match self.scan(&mut end) {
                Ok(ScannedItem::Command) => commands += 1,
                Ok(ScannedItem::Annotation) => {}
                Ok(ScannedItem::Border) => break,
                Err(error) if commands == 0 => return Err(error),
                Err(error) => {
                    self.failed = Some(error);
                    break;
                }
            }
        }
        if commands == 0 && self.place.is_none() && self.reached.is_none() {
            return Ok(None);
        }
        let from = std::mem::replace(&mut self.at, end);
        let offset = self.base + from as u64;
        let timestamp = self.timestamp.take();
        let (offset, timestamp) = timestamp.map_or((offset, None), |(at, seconds)| (at, Some(seconds)));
        let (place, reached) = (self.place.take(), self.reached.take());
        Ok(Some(Chunk { bytes: &self.buf[from..end], commands, offset, timestamp, place, reached }))
    }

    /// Advances `end` over the next command or annotation, and returns what it found. Passes an annotation only when no
    /// commands are gathered before it, and then advances `self.at` too.
    fn scan(&mut self, end: &mut usize) -> AofResult<ScannedItem> {
        loop {
            let rest = &self.buf[*end..];
            let annotation = rest.first() == Some(&b'#');
            if annotation && *end != self.at {
                return Ok(ScannedItem::Border);
            }
            let left = self.size.saturating_sub(self.base + *end as u64);
            let scanned = match rest.first() {
                None => Ok(ScanProgress::More(1)),
                Some(b'#') => scan_annotation(rest),
                Some(_) => scan_command(rest, left),
            };
            match scanned {
                Ok(ScanProgress::End(len)) if annotation => {
                    self.verify(*end, len)?;
                    self.note_annotation(*end, len);
                    *end += len;
                    self.at = *end;
                    self.settle(*end);
                    return Ok(ScannedItem::Annotation);
                }
                Ok(ScanProgress::End(len)) => {
                    self.note_command(*end, len);
                    *end += len;
                    self.settle(*end);
                    return Ok(ScannedItem::Command);
                }
                Ok(ScanProgress::More(wanted)) => {
                    if self.fill(end, wanted)? {
                        continue;
                    }
                    self.refuse_absorbed_line()?;
                    if self.buf.len() == *end && !self.in_multi {
                        return Ok(ScannedItem::Border);
                    }
                    return Err(self.incomplete(*end)?);
                }
                Ok(ScanProgress::Beyond) => return Err(self.incomplete(*end)?),
                Err((at, reason)) => return Err(self.damage(*end + at, reason)?),
            }
        }
    }

    /// Returns the error for an item at `from` that the file ends in: `Truncated`, unless a later checksum line shows that it was
    /// written whole.
    fn incomplete(&mut self, from: usize) -> AofResult<Error> {
        let offset = self.base + from as u64;
        if let Some(checksum) = &self.checksum {
            let (mut window, mut distance) = (self.buf.split_off(from), 0);
            loop {
                if checksum.has_line_in(&window, distance) {
                    return Ok(Error { offset, kind: ErrorKind::Corrupt("a length is damaged") });
                }
                distance += window.drain(..window.len().saturating_sub(checksum::LINE_BYTES)).len() as u64;
                let read = (&mut self.inner).take(CHUNK as u64).read_to_end(&mut window);
                if read.map_err(|error| Error { offset, kind: ErrorKind::Io(error) })? == 0 {
                    break;
                }
            }
        }
        Ok(Error { offset: self.size.max(self.base + self.buf.len() as u64), kind: ErrorKind::Truncated })
    }

    /// Adds the annotation at `from` to the checksum, and checks it if it is a checksum line.
    fn verify(&mut self, from: usize, len: usize) -> AofResult<()> {
        let line = &self.buf[from..from + len];
        if line == checksum::START {
            self.refuse_absorbed_line()?;
            (self.checksum, self.verified) = (Some(RunningChecksum::new()), self.intact);
        } else if let Some(checksum) = &mut self.checksum {
            if line.starts_with(checksum::PREFIX.as_bytes()) {
                if let Err(kind) = checksum.check(line) {
                    return Err(self.unverified(kind));
                }
                self.verified = if self.in_multi { self.intact } else { self.base + (from + len) as u64 };
                self.has_absorbed_line = false;
            }
            checksum.cover(line);
        }
        Ok(())
    }

    /// Fails where the checksums of one writer end, if the last of them has become a part of a value.
    fn refuse_absorbed_line(&mut self) -> AofResult<()> {
        let Some(Err(kind)) =
            self.checksum.as_ref().filter(|_| self.has_absorbed_line).map(|checksum| checksum.check(b""))
        else {
            return Ok(());
        };
        Err(self.unverified(kind))
    }

    fn unverified(&mut self, kind: ErrorKind) -> Error {
        self.intact = self.verified;
        Error { offset: self.verified, kind }
    }

    /// Marks the file as intact up to `end`, unless a MULTI is open.
    fn settle(&mut self, end: usize) {
        if !self.in_multi {
            self.intact = self.base + end as u64;
        }
    }

    fn note_command(&mut self, from: usize, len: usize) {
        // `*1\r\n$5\r\nMULTI\r\n`: the only two words that say where a file may be cut.
        let command = &self.buf[from..from + len];
        if command.eq_ignore_ascii_case(b"*1\r\n$5\r\nmulti\r\n") {
            self.in_multi = true;
        } else if command.eq_ignore_ascii_case(b"*1\r\n$4\r\nexec\r\n") {
            self.in_multi = false;
        }
        if let Some(checksum) = &mut self.checksum {
            let tail = len.saturating_sub(checksum::LINE_BYTES);
            self.has_absorbed_line =
                command[tail..].contains(&b'#') && checksum.has_line_in(&command[tail..], tail as u64);
            checksum.cover(command);
        }
    }

    fn note_annotation(&mut self, from: usize, len: usize) {
        let line = std::str::from_utf8(&self.buf[from..from + len]).unwrap_or_default();
        let seconds = line.trim_end().strip_prefix("#TS:").and_then(|text| text.parse().ok());
        if line == super::BATCH {
            self.in_batch = true;
        } else if let Some(seconds) = seconds {
            self.timestamp = Some((self.base + from as u64, seconds));
        } else if let Some(offset) = line.trim_end().strip_prefix(super::FOLLOWS) {
            self.follows = offset.parse().unwrap_or(0);
        } else if let Some(position) =
            StreamPosition::parse_named(line.trim_end().trim_start_matches('#').as_bytes())
        {
            self.in_batch = false;
            *self.place.as_mut().map_or(&mut self.reached, |place| &mut place.position) = Some(position);
        } else if let Some(place) = Place::parse(line.trim_end(), std::mem::take(&mut self.follows)) {
            // Without a command in between, only the first place says what has preceded.
            self.place =
                Some(Place { follows: self.place.map_or(place.follows, |first| first.follows), ..place });
        }
    }

    /// Reads on until the buffer has `wanted` bytes from `end` on, dropping what was handed out. `false`: at the end.
    fn fill(&mut self, end: &mut usize, wanted: usize) -> AofResult<bool> {
        if self.at > 0 {
            self.buf.drain(..self.at);
            self.base += self.at as u64;
            *end -= self.at;
            self.at = 0;
        }
        let before = self.buf.len();
        // Twice as much each time, or a command of very many words would be looked at very often.
        let goal = (*end + wanted).max(before + CHUNK.max(before)) - before;
        let read = (&mut self.inner).take(goal as u64).read_to_end(&mut self.buf);
        let offset = self.base + self.buf.len() as u64;
        let count = read.map_err(|error| Error { offset, kind: ErrorKind::Io(error) })?;
        Ok(count > 0)
    }

    /// Returns the error for bytes at `at` that are not a command: `Truncated` if only zeros follow up to the end of
    /// the file, and `Corrupt` otherwise.
    fn damage(&mut self, at: usize, reason: &'static str) -> AofResult<Error> {
        let offset = self.base + at as u64;
        let mut zeros = self.buf[at..].iter().all(|byte| *byte == 0);
        let mut page = [0; 4096];
        while zeros {
            let count =
                self.inner.read(&mut page).map_err(|error| Error { offset, kind: ErrorKind::Io(error) })?;
            if count == 0 {
                return Ok(Error { offset, kind: ErrorKind::Truncated });
            }
            zeros = page[..count].iter().all(|byte| *byte == 0);
        }
        Ok(Error { offset, kind: ErrorKind::Corrupt(reason) })
    }
}

/// The offset and description of damage that a scan found in an AOF.
type Damage = (usize, &'static str);

fn scan_annotation(buf: &[u8]) -> std::result::Result<ScanProgress, Damage> {
    match memchr::memchr3(b'\r', b'\n', 0, &buf[..buf.len().min(LINE_MAX)]) {
        Some(end) => match buf[end..] {
            [b'\n', ..] => Ok(ScanProgress::End(end + 1)),
            [b'\r', b'\n', ..] => Ok(ScanProgress::End(end + 2)),
            [b'\r'] => Ok(ScanProgress::More(end + 2)),
            _ => Err((end + usize::from(buf[end] != 0), "an annotation is damaged")),
        },
        None if buf.len() >= LINE_MAX => Err((0, "annotation without end")),
        None => Ok(ScanProgress::More(buf.len() + 1)),
    }
}

/// Scans the command at the start of `buf`, where the file has `left` bytes left. Returns its length, or that more
/// bytes are needed, or that it extends beyond the file.
fn scan_command(buf: &[u8], left: u64) -> std::result::Result<ScanProgress, Damage> {
    let mut at = 0;
    let Some(words) = scan_count(buf, &mut at, b'*', "a command does not begin with *")? else {
        return Ok(ScanProgress::More(buf.len() + 1));
    };
    if words == 0 {
        return Err((0, "a command without words"));
    }
    for _ in 0..words {
        let Some(len) = scan_count(buf, &mut at, b'$', "a word does not begin with $")? else {
            return Ok(ScanProgress::More(buf.len() + 1));
        };
        if len > WORD_MAX {
            return Err((at, "a word's length is too great"));
        }
        if len + 2 > left.saturating_sub(at as u64) {
            return Ok(ScanProgress::Beyond);
        }
        let end = at + len as usize;
        if buf.len() < end + 2 {
            return Ok(ScanProgress::More(end + 2));
        }
        if &buf[end..end + 2] != b"\r\n" {
            let first = if buf[end] == b'\r' { end + 1 } else { end };
            return Err((first, "a word does not end where its length says"));
        }
        at = end + 2;
    }
    Ok(ScanProgress::End(at))
}

/// Reads `*12\r\n` or `$12\r\n` at `at` and moves behind it. `None`: there are too few bytes.
fn scan_count(
    buf: &[u8],
    at: &mut usize,
    mark: u8,
    reason: &'static str,
) -> std::result::Result<Option<u64>, Damage> {
    let rest = &buf[*at..];
    let Some(first) = rest.first() else { return Ok(None) };
    if *first != mark {
        return Err((*at, reason));
    }
    let mut number = 0u64;
    for (index, byte) in rest.iter().enumerate().skip(1) {
        match byte {
            b'0'..=b'9' if index < 20 => number = number.saturating_mul(10) + u64::from(byte - b'0'),
            b'\r' if index > 1 => {
                return match rest.get(index + 1) {
                    None => Ok(None),
                    Some(b'\n') => {
                        *at += index + 2;
                        Ok(Some(number))
                    }
                    Some(_) => Err((*at + index + 1, "a line does not end with CR and LF")),
                };
            }
            _ => return Err((*at + index, "a count is no number")),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn command(words: &[&[u8]]) -> Vec<u8> {
        let mut out = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            out.extend_from_slice(word);
            out.extend_from_slice(b"\r\n");
        }
        out
    }

    /// Reads a file. Returns its commands, the timestamps, the intact length and the error.
    fn read(bytes: &[u8]) -> (Vec<u8>, Vec<i64>, u64, Option<Error>) {
        let mut reader = CommandReader::new(bytes, 0, bytes.len() as u64);
        let (mut out, mut times) = (Vec::new(), Vec::new());
        loop {
            match reader.next_chunk() {
                Ok(Some(chunk)) => {
                    out.extend_from_slice(chunk.bytes);
                    times.extend(chunk.timestamp);
                }
                Ok(None) => return (out, times, reader.intact(), None),
                Err(error) => return (out, times, reader.intact(), Some(error)),
            }
        }
    }

    #[test]
    fn annotations_part_chunks() {
        let set = command(&[b"SET", b"k", b"v"]);
        let file = [b"#TS:12\r\n", &set[..], &set, b"# other\r\n#TS:13\r\n", &set].concat();
        let mut reader = CommandReader::new(&file[..], 100, 100 + file.len() as u64);
        let chunk = reader.next_chunk().expect("a good file").expect("commands");
        assert_eq!((chunk.commands, chunk.offset, chunk.timestamp), (2, 100, Some(12)));
        let chunk = reader.next_chunk().expect("a good file").expect("commands");
        assert_eq!((chunk.commands, chunk.bytes, chunk.timestamp), (1, &set[..], Some(13)));
        assert!(reader.next_chunk().expect("a good file").is_none());
        assert_eq!(reader.intact(), 100 + file.len() as u64);
    }

    #[test]
    fn places_in_a_stream_are_found() {
        let set = command(&[b"SET", b"k", b"v"]);
        let mut file = set.clone();
        crate::aof::annotate_place(&mut file, &"ab".repeat(20), 77);
        crate::aof::annotate_time(&mut file, 5);
        file.extend_from_slice(&set);
        file.extend_from_slice(b"#redoubt-place:short:1\r\n#redoubt-place:x\r\n");
        file.extend_from_slice(&set);
        crate::aof::annotate_place(&mut file, &"ab".repeat(20), 99);
        let mut reader = CommandReader::new(&file[..], 0, file.len() as u64);
        let mut places = Vec::new();
        while let Some(chunk) = reader.next_chunk().expect("a good file") {
            places.push((chunk.place.map(|place| (place.stream, place.offset)), chunk.timestamp));
        }
        let stream: [u8; 40] = "ab".repeat(20).as_bytes().try_into().expect("forty bytes");
        let expected =
            [(None, None), (Some((stream, 77)), Some(5)), (None, None), (Some((stream, 99)), None)];
        assert_eq!(places, expected);
        assert_eq!(reader.intact(), file.len() as u64);
    }

    #[test]
    fn a_multi_without_exec_may_be_cut_off() {
        let before = [command(&[b"MULTI"]), command(&[b"DEL", b"k"]), command(&[b"EXEC"])].concat();
        let file = [&before[..], &command(&[b"multi"]), &command(&[b"DEL", b"k"])].concat();
        let (_, _, intact, error) = read(&file);
        assert_eq!(intact, before.len() as u64);
        assert!(matches!(error, Some(Error { kind: ErrorKind::Truncated, .. })));
    }

    #[test]
    fn damage_is_told_from_a_missing_end() {
        let good = command(&[b"SET", b"k", b"v"]);
        let end = good.len() as u64;
        for tail in [
            "\0\0\0",
            "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9\r\nabc",
            "*",
            "*2\r\n$900000000\r\nx",
            "*1\r\n$1\r\n\0\0\0",
        ] {
            let (out, _, intact, error) = read(&[&good[..], tail.as_bytes()].concat());
            assert_eq!((&out, intact), (&good, end));
            assert!(matches!(error, Some(Error { kind: ErrorKind::Truncated, .. })), "{tail:?} {error:?}");
        }
        for (tail, at) in
            [("x", 0), ("*0\r\n", 0), ("*1\r\n$1\r\nxy\r\n", 9), ("\0\0*", 0), ("*a", 1), ("*1\r\n:1", 4)]
        {
            let (out, _, intact, error) = read(&[&good[..], tail.as_bytes()].concat());
            assert_eq!((&out, intact), (&good, end));
            let error = error.expect("damage");
            assert!(matches!(error.kind, ErrorKind::Corrupt(_)), "{tail:?} {error:?}");
            assert_eq!(error.offset, end + at, "{tail:?}");
        }
    }

    proptest! {
        /// Wherever a file is cut, the whole commands before that come out, and the rest is a missing end.
        #[test]
        fn a_cut_file(
            commands in prop::collection::vec(prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..4), 0..20),
            cut in any::<prop::sample::Index>(),
        ) {
            let mut file = Vec::new();
            let mut ends = vec![0];
            for words in &commands {
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                file.extend(command(&words));
                ends.push(file.len());
            }
            let cut = cut.index(file.len() + 1);
            let whole = *ends.iter().rev().find(|end| **end <= cut).expect("0 is one");
            let (out, _, intact, error) = read(&file[..cut]);
            prop_assert_eq!(&out, &file[..whole]);
            prop_assert_eq!(intact, whole as u64);
            prop_assert_eq!(error.is_none(), cut == whole);
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(prop::sample::select(b"*$#19\r\n\0a".to_vec()), 0..60)) {
            let (out, _, intact, error) = read(&bytes);
            prop_assert!(out.len() as u64 <= intact || error.is_some());
        }
    }

    #[test]
    fn a_large_file_comes_in_chunks() {
        let value = vec![b'x'; 3 << 20];
        let mut file = Vec::new();
        for _ in 0..3 {
            file.extend(command(&[b"SET", b"k", &value]));
            (0..20_000).for_each(|_| file.extend(command(&[b"INCR", b"k"])));
        }
        assert_eq!(read(&file).0, file);
    }
}
