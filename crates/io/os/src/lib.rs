//! The server's interface to the operating system and the network: sockets, TLS, the process and its log.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.
#![cfg_attr(not(feature = "tls"), allow(unreachable_code, reason = "the types of TLS have no values"))]

pub mod listen;
pub mod logging;
pub mod page;
pub mod process;
pub mod runtime;
pub mod socket;
pub mod supervisor;
pub mod tls;
pub mod wait;
pub mod worker_activity;
