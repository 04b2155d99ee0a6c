//! Tests of whole indexes, on documents in a plain map.

mod collection;
mod concurrent;
mod graphs;
mod input;
