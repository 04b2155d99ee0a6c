//! The scheduling policy of workers that outnumber the cores (docs/decisions/0007-workers.md).
#![allow(unsafe_code)]

/// Lets the calling worker wait for its turn on a core when it wakes up, if there are more `workers` than cores.
///
/// Such a worker seldom finds a free core. By default it takes one from another worker, or from a client on the same machine, for the
/// one request that has woken it. Under `SCHED_BATCH` it lets that thread go on, and then finds several requests. A policy that the
/// operator has chosen stays.
pub(super) fn share_cores(workers: usize) {
    if std::thread::available_parallelism().is_ok_and(|cores| workers > cores.get()) {
        use_batch_policy();
    }
}

#[cfg(target_os = "linux")]
fn use_batch_policy() {
    // SAFETY: both calls are about this thread. Zeros are valid parameters of these policies, and outlive the call that reads them.
    let is_refused = unsafe {
        libc::sched_getscheduler(0) == libc::SCHED_OTHER
            && libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed()) != 0
    };
    if is_refused {
        tracing::debug!("a worker keeps its scheduling policy: {}", std::io::Error::last_os_error());
    }
}

#[cfg(not(target_os = "linux"))]
fn use_batch_policy() {}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::share_cores;

    /// Returns the policy of a new thread that is one of so many workers.
    fn policy_among(workers: usize) -> i32 {
        let worker = move || {
            share_cores(workers);
            // SAFETY: the call has no conditions.
            unsafe { libc::sched_getscheduler(0) }
        };
        redoubt_threads::spawn("worker", worker).expect("a thread starts").join().expect("it does not panic")
    }

    #[test]
    fn only_workers_that_outnumber_the_cores_wait_for_their_turn() {
        let (cores, own) = (std::thread::available_parallelism().unwrap().get(), policy_among(0));
        assert_eq!(policy_among(cores), own);
        assert_eq!(policy_among(cores + 1), if own == libc::SCHED_OTHER { libc::SCHED_BATCH } else { own });
    }
}
