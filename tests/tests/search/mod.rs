//! Search indexes: beside Redis, through restarts, failovers and slot moves, and under the frameworks that use them.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod agreement;
mod beside_redis;
mod corpus;
mod cursors;
mod deployments;
mod files;
mod frameworks;
mod keyspace;
mod order;
mod words;
