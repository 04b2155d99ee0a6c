//! The scripts and the libraries of functions that a server knows.

pub mod functions;
pub mod scripts;
