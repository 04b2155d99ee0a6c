//! The tests of this crate, in one program: linking one for each file takes longer than running them.

mod parser;
mod reply;
