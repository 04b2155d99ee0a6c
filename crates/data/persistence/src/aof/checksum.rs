//! Checksums in a file of commands, as annotations that other servers skip (docs/formats.md).
//!
//! A writer begins with `START`. Each checksum line then has the length and the CRC-32C of all bytes since. The lines follow their
//! bytes, so a file stays valid when it is cut after any command, or when a server without checksums appends to it.

use crate::ErrorKind;
use crc_fast::{CrcAlgorithm, Digest};
use std::io::Write;

pub(super) const START: &[u8] = b"#redoubt-checksums:1\r\n";
pub(super) const PREFIX: &str = "#crc:";
/// Most bytes of a checksum line.
pub(super) const LINE_BYTES: usize = 32;

/// The checksum of the bytes that follow one `START`.
pub struct RunningChecksum {
    digest: Digest,
    len: u64,
}

impl RunningChecksum {
    /// Begins a checksum with these bytes, and puts the line that says so before them.
    pub fn start(out: &mut Vec<u8>) -> RunningChecksum {
        let mut checksum = RunningChecksum::new();
        // Tools expect a timestamp in the first line of a file.
        let from =
            if out.starts_with(b"#TS:") { memchr::memchr(b'\n', out).map_or(0, |end| end + 1) } else { 0 };
        checksum.cover(&out[from..]);
        out.reserve_exact(START.len() + LINE_BYTES);
        out.splice(from..from, START.iter().copied());
        checksum
    }

    pub(super) fn new() -> RunningChecksum {
        RunningChecksum { digest: Digest::new(CrcAlgorithm::Crc32Iscsi), len: 0 }
    }

    /// Adds the next bytes of the file.
    pub fn cover(&mut self, bytes: &[u8]) {
        self.digest.update(bytes);
        self.len += bytes.len() as u64;
    }

    /// Appends the line for the bytes so far. They must end with a whole command.
    pub fn seal(&mut self, out: &mut Vec<u8>) {
        let from = out.len();
        out.reserve_exact(LINE_BYTES);
        // A vector takes everything.
        let _ = write!(out, "{PREFIX}{:x}:{:08x}\r\n", self.len, self.digest.finalize());
        self.cover(&out[from..]);
    }

    /// Checks a line that follows the bytes so far.
    pub(super) fn check(&self, line: &[u8]) -> Result<(), ErrorKind> {
        let ((_, stored), computed) = (parse(line).unwrap_or_default(), self.digest.finalize());
        if stored == computed { Ok(()) } else { Err(ErrorKind::Checksum { stored, computed }) }
    }

    /// True if these bytes, which begin `distance` after the bytes so far, have a line at the very place that it names. That tells a
    /// line that a damaged length has made part of a value from a value that only has such a text.
    pub(super) fn has_line_in(&self, bytes: &[u8], distance: u64) -> bool {
        memchr::memmem::find_iter(bytes, PREFIX)
            .any(|at| parse(&bytes[at..]).is_some_and(|(len, _)| len == self.len + distance + at as u64))
    }
}

/// Returns the length and the checksum of the line that these bytes begin with.
fn parse(bytes: &[u8]) -> Option<(u64, u64)> {
    let end = bytes.windows(2).take(LINE_BYTES).position(|pair| pair == b"\r\n")?;
    let (len, sum) = str::from_utf8(&bytes[..end]).ok()?.strip_prefix(PREFIX)?.split_once(':')?;
    u64::from_str_radix(len, 16).ok().zip(u64::from_str_radix(sum, 16).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::aof::{CommandReader, annotate_place};

    fn set(value: &[u8]) -> Vec<u8> {
        [format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", value.len()).as_bytes(), value, b"\r\n"].concat()
    }

    /// Returns the bytes that one process writes for these values.
    fn written(values: &[&[u8]]) -> Vec<u8> {
        let mut file = Vec::new();
        annotate_place(&mut file, &"a".repeat(40), 77);
        let mut checksum = RunningChecksum::start(&mut file);
        for value in values {
            checksum.cover(&set(value));
            file.extend(set(value));
            checksum.seal(&mut file);
        }
        file
    }

    /// Returns the commands and positions of a file, or the error and the length that is intact.
    fn read(file: &[u8]) -> Result<String, (ErrorKind, usize)> {
        let (mut reader, mut found) = (CommandReader::new(file, 0, file.len() as u64), String::new());
        loop {
            match reader.next_chunk() {
                Ok(Some(chunk)) => found += &format!("{:?} {:?}", chunk.place, chunk.bytes),
                Ok(None) => return Ok(found),
                Err(error) => return Err((error.kind, reader.intact() as usize)),
            }
        }
    }

    #[test]
    fn a_flipped_bit_is_harmless_or_is_told_from_a_torn_end() {
        // With these lengths, a flipped digit makes the last value end exactly with the last line.
        for file in [
            [written(&[b"1000", b""]), written(&[b"abc"])].concat(),
            written(&[&[b'x'; 4000], b"0123456789"]),
        ] {
            let whole = read(&file).unwrap();
            for bit in 0..(file.len() - 2) * 8 {
                let mut damaged = file.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                match read(&damaged) {
                    Ok(found) => assert!(found == whole, "byte {}", bit / 8),
                    Err((kind, _)) => assert!(!matches!(kind, ErrorKind::Truncated), "byte {}", bit / 8),
                }
            }
        }
    }

    #[test]
    fn a_torn_file_can_be_continued_with_or_without_checksums() {
        let file = written(&[b"a", &written(&[b"a file", b"in a value"]), b"c"]);
        for (len, zeros) in (0..=file.len()).flat_map(|len| [(len, 0), (len, 4096)]) {
            let intact = match read(&[&file[..len], &vec![0; zeros]].concat()) {
                Ok(_) => len,
                Err((ErrorKind::Truncated, intact)) => intact,
                Err(error) => panic!("{len} and {zeros}: {error:?}"),
            };
            read(&[&file[..intact], &set(b"of Redis"), &written(&[b"d"])].concat()).unwrap();
        }
    }

    #[test]
    fn a_repair_cuts_before_the_damaged_value() {
        let mut file = written(&[b"a", &[b'x'; 9000], b"c"]);
        file[4096..8192].fill(0);
        assert!(
            matches!(read(&file), Err((ErrorKind::Checksum { .. }, intact)) if intact == written(&[b"a"]).len())
        );
        assert!(read(&file[START.len()..]).is_ok(), "without its first line a file may be edited");
    }
}
