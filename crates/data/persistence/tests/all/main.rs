//! The tests of this crate, in one program: linking one for each file takes longer than running them.

mod aof_crash;
mod bounded;
mod common;
mod current_versions;
mod damage;
mod parts;
mod round_trip;
