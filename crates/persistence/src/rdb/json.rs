//! JSON documents, which files have as the values of a module.

use super::KEPT_COMPRESSED_MAX;
use super::input::RdbResult;
use super::module::{JSON, JSON_VERSION, id_of, mark};
use super::output::RdbOutput;
use super::read_value::{ValueReader, located};
use crate::part_cursor::{JsonCursor, PartPlace};
use redoubt_store::Value;
use redoubt_store::json::{Document, Format, Node, ParseError, Printer, as_utf8};
use std::io::{Read, Write};

/// Documents from here on are written in parts, of so many bytes of text.
const LONG: usize = 64 * 1024;

/// Writes a document, all at once.
pub(super) fn write_json<W: Write>(out: &mut RdbOutput<W>, document: Node<'_>) -> RdbResult<()> {
    out.length(id_of(JSON));
    out.length(mark::STRING);
    out.string(&document.to_text())?;
    out.length(mark::END);
    Ok(())
}

/// Writes the part of a document that begins at `place`, and moves that on. Returns whether there is more.
pub(super) fn write_json_part(
    out: &mut RdbOutput<Vec<u8>>,
    document: Node<'_>,
    progress: &mut PartPlace,
) -> RdbResult<bool> {
    if document.document_bytes().len() < LONG {
        return write_json(out, document).map(|()| false);
    }
    let (plain, mut piece) = (Format::default(), Vec::new());
    let more = match &mut progress.json {
        JsonCursor::Measure { printer, len, pieces } => {
            let more = printer.write(document, &plain, &mut piece, LONG);
            *len += piece.len() as u64;
            // As for long strings: nothing is kept that is not worth it.
            if let Some(kept) = pieces {
                let worth = out.compress_piece(&piece, kept)
                    && kept.len() <= KEPT_COMPRESSED_MAX
                    && (kept.len() as u64) < *len - *len / 32;
                *pieces = std::mem::take(pieces).filter(|_| worth);
            }
            if !more {
                let (len, pieces) = (*len, pieces.take());
                out.length(id_of(JSON));
                out.length(mark::STRING);
                progress.json = match pieces {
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
    };
    if !more {
        out.length(mark::END);
    }
    Ok(more)
}

impl<R: Read> ValueReader<'_, R> {
    /// Reads a JSON document in this version of the module's format. The module's type id has already been read.
    pub(super) fn json(&mut self, version: u64) -> RdbResult<Value> {
        let offset = self.input.position();
        let mut text = Vec::new();
        match version {
            0 => self.json_tree(&mut text, 0)?,
            _ => text = self.text()?,
        }
        if version == 2 && self.number()? > 0 {
            // The name of a search index, and of the document in it.
            self.text().and_then(|_| self.text())?;
        }
        let document = match version {
            ..=JSON_VERSION => match Document::parse(&text) {
                Err(ParseError::NotUtf8) => {
                    self.input.repaired =
                        Some("its JSON document had bytes that are not UTF-8, which were read as Latin-1");
                    Document::parse(&as_utf8(&text)).ok()
                }
                parsed => parsed.ok(),
            },
            _ => Document::from_cbor(&text),
        };
        let document = located(offset, document.ok_or("a JSON document that cannot be read"))?;
        self.end()?;
        Ok(Value::Json(document))
    }
}
