//! Feeds that have become long, and get more all the time: a set of those who follow, and a list of what they read.
//!
//! Users find in both all that was accepted, and each page that was sorted out of the list for them.

use super::tasks::Tasks;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::cmd;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

const FOLLOWERS: &str = "{feed}:followers";
const POSTS: &str = "{feed}:posts";
/// Numbers that are there from the start. They are sent in parts.
const OLD: Range<u64> = 1_000_000_000..1_000_200_000;
const PART: u64 = 10_000;
/// Entries of a page.
const PAGE: u64 = 10;
/// The longest random pause before a page, milliseconds.
const PAGE_PACE: u64 = 1000;
/// The longest pause after a page that was slow.
const REST_MAX: Duration = Duration::from_secs(5);

/// Test application that keeps adding to large follower sets and feed lists.
struct FeedsApp {
    tasks: Arc<Tasks>,
    /// Number of pages that were confirmed.
    pages: Arc<AtomicU64>,
}

/// Starts the application's clients.
///
/// # Errors
/// When the old entries are not taken.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let mut client = AppClient::new(world);
    for first in OLD.step_by(PART as usize) {
        let part: Vec<u64> = (first..first + PART).collect();
        add(&mut client, &part).map_err(|failure| anyhow::anyhow!("{failure:?}"))?;
    }
    let tasks: Arc<Tasks> = Arc::default();
    let new = Arc::clone(&tasks);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(2);
        new.hand_in(|task| add(client, &[task]))
    });
    let pages: Arc<AtomicU64> = Arc::default();
    let stored = Arc::clone(&pages);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(PAGE_PACE);
        let began = Instant::now();
        store_page(client, stored.load(SeqCst))?;
        stored.fetch_add(1, SeqCst);
        // A node that restarts runs each SORT again. It would hardly catch up if they filled most of the time.
        std::thread::sleep((began.elapsed() * 4).min(REST_MAX));
        Ok(())
    });
    Ok(Some(Box::new(FeedsApp { tasks, pages })))
}

fn page_key(page: u64) -> String {
    format!("{{feed}}:page:{page}")
}

/// Sorts the whole list, which is a long call. The old entries are the highest, so a page is the same at any time.
fn store_page(client: &mut AppClient, page: u64) -> Result<(), AppCallError> {
    let mut sort = cmd("SORT");
    sort.arg(POSTS).arg("DESC").arg("LIMIT").arg(page * PAGE).arg(PAGE);
    client.call(sort.arg("STORE").arg(page_key(page)))
}

fn add(client: &mut AppClient, entries: &[u64]) -> Result<(), AppCallError> {
    let both =
        [("SADD", FOLLOWERS), ("RPUSH", POSTS)].map(|(name, key)| cmd(name).arg(key).arg(entries).to_owned());
    client.transaction::<(u64, u64)>(&both).map(drop)
}

impl Application for FeedsApp {
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        Ok(self.tasks.undone(client, FOLLOWERS)?.len() as u64)
    }

    fn wrong(&self, client: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        let followers: BTreeSet<u64> = client.call(cmd("SMEMBERS").arg(FOLLOWERS))?;
        let posts: BTreeSet<u64> = client.call(cmd("LRANGE").arg(POSTS).arg(0).arg(-1))?;
        let mut wrong = Vec::new();
        if followers != posts {
            let count = followers.symmetric_difference(&posts).count();
            wrong.push(format!("{count} entries are in one of two keys that change together"));
        }
        let lost = OLD.filter(|old| !followers.contains(old)).count();
        if lost > 0 {
            wrong.push(format!("{lost} old entries are lost"));
        }
        for page in 0..self.pages.load(SeqCst) {
            let entries: Vec<u64> = client.call(cmd("LRANGE").arg(page_key(page)).arg(0).arg(-1))?;
            if !entries.iter().copied().eq(OLD.rev().skip((page * PAGE) as usize).take(PAGE as usize)) {
                wrong.push(format!("page {page} was confirmed, and holds {entries:?}"));
            }
        }
        Ok(wrong)
    }
}
