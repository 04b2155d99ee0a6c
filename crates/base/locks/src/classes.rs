//! Tracks the locks that each thread holds, and shows each new pair of them to `tracing-mutex`.

use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::io::Write;
use std::panic::Location;
use std::sync::{LazyLock, OnceLock};

/// Most classes of locks in one program.
const CLASSES_MAX: usize = 512;

/// `abort`, or the file that takes the reports. `None` switches the check off.
static REPORT_TO: LazyLock<Option<OsString>> = LazyLock::new(|| {
    let to = std::env::var_os("REDOUBT_LOCK_ORDER").filter(|to| !to.is_empty())?;
    tracing_mutex::util::set_cycle_handler(|cycle| CYCLE.set(Some(cycle.to_owned())));
    Some(to)
});

static CLASSES: parking_lot::Mutex<Vec<&'static LockClass>> = parking_lot::Mutex::new(Vec::new());

thread_local! {
    /// The address and the class of each lock that this thread holds.
    static HELD: RefCell<Vec<(usize, &'static LockClass)>> = const { RefCell::new(Vec::new()) };
    /// The library's description of the cycle that this thread has just closed.
    static CYCLE: Cell<Option<String>> = const { Cell::new(None) };
}

/// All locks of one type that are created at one place, such as the mailboxes of all clients.
struct LockClass {
    /// Index in `CLASSES`.
    number: usize,
    /// The protected type and the place of creation.
    origin: (&'static str, &'static Location<'static>),
    /// Stands for the class in the library's graph. It is only ever read, so it never blocks.
    node: tracing_mutex::stdsync::tracing::RwLock<()>,
    /// For each class, the first place where a holder of this one has waited for it.
    waits: Box<[OnceLock<&'static Location<'static>>]>,
}

impl LockClass {
    fn of(origin: (&'static str, &'static Location<'static>)) -> &'static LockClass {
        let mut classes = CLASSES.lock();
        classes.iter().copied().find(|class| class.origin == origin).unwrap_or_else(|| {
            let (number, waits) = (classes.len(), vec![OnceLock::new(); CLASSES_MAX].into());
            assert!(number < CLASSES_MAX, "there are more classes of locks than CLASSES_MAX");
            classes.push(Box::leak(Box::new(LockClass { number, origin, node: Default::default(), waits })));
            classes[number]
        })
    }

    /// Records that a holder of this class waits for `wanted`, and reports a cycle.
    #[cold]
    fn precede(&self, wanted: &LockClass, at: &'static Location<'static>) {
        self.waits[wanted.number].get_or_init(|| at);
        drop((self.node.read(), wanted.node.read()));
        let Ok(Some(cycle)) = CYCLE.try_with(Cell::take) else { return };
        let mut text =
            format!("{at} waits for {wanted} while it holds {self}.\nHolders of the former have waited:\n");
        for class in CLASSES.lock().iter() {
            text.extend(wanted.waits[class.number].get().map(|at| format!("  at {at} for {class}\n")));
        }
        report(&(text + &cycle));
    }
}

impl std::fmt::Display for LockClass {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the lock of `{}` ({})", self.origin.0, self.origin.1)
    }
}

/// One lock: its origin, and its class once it has been used.
pub(crate) struct TrackedLock {
    type_name: fn() -> &'static str,
    created: &'static Location<'static>,
    class: OnceLock<Option<&'static LockClass>>,
}

impl TrackedLock {
    #[track_caller]
    pub(crate) const fn new<T>() -> TrackedLock {
        TrackedLock {
            type_name: std::any::type_name::<T>,
            created: Location::caller(),
            class: OnceLock::new(),
        }
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Calls `work` with the class of this lock and the thread's locks, if the check is on.
    fn with_held(&self, work: impl FnOnce(&'static LockClass, &mut Vec<(usize, &'static LockClass)>)) {
        let find = || REPORT_TO.is_some().then(|| LockClass::of(((self.type_name)(), self.created)));
        if let Some(class) = self.class.get_or_init(find) {
            // A thread that is ending may have dropped its list.
            let _ = HELD.try_with(|held| work(class, &mut held.borrow_mut()));
        }
    }

    #[track_caller]
    pub(crate) fn check_wait(&self) {
        let at = Location::caller();
        self.with_held(|wanted, held| {
            for (address, class) in held {
                // Two reads of one lock deadlock if a writer comes between them.
                let is_ordered = class.number != wanted.number || *address == self.address();
                if is_ordered && class.waits[wanted.number].get().is_none() {
                    class.precede(wanted, at);
                }
            }
        });
    }

    pub(crate) fn note_locked(&self) {
        self.with_held(|class, held| held.push((self.address(), class)));
    }

    pub(crate) fn note_unlocked(&self) {
        self.with_held(|_, held| {
            if let Some(at) = held.iter().rposition(|(address, _)| *address == self.address()) {
                held.swap_remove(at);
            }
        });
    }
}

/// Appends a report to the file, or ends the process. A panic would not do: it may be caught, or end only a background thread.
fn report(text: &str) {
    let text = format!("Lock order inversion: {text}\nThis thread:\n{}\n", Backtrace::force_capture());
    let append =
        |path| std::fs::File::options().append(true).create(true).open(path)?.write_all(text.as_bytes());
    if REPORT_TO.as_ref().is_none_or(|to| to == "abort" || append(to).is_err()) {
        // The test harness would capture `eprintln!`, and lose it.
        let _ = std::io::stderr().write_all(text.as_bytes());
        std::process::abort();
    }
}
