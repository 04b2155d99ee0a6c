//! The pool for background jobs that may block.

use redoubt_locks::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// The waiting jobs of one kind, and the number of threads that run them.
#[derive(Default)]
struct JobQueue {
    waiting: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
}

/// Runs jobs on at most `LIMIT` threads for each kind of job, which also names them. A thread ends when its kind has no job left.
///
/// A job may wait for one of another kind, here or on another node, so one limit for all could deadlock. It must not wait for a later
/// job of its own kind.
#[derive(Default)]
pub struct JobPool<const LIMIT: usize>(Arc<Mutex<BTreeMap<&'static str, JobQueue>>>);

impl<const LIMIT: usize> JobPool<LIMIT> {
    /// Runs a job once those of its kind before it have begun.
    ///
    /// # Errors
    /// When its kind has no thread, and the system has none to give. The job is dropped then.
    pub fn run(&self, kind: &'static str, job: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut queues = self.0.lock();
        let (queue, pool) = (queues.entry(kind).or_default(), Self(Arc::clone(&self.0)));
        if queue.threads < LIMIT {
            match crate::spawn(kind, move || pool.serve(kind)) {
                Ok(_) => queue.threads += 1,
                Err(error) if queue.threads == 0 => return Err(error),
                Err(_) => {}
            }
        }
        queue.waiting.push_back(Box::new(job));
        Ok(())
    }

    /// True while a job of this kind runs or waits.
    pub fn is_busy(&self, kind: &str) -> bool {
        self.0.lock().get(kind).is_some_and(|queue| queue.threads > 0)
    }

    fn serve(&self, kind: &'static str) {
        loop {
            let mut queues = self.0.lock();
            let queue = queues.entry(kind).or_default();
            let Some(job) = queue.waiting.pop_front() else {
                queue.threads -= 1;
                return;
            };
            drop(queues);
            // The panic has been logged.
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
    }
}

impl<const LIMIT: usize> std::fmt::Debug for JobPool<LIMIT> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JobPool")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::sync::{OnceLock, mpsc};

    #[test]
    fn a_full_kind_holds_up_no_other_and_outlasts_panics() {
        let (pool, open, (ran, threads)) =
            (JobPool::<2>::default(), Arc::new(OnceLock::new()), mpsc::channel());
        for number in 0..100 {
            let (open, ran) = (Arc::clone(&open), ran.clone());
            let job = move || {
                open.wait();
                ran.send(std::thread::current().id()).unwrap();
                assert!(number > 3, "the first jobs panic");
            };
            pool.run("waits", job).unwrap();
        }
        assert!(pool.is_busy("waits") && !pool.is_busy("opens"));
        pool.run("opens", move || open.set(()).unwrap()).unwrap();
        assert!(threads.iter().take(100).collect::<HashSet<_>>().len() <= 2);
    }
}
