//! Real deployments under real faults: server processes, partitions, clients that write and read all the time, and a
//! checker of what they saw.
//!
//! The server is a program that is talked to over TCP; nothing of it is linked here.

pub mod applications;
pub mod checker;
pub mod clock;
pub mod cluster;
mod comparison;
mod delay;
pub mod deployment;
pub mod disk;
pub mod endurance;
pub mod facts;
pub mod failover;
pub mod heavy;
pub mod history;
pub mod load;
pub mod network;
pub mod outage;
pub mod outcome;
pub mod probe;
pub mod rehearsal;
mod returns;
pub mod scenario;
mod slow;
pub mod torture;
pub mod verdicts;
pub mod waiting;
pub mod watch;

pub use deployment::{E2eDeployment, E2eOptions};
pub use load::{ClientLoad, ClientTarget, LoadOptions};
