//! Random command sequences: what they are made of, and how two servers are compared on them.

pub mod compare;
pub mod current;
pub mod families;
pub mod json;
pub mod modules;
pub mod scripts;
pub mod state;
pub mod template;
