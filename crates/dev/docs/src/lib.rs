//! The pages of the manual that have Rust in them: `cargo test --doc` compiles and runs it.

/// An empty type that has `README.md` as its documentation, so that the examples there run as doctests.
///
#[cfg(doctest)]
#[doc = include_str!("../../../../README.md")]
struct Readme;

/// An empty type that has `docs/embedding.md` as its documentation, so that the examples there run as doctests.
///
#[cfg(doctest)]
#[doc = include_str!("../../../../docs/embedding.md")]
struct Embedding;
