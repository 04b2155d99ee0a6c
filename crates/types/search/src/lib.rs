//! Search indexes over hashes and JSON documents, with the query language and the replies of Redis's FT commands. No clock and no IO.
//!
//! The store tells the [`Catalog`] of every changed key before it unlocks the key's partition. A [`SearchRequest`] reads an index in short
//! slices, and then loads the documents that it returns. Locks are taken in this order: partition, catalog, index.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod agreement;
mod catalog;
pub mod codec;
mod datum;
mod document;
mod error;
mod expression;
mod geo;
mod index;
mod info;
mod meter;
mod pipeline;
mod query;
mod request;
mod schema;
mod select;
mod spelling;
mod text;
mod vocabulary;
mod words;

pub use agreement::{AgreedDefinitions, CatalogStanding};
pub use catalog::{Catalog, CatalogChange, ChangeKind, shown_call};
pub use document::{DocumentRef, HashFields};
pub use error::SearchError;
pub use index::{IndexStatistics, IndexedKey, SearchIndex};
pub use info::{reply_info, reply_name};
pub use meter::SearchScope;
pub use request::{CURSOR_IDLE_MS_MAX, CursorTable, OpenCursor, SearchDefaults, SearchKind, SearchRequest};
pub use schema::Schema;
pub use select::{DocumentReader, Hits};
pub use spelling::{SpellCheck, TermCounts, TermQuery};
pub use vocabulary::{Synonyms, WordSet};
pub use words::OwnedCall;

#[cfg(test)]
mod tests;
