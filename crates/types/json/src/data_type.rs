//! JSON documents as a data type. Files have them as the values of a module.

use crate::legacy_rdb::read_tree;
use crate::parse::read_windows;
use crate::windows::TextWindows;
use crate::{Document, Format, Node, Printer};
use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::aof::{CommandWriter, TEXT_AT_ONCE, head};
use redoubt_datatype::mover::Mover;
use redoubt_datatype::rdb::{Field, RdbRead, RdbResult, RdbWrite, TypeFormat, located, mark, one_piece};
use redoubt_datatype::text_part::is_worth_keeping;
use redoubt_datatype::{BYTES_EACH, DataType};

/// The version that is written, which every server reads: text.
const TEXT_VERSION: u64 = 3;
/// Documents from here on are written in parts, of so many bytes of text.
const LONG: usize = 64 * 1024;
/// The size from which a loaded document keeps room to grow, bytes.
const KEEPS_ROOM_FROM: usize = 4 << 20;

/// Progress of saving a long document in parts. Its text is never in memory as a whole.
#[derive(Debug)]
pub enum JsonCursor {
    /// First pass: computes the length, which stands before the text. `pieces` collects the compressed text as long as compression pays.
    Measure { printer: Printer, len: u64, pieces: Option<Vec<u8>> },
    /// This much of what is compressed is written.
    Compressed(Vec<u8>, usize),
    /// As it is, from here on.
    Plain(Printer),
}

impl Default for JsonCursor {
    fn default() -> JsonCursor {
        JsonCursor::Measure { printer: Printer::default(), len: 0, pieces: Some(Vec::new()) }
    }
}

impl DataType for Document {
    /// The packed bytes, which `Node::root` reads. A small document has no `Document` while it is stored.
    type View = [u8];
    type Progress = JsonCursor;

    /// The other versions are the tree of RedisJSON 1.x, text with the name of an index, and CBOR.
    const FORMATS: &'static [TypeFormat] = &[TypeFormat::module("ReJSON-RL", &[TEXT_VERSION, 0, 2, 4])];

    #[inline]
    fn view(&self) -> &[u8] {
        &self.bytes
    }

    fn copy(packed: &[u8]) -> Document {
        Node::root(packed).to_document()
    }

    fn elements(&self) -> usize {
        self.capacity() / BYTES_EACH
    }

    fn memory(&self) -> usize {
        alloc_size(self.capacity())
    }

    /// A large document keeps a little of its spare room. The allocator gives it only whole pages, so the first write after a load would
    /// otherwise copy all of it.
    fn shrink_to_fit(&mut self) {
        let len = self.bytes.len();
        self.bytes.shrink_to(if len < KEEPS_ROOM_FROM { len } else { len + len / 64 });
    }

    fn defragment(&mut self, _cursor: u64, mover: &mut Mover) -> Option<u64> {
        mover.vec(&mut self.bytes);
        None
    }

    fn read(input: &mut impl RdbRead, _format: &TypeFormat, version: u64) -> RdbResult<Document> {
        let offset = input.position();
        let mut is_repaired = false;
        let mut parse = |len: usize, next_piece: &mut dyn FnMut(&mut Vec<u8>) -> bool| {
            let mut windows = TextWindows::new(len, next_piece);
            read_windows(&mut windows).inspect(|_| is_repaired = windows.is_repaired)
        };
        let document = match version {
            0 => {
                let mut text = Vec::new();
                read_tree(input, &mut text, 0)?;
                parse(text.len(), &mut one_piece(text))
            }
            1..=TEXT_VERSION => input.text_in_pieces(parse)?,
            _ => Document::from_cbor(&input.text()?),
        };
        if version == 2 && input.number()? > 0 {
            // The name of a search index, and of the document in it.
            input.text().and_then(|_| input.text())?;
        }
        if is_repaired {
            input.note_repair("its JSON document had bytes that are not UTF-8, which were read as Latin-1");
        }
        located(offset, document.ok_or("a JSON document that cannot be read"))
    }

    fn write(packed: &[u8], out: &mut impl RdbWrite) -> RdbResult<()> {
        out.field(&Field::Text(Node::root(packed).to_text().into()))
    }

    fn write_part(packed: &[u8], out: &mut impl RdbWrite, progress: &mut JsonCursor) -> RdbResult<bool> {
        if packed.len() < LONG {
            return Self::write(packed, out).map(|()| false);
        }
        write_long_part(Node::root(packed), out, progress)
    }

    fn rewrite_part(packed: &[u8], key: &[u8], out: &mut Vec<u8>, progress: &mut JsonCursor) -> Option<bool> {
        Some(write_command_part(out, key, Node::root(packed), progress))
    }
}

/// Measures or writes the next part of a long document. Returns true if there is more.
fn write_long_part(
    document: Node<'_>,
    out: &mut impl RdbWrite,
    progress: &mut JsonCursor,
) -> RdbResult<bool> {
    let (plain, mut piece) = (Format::default(), Vec::new());
    Ok(match progress {
        JsonCursor::Measure { printer, len, pieces } => {
            let more = printer.write(document, &plain, &mut piece, LONG);
            *len += piece.len() as u64;
            // As for long strings: nothing is kept that is not worth it.
            if let Some(kept) = pieces {
                let worth =
                    out.compress_piece(&piece, kept) && is_worth_keeping(kept, *len as usize, *len as usize);
                *pieces = std::mem::take(pieces).filter(|_| worth);
            }
            if !more {
                let (len, pieces) = (*len, pieces.take());
                out.length(mark::STRING);
                *progress = match pieces {
                    Some(pieces) => {
                        out.compressed_head(pieces.len(), len as usize);
                        JsonCursor::Compressed(pieces, 0)
                    }
                    None => {
                        out.length(len);
                        JsonCursor::Plain(Printer::default())
                    }
                };
            }
            return Ok(true);
        }
        JsonCursor::Compressed(pieces, at) => {
            let upto = pieces.len().min(*at + 4 * LONG);
            out.raw(&pieces[*at..upto])?;
            *at = upto;
            upto < pieces.len()
        }
        JsonCursor::Plain(printer) => {
            let more = printer.write(document, &plain, &mut piece, 4 * LONG);
            out.raw(&piece)?;
            more
        }
    })
}

/// Writes the next part of a document's JSON.SET, in which the text's length comes first. Returns true if there is more.
fn write_command_part(out: &mut Vec<u8>, key: &[u8], document: Node<'_>, progress: &mut JsonCursor) -> bool {
    let (plain, end) = (Format::default(), out.len() + TEXT_AT_ONCE);
    match progress {
        JsonCursor::Measure { printer, len, .. } => {
            let mut piece = Vec::new();
            let more = printer.write(document, &plain, &mut piece, TEXT_AT_ONCE);
            *len += piece.len() as u64;
            if more {
                return true;
            }
            CommandWriter::new(out, 4).word(b"JSON.SET").word(key).word(b"$");
            head(out, b'$', *len as usize);
            if *len == piece.len() as u64 {
                out.extend_from_slice(&piece);
                out.extend_from_slice(b"\r\n");
                return false;
            }
            *progress = JsonCursor::Plain(Printer::default());
            true
        }
        JsonCursor::Plain(printer) => {
            let more = printer.write(document, &plain, out, end);
            if !more {
                out.extend_from_slice(b"\r\n");
            }
            more
        }
        JsonCursor::Compressed(..) => unreachable!("commands are not compressed"),
    }
}
