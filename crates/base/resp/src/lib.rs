//! RESP2 and RESP3 wire format: the request parser and the reply writer. Knows nothing of commands or sockets.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod double;
mod inline;
mod parser;
mod reply;
mod scan;
mod span;

pub use double::{DoubleBuffer, general};
pub use inline::split_line;
pub use parser::{ParseStatus, ProtocolError, RequestLimits, RequestParser};
pub use reply::{DeferredHeader, Reply, write_request};
pub use scan::{BrokenReply, ReplyScanner};
pub use span::WordSpan;
