//! Applications as people run them on Redis, and what their users count.

mod client;
mod counters;
mod feeds;
mod fetch;
mod jobs;
mod library;
mod limits;
mod locks;
mod pops;
mod streams;
mod tallies;
mod tasks;
mod world;

pub use client::{AppCallError, AppClient};
pub use world::{AppContext, AppLogin, RoundPhase};

use anyhow::{Context, Result};
use std::sync::Arc;

/// An application whose clients are at work.
pub trait Application: Send {
    /// Returns the amount of unfinished work. It comes to 0 once no more is added.
    ///
    /// # Errors
    /// When the server cannot be asked.
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError>;

    /// Returns the faults that users find when all work is finished.
    ///
    /// # Errors
    /// When the server cannot be asked.
    fn wrong(&self, client: &mut AppClient) -> Result<Vec<String>, AppCallError>;
}

/// An application that has begun; none where what it needs is missing.
type StartedApp = Result<Option<Box<dyn Application>>>;

/// A kind of application.
#[derive(Debug)]
pub struct AppKind {
    /// Name on the command line.
    pub name: &'static str,
    /// True if the application needs programs and libraries of other languages.
    pub is_foreign: bool,
    pub(crate) start: fn(&Arc<AppContext>) -> StartedApp,
}

/// All applications.
pub static ALL: [AppKind; 11] = [
    AppKind { name: "counters", is_foreign: false, start: counters::start },
    AppKind { name: "jobs", is_foreign: false, start: jobs::start },
    AppKind { name: "fetch", is_foreign: false, start: fetch::start },
    AppKind { name: "feeds", is_foreign: false, start: feeds::start },
    AppKind { name: "streams", is_foreign: false, start: streams::start },
    AppKind { name: "locks", is_foreign: false, start: locks::start },
    AppKind { name: "limits", is_foreign: false, start: limits::start },
    AppKind { name: "tallies", is_foreign: false, start: tallies::start },
    AppKind { name: "pops", is_foreign: false, start: pops::start },
    AppKind { name: "bullmq", is_foreign: true, start: library::bullmq },
    AppKind { name: "celery", is_foreign: true, start: library::celery },
];

/// The tags in the names of their keys: each stands for a slot.
pub const TAGS: [&str; 14] = [
    "orders:0", "orders:1", "orders:2", "jobs", "mails", "events", "lock:0", "lock:1", "lock:2", "user:0",
    "user:1", "user:2", "bull", "feed",
];

/// The application of this name.
///
/// # Errors
/// When there is none.
pub fn find(name: &str) -> Result<&'static AppKind> {
    let names: Vec<&str> = ALL.iter().map(|kind| kind.name).collect();
    let found = ALL.iter().find(|kind| kind.name == name);
    found.with_context(|| format!("there is no application {name:?}, but {}", names.join(", ")))
}
