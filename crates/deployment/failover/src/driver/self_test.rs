//! A small piece of real work that a node does every two seconds: it starts a thread, opens a file without a name in its folder, and
//! writes a block to it. An idle node does none of this otherwise, and would learn of a fault only when a failover needs it.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The time between two tests, and the same after one that has failed or while the disks are in doubt.
const PERIOD: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(400);
/// One test in so many syncs its block, which finds a device that fails behind the page cache.
const SYNC_EVERY: u32 = 8;
/// The time that such a sync may take beyond other writes, because it can wait behind a whole snapshot.
const SYNC_ALLOWANCE: Duration = Duration::from_secs(4);

/// The step at which a test has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SelfTestFailure {
    Thread,
    Descriptor,
    Disk,
}

/// The running test, and the outcome of the last one.
#[derive(Debug)]
pub(super) struct SelfTest {
    running: Option<JoinHandle<io::Result<()>>>,
    began: Instant,
    /// The number of tests that have passed. A failed one is repeated with the same steps.
    passed: u32,
    failure: Option<SelfTestFailure>,
    /// True while another node's disk hangs, and this one may share its storage. Each test then syncs, and gets no more time for that.
    is_in_doubt: bool,
}

impl SelfTest {
    pub(super) fn new() -> SelfTest {
        SelfTest { running: None, began: Instant::now(), passed: 0, failure: None, is_in_doubt: false }
    }

    /// Takes the outcome of a test that has ended, and starts the next one when it is due.
    pub(super) fn advance(&mut self, folder: &Path, is_in_doubt: bool) {
        self.is_in_doubt = is_in_doubt;
        if let Some(ended) = self.running.take_if(|thread| thread.is_finished()) {
            self.failure = match ended.join().map(|outcome| outcome.map_err(|error| error.raw_os_error())) {
                Ok(Ok(())) => None,
                Ok(Err(Some(libc::EMFILE | libc::ENFILE))) => Some(SelfTestFailure::Descriptor),
                _ => Some(SelfTestFailure::Disk),
            };
            self.passed = self.passed.wrapping_add(u32::from(self.failure.is_none()));
        }
        if self.running.is_none()
            && self.began.elapsed() >= if self.failure.is_some() || is_in_doubt { RETRY } else { PERIOD }
        {
            let (folder, syncs) = (folder.to_owned(), self.syncs() || is_in_doubt);
            self.began = Instant::now();
            self.running = redoubt_threads::spawn("self-test", move || store_block(&folder, syncs)).ok();
            if self.running.is_none() {
                self.failure = Some(SelfTestFailure::Thread);
            }
        }
    }

    fn syncs(&self) -> bool {
        self.passed % SYNC_EVERY == SYNC_EVERY - 1
    }

    pub(super) fn failure(&self) -> Option<SelfTestFailure> {
        self.failure
    }

    /// Returns the time for which the disk has held the running test up.
    pub(super) fn busy_for(&self) -> Duration {
        let allowance = if self.syncs() && !self.is_in_doubt { SYNC_ALLOWANCE } else { Duration::ZERO };
        self.running.as_ref().map_or(Duration::ZERO, |_| self.began.elapsed().saturating_sub(allowance))
    }
}

fn store_block(folder: &Path, syncs: bool) -> io::Result<()> {
    let mut file = open_nameless(folder)?;
    file.write_all(&[1; 4096])?;
    if syncs { file.sync_data() } else { Ok(()) }
}

fn open_nameless(folder: &Path) -> io::Result<File> {
    #[cfg(target_os = "linux")]
    if let Ok(file) = File::options().write(true).mode(0o600).custom_flags(libc::O_TMPFILE).open(folder) {
        return Ok(file);
    }
    // Some network file systems have no files without a name.
    let path = folder.join("temp-self-test");
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?;
    std::fs::remove_file(path)?;
    Ok(file)
}
