//! The image of an index in a snapshot: the order of its documents, and its HNSW graphs.
//!
//! An image is saved in pieces while writes go on, so it need not agree with the keys of its snapshot. The keys decide: the image only
//! spares the work of linking those vectors that it has the right checksums of.

use super::SearchIndex;
use super::columns::FieldColumn;
use super::contents::IndexContents;
use crate::codec::encode;
use crate::schema::FieldKind;
use redoubt_vectors::{Neighbours, SavedNode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Documents in one piece.
const PIECE_DOCUMENTS: usize = 1024;

/// A document in the image of an index that a snapshot stores: its number, key, place in the order and HNSW links.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedDocument {
    /// Number that links know it by. Numbers rise through the image.
    number: u32,
    key: Vec<u8>,
    place: u64,
    /// For each of its graph nodes: field number, checksum of the vector, whether it is the entry, links.
    nodes: Vec<(usize, u32, bool, Neighbours)>,
}

/// A piece of the image of an index that a snapshot stores: the name of the index, and some of its documents.
pub(crate) type ImagePiece = (String, Vec<SavedDocument>);

fn save(contents: &IndexContents, number: u32) -> SavedDocument {
    let node = |(field, column): (usize, &FieldColumn)| match column {
        FieldColumn::Vectors(column) => {
            column.save(number).map(|node| (field, node.checksum, node.is_entry, node.links))
        }
        _ => None,
    };
    let (record, nodes) =
        (contents.record(number), contents.columns.iter().enumerate().filter_map(node).collect());
    SavedDocument { number, key: record.key.to_vec(), place: record.place, nodes }
}

impl SearchIndex {
    /// Returns the encoded pieces of the image. The index is locked for one piece at a time.
    pub fn image(&self) -> impl Iterator<Item = Vec<u8>> {
        let mut documents = self.read().live.clone().into_iter().peekable();
        std::iter::from_fn(move || {
            documents.peek()?;
            let contents = self.read();
            let some =
                documents.by_ref().take(PIECE_DOCUMENTS).filter(|number| contents.live.contains(*number));
            let piece: ImagePiece =
                (contents.schema.name.clone(), some.map(|number| save(&contents, number)).collect());
            drop(contents);
            Some(encode(&piece))
        })
    }

    /// Takes a piece of an image, before any key is loaded. Graphs are left out from then on until `finish_restore`.
    pub(crate) fn restore(&self, documents: Vec<SavedDocument>) {
        let (mut contents, mut image) = (self.contents.write(), self.loaded_image.lock());
        if contents.records.is_empty() {
            *contents = IndexContents::new(Arc::clone(&contents.schema), false);
            *image = Some(Vec::new());
        }
        let Some(image) = image.as_mut() else { return };
        for document in documents {
            let rises = image.last().is_none_or(|(_, last)| last.number < document.number);
            if rises && contents.find(&document.key).is_none() {
                image
                    .push((contents.reserve(&document.key, document.place.clamp(1, u64::MAX / 2)), document));
            }
        }
    }

    /// Puts the graphs of the image in place, once all keys are loaded. Returns the number of vectors that had to be linked anew, if there was an
    /// image.
    pub fn finish_restore(&self) -> Option<usize> {
        let contents = &mut *self.contents.write();
        let mut image = self.loaded_image.lock().take()?;
        for (document, saved) in &image {
            if !contents.live.contains(*document) {
                contents.remove(&saved.key);
            }
        }
        let numbers: foldhash::HashMap<u32, u32> =
            image.iter().map(|(document, saved)| (saved.number, *document)).collect();
        let mut linked = 0;
        for (number, (field, column)) in contents.schema.fields.iter().zip(&mut contents.columns).enumerate()
        {
            let (FieldKind::Vector(options), FieldColumn::Vectors(column)) = (field.kind, column) else {
                continue;
            };
            let Some(graph) = options.graph else { continue };
            let mut nodes = vec![None; contents.records.len()];
            for (document, saved) in &mut image {
                for (_, checksum, is_entry, mut links) in saved.nodes.extract_if(.., |node| node.0 == number)
                {
                    links
                        .iter_mut()
                        .flatten()
                        .for_each(|link| *link = numbers.get(link).copied().unwrap_or(u32::MAX));
                    nodes[*document as usize] = Some(SavedNode { checksum, is_entry, links });
                }
            }
            for (document, vector) in column.restore_graph(graph, nodes) {
                column.set(document, &contents.records[document as usize].key, vector, Neighbours::new());
                linked += 1;
            }
        }
        Some(linked)
    }
}
