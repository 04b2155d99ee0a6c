//! Operating system services for a server process: signals, daemonizing, limits, local time.
//!
//! For programs that are the server (`redoubt-server`); embedding it in another program needs none of this.
#![allow(unsafe_code, reason = "plain calls of libc, each with its own argument why it is sound")]

use redoubt_config::Values;
use redoubt_locks::Mutex;
use std::ffi::OsString;
use std::io;
use std::mem::MaybeUninit;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// A date and time of day in the local time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalTime {
    /// Year of the calendar.
    pub year: i32,
    /// 0 to 11.
    pub month: usize,
    /// 1 to 31.
    pub day: i32,
    /// 0 to 23.
    pub hour: i32,
    /// 0 to 59.
    pub minute: i32,
    /// 0 to 60.
    pub second: i32,
}

impl LocalTime {
    /// The local form of a Unix time in seconds.
    pub fn at(unix_seconds: i64) -> LocalTime {
        let mut broken_down = MaybeUninit::<libc::tm>::zeroed();
        // SAFETY: both pointers are to live values of the right types; all bytes zero is a valid `tm`, so it may be
        // read even if the call failed.
        let tm = unsafe {
            libc::localtime_r(&unix_seconds, broken_down.as_mut_ptr());
            broken_down.assume_init()
        };
        LocalTime {
            year: tm.tm_year + 1900,
            month: tm.tm_mon.clamp(0, 11) as usize,
            day: tm.tm_mday,
            hour: tm.tm_hour,
            minute: tm.tm_min,
            second: tm.tm_sec,
        }
    }
}

/// The arguments as the process was started with them, once `hide_arguments` has changed them.
static ARGUMENTS: OnceLock<Vec<OsString>> = OnceLock::new();

/// Returns the program's name and its arguments, with the parts that `hide_arguments` has hidden.
pub fn arguments() -> &'static [OsString] {
    ARGUMENTS.get_or_init(|| std::env::args_os().collect())
}

/// Overwrites arguments in the process list, which all users of the machine can read. `shown` gets the index of each argument, with 0 for the
/// program's name, and returns how many of its first bytes stay. Only Linux has a way to do that.
///
/// Must be called before any thread is started, because `std::env::args` reads the same memory.
pub fn hide_arguments(shown: impl Fn(usize) -> usize) {
    #[cfg(target_os = "linux")]
    {
        unsafe extern "C" {
            /// The C library's pointer to the first argument.
            static program_invocation_name: *mut u8;
        }
        // SAFETY: the C library sets it before `main`, and nothing changes it afterwards.
        let mut next = unsafe { program_invocation_name };
        for (index, argument) in arguments().iter().enumerate() {
            // SAFETY: Linux puts the arguments one behind the other into writable memory, each with a zero byte at its end. No other
            // thread exists (the contract above), so nothing else uses that memory.
            let bytes = unsafe { std::slice::from_raw_parts_mut(next, argument.len()) };
            if bytes != argument.as_encoded_bytes() {
                return;
            }
            bytes.iter_mut().skip(shown(index)).for_each(|byte| *byte = b'*');
            next = next.wrapping_add(argument.len() + 1);
        }
    }
    #[cfg(not(target_os = "linux"))]
    let _ = shown;
}

/// Puts the process in the background: a child goes on in a session of its own, without terminal; the parent ends here.
///
/// Must be called before any thread is started: only the calling thread goes on in the child.
pub fn daemonize() -> io::Result<()> {
    // SAFETY: no other thread exists (the contract above), so the child may go on as an ordinary process.
    match unsafe { libc::fork() } {
        -1 => return Err(io::Error::last_os_error()),
        0 => {}
        _ => std::process::exit(0),
    }
    let null = std::fs::OpenOptions::new().read(true).write(true).open("/dev/null")?;
    let null = std::os::fd::AsRawFd::as_raw_fd(&null);
    // SAFETY: plain system calls on descriptors this process owns.
    unsafe {
        libc::setsid();
        for standard in 0..=2 {
            libc::dup2(null, standard);
        }
    }
    Ok(())
}

/// A signal that asks the server to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// From a terminal.
    Int,
    /// From a service manager.
    Term,
}

impl Signal {
    /// Returns the name of the signal, for the log.
    pub fn name(self) -> &'static str {
        match self {
            Signal::Int => "SIGINT",
            Signal::Term => "SIGTERM",
        }
    }
}

/// A token that shows that SIGINT and SIGTERM are blocked from their default effect, and lets a thread wait for them.
#[derive(Debug)]
pub struct Signals(());

impl Signals {
    /// Holds back SIGINT and SIGTERM in this thread and those it starts from now on, and ignores SIGHUP.
    pub fn hold() -> Signals {
        let set = signal_set();
        // SAFETY: the set is initialised; a null pointer says that the old mask is not wanted. SIG_IGN runs no code.
        unsafe {
            libc::pthread_sigmask(libc::SIG_BLOCK, &set, std::ptr::null_mut());
            libc::signal(libc::SIGHUP, libc::SIG_IGN);
        }
        Signals(())
    }

    /// True if SIGINT or SIGTERM has arrived, so that `wait` would not block.
    pub fn is_pending(&self) -> bool {
        let mut set = signal_set();
        // SAFETY: the set is live and initialised.
        unsafe {
            libc::sigpending(&mut set) == 0
                && [libc::SIGINT, libc::SIGTERM].iter().any(|signal| libc::sigismember(&set, *signal) == 1)
        }
    }

    /// Blocks until SIGINT or SIGTERM arrives, and returns which.
    pub fn wait(&self) -> Signal {
        let set = signal_set();
        let mut signal = 0;
        loop {
            // SAFETY: both pointers are to live, initialised values.
            let failed = unsafe { libc::sigwait(&set, &mut signal) };
            match (failed, signal) {
                (0, libc::SIGINT) => return Signal::Int,
                (0, libc::SIGTERM) => return Signal::Term,
                _ => {}
            }
        }
    }
}

fn signal_set() -> libc::sigset_t {
    let mut set = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: sigemptyset initialises the set before anything reads it.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGINT);
        libc::sigaddset(set.as_mut_ptr(), libc::SIGTERM);
        set.assume_init()
    }
}

/// Memory in use from which on huge pages are worth what they waste at the edges, bytes.
const HUGE_PAGES_FROM: u64 = 32 * 1024 * 1024;

/// This process waits until it is large enough for huge pages.
static AWAITS_HUGE_PAGES: AtomicBool = AtomicBool::new(false);

/// True once `grown_to` has allowed huge pages.
static HAS_HUGE_PAGES: AtomicBool = AtomicBool::new(false);

/// Keeps the kernel from backing this process with huge pages: for ever, or until `grown_to` hears of enough memory.
pub fn hold_huge_pages(for_ever: bool) {
    permit_huge_pages(false);
    AWAITS_HUGE_PAGES.store(!for_ever, Relaxed);
}

/// Allows huge pages once memory use (`used`, bytes) is high enough.
pub fn grown_to(used: u64) {
    if used >= HUGE_PAGES_FROM && AWAITS_HUGE_PAGES.swap(false, Relaxed) {
        HAS_HUGE_PAGES.store(true, Relaxed);
        permit_huge_pages(true);
    }
}

/// Ends the use of new huge pages, if `grown_to` allows or would allow them. The kernel fills the holes that defragmentation has made
/// otherwise.
pub fn end_huge_pages() {
    AWAITS_HUGE_PAGES.store(false, Relaxed);
    if HAS_HUGE_PAGES.swap(false, Relaxed) {
        permit_huge_pages(false);
    }
}

/// True while the kernel may back this process with new huge pages because of `grown_to`.
pub fn has_huge_pages() -> bool {
    HAS_HUGE_PAGES.load(Relaxed)
}

fn permit_huge_pages(permitted: bool) {
    #[cfg(target_os = "linux")]
    // SAFETY: changes an attribute of this process, takes no pointers.
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, libc::c_ulong::from(!permitted), 0, 0, 0);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = permitted;
}

/// The process's `oom_score_adj` for the kernel's out-of-memory killer, from -1000 to 1000: the original and the last
/// requested.
#[derive(Clone, Copy)]
struct OomScore {
    /// Before the server changed it.
    before: i64,
    /// As the server has last asked for.
    asked: i64,
}

/// The OOM score of this process; `None` while it is not adjusted.
static OOM_SCORE: Mutex<Option<OomScore>> = Mutex::new(None);
const OOM_SCORE_FILE: &str = "/proc/self/oom_score_adj";

/// Gives this process the score that `oom-score-adj` asks for; `no` gives back the one it had. A refusal of the system is
/// logged once, and the same is not tried again.
pub fn keep_oom_score(values: &Values, is_replica: bool) -> io::Result<()> {
    let mut score = OOM_SCORE.lock();
    if score.is_none() && values.oom_score_adj == "no" {
        return Ok(());
    }
    let log = |error: &io::Error| tracing::warn!("Unable to change {OOM_SCORE_FILE}: {error}");
    let before = match *score {
        Some(score) => score.before,
        None => read_oom_score().inspect_err(log).unwrap_or(0),
    };
    let wanted = values.oom_score_adj_values[usize::from(is_replica)];
    let asked = match values.oom_score_adj {
        "no" => before,
        "absolute" => wanted,
        _ => before + wanted,
    };
    let asked = asked.clamp(-1000, 1000);
    if score.is_some_and(|score| score.asked == asked) && values.oom_score_adj != "no" {
        return Ok(());
    }
    *score = (values.oom_score_adj != "no").then_some(OomScore { before, asked });
    std::fs::write(OOM_SCORE_FILE, format!("{asked}\n")).inspect_err(log)
}

fn read_oom_score() -> io::Result<i64> {
    let text = std::fs::read_to_string(OOM_SCORE_FILE)?;
    text.trim().parse().map_err(|_| io::ErrorKind::InvalidData.into())
}

/// Descriptors the server needs beside its clients' (listeners, log, disk).
const FILES_RESERVED: u64 = 32;
/// File descriptors that a node of a deployment reserves for the other nodes, whatever its clients do.
const FILES_FOR_NODES: u64 = 64;
/// The limit of open files as it was last raised; 0: not known.
pub(crate) static OPEN_FILES: AtomicU64 = AtomicU64::new(0);

/// Returns the number of file descriptors that are reserved for other uses than clients. A node of a deployment
/// reserves more.
#[must_use]
pub fn files_reserved(is_node: bool) -> u64 {
    FILES_RESERVED + if is_node { FILES_FOR_NODES } else { 0 }
}

/// True if a node can spare this descriptor for a client. The system hands out the lowest
/// free one, so its number shows how many are in use.
#[must_use]
pub fn is_for_clients(fd: i32) -> bool {
    let limit = OPEN_FILES.load(Relaxed);
    // Links, streams and probes are open already, and may take half of the reserve.
    limit == 0 || u64::try_from(fd).unwrap_or(0) + FILES_FOR_NODES / 2 < limit
}

/// Raises the limit of open files to `wanted`, or as far as the process may. Answers with what it is then.
pub fn raise_open_files(wanted: u64) -> u64 {
    let limit = raise_limit(wanted);
    OPEN_FILES.store(limit, Relaxed);
    limit
}

fn raise_limit(wanted: u64) -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live value of the right type.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } != 0 {
        return wanted;
    }
    if limit.rlim_cur >= wanted {
        return limit.rlim_cur;
    }
    let before = limit;
    // Beyond the hard limit only the superuser gets, so that comes first, the hard limit itself second.
    for target in [wanted, before.rlim_max.min(wanted)] {
        limit = libc::rlimit { rlim_cur: target, rlim_max: before.rlim_max.max(target) };
        // SAFETY: as above.
        if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &limit) } == 0 {
            return target;
        }
    }
    before.rlim_cur
}

/// The system and user CPU time used so far, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CpuSeconds {
    /// In the kernel.
    pub system: f64,
    /// Outside it.
    pub user: f64,
}

/// Scope of a measurement of processor time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whose {
    /// All threads of this process.
    Process,
    /// Children that have ended.
    Children,
    /// The calling thread.
    #[cfg(target_os = "linux")]
    Thread,
}

/// Returns the kernel's id of the calling thread, or `None` if `/proc` does not have it.
pub(crate) fn thread_id() -> Option<i32> {
    let link = std::fs::read_link("/proc/thread-self").ok()?;
    link.file_name()?.to_str()?.parse().ok()
}

/// Processor time used so far by a thread of this process, in steps of the system's clock.
pub(crate) fn cpu_seconds_of(thread: i32) -> Option<CpuSeconds> {
    let text = std::fs::read_to_string(format!("/proc/self/task/{thread}/stat")).ok()?;
    // The name before may contain anything.
    let (_, fields) = text.rsplit_once(')')?;
    let mut ticks = fields.split_whitespace().skip(11).map_while(|field| field.parse::<f64>().ok());
    // SAFETY: the call has no conditions.
    let per_second = unsafe { libc::sysconf(libc::_SC_CLK_TCK) };
    let mut seconds = || ticks.next().map(|ticks| ticks / per_second as f64);
    let user = seconds()?;
    Some(CpuSeconds { user, system: seconds()? })
}

/// A thread of this process, and the processor time that it has used.
pub struct ThreadUse {
    /// The kernel's id of the thread.
    pub id: i32,
    /// The first 15 bytes of its name.
    pub name: String,
    /// Seconds in the kernel and outside it.
    pub seconds: f64,
}

/// Returns the threads of this process, or `None` if `/proc` does not list them.
pub fn threads() -> Option<Vec<ThreadUse>> {
    let read = |task: std::fs::DirEntry| {
        let id = task.file_name().to_str()?.parse().ok()?;
        let name = std::fs::read_to_string(task.path().join("comm")).ok()?.trim_end().to_owned();
        cpu_seconds_of(id).map(|used| ThreadUse { id, name, seconds: used.system + used.user })
    };
    Some(std::fs::read_dir("/proc/self/task").ok()?.flatten().filter_map(read).collect())
}

/// Processor time used so far by this process, its children or this thread.
pub fn cpu_seconds(whose: Whose) -> CpuSeconds {
    let who = match whose {
        Whose::Process => libc::RUSAGE_SELF,
        Whose::Children => libc::RUSAGE_CHILDREN,
        #[cfg(target_os = "linux")]
        Whose::Thread => libc::RUSAGE_THREAD,
    };
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the pointer is to memory of the right size; all bytes zero is a valid `rusage`.
    let usage = unsafe {
        libc::getrusage(who, usage.as_mut_ptr());
        usage.assume_init()
    };
    let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    CpuSeconds { system: seconds(usage.ru_stime), user: seconds(usage.ru_utime) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_time_is_near_universal_time() {
        let noon = LocalTime::at(1_795_262_400); // 21 Nov 2026, 12:00 UTC
        assert_eq!((noon.year, noon.month), (2026, 10));
        assert!((20..=22).contains(&noon.day));
    }

    #[test]
    fn limits_only_rise() {
        let now = raise_open_files(1);
        assert!(raise_open_files(now) >= now);
    }

    #[test]
    fn processor_time_grows() {
        let before = cpu_seconds(Whose::Process);
        let mut sum = 0u64;
        while cpu_seconds(Whose::Process) == before {
            sum = std::hint::black_box(sum + 1);
        }
    }
}
