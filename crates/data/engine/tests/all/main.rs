//! Sessions without a server around them.

mod guarded;
mod tenure;
