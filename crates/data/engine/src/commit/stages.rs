//! The stages of a call, at which tests can hold it. Without debug assertions this compiles to nothing.

/// A point on the way of a call from its admission to its reply.
#[derive(Clone, Copy, Debug)]
pub enum CallStage {
    /// The call has passed admission, and has no lock yet.
    Admitted,
    /// The call has its partitions, and has changed nothing.
    Locked,
    /// The call has written, and has not committed.
    Written,
    /// The call is in the log, and its reply is not released.
    Committed,
}

/// The function that hears of each stage with the name of the call. It may block.
#[cfg(debug_assertions)]
pub static HOOK: std::sync::OnceLock<fn(CallStage, &str)> = std::sync::OnceLock::new();

/// Makes calls yield or pause at random at each stage, if `REDOUBT_YIELDS` is set. Tests then meet rare orders of workers often.
#[cfg(debug_assertions)]
pub(crate) fn yield_if_asked() {
    let pause_at_random = |_, _: &str| match fastrand::u8(..40) {
        0 => std::thread::sleep(std::time::Duration::from_micros(fastrand::u64(..1500))),
        1..10 => std::thread::yield_now(),
        _ => {}
    };
    if std::env::var_os("REDOUBT_YIELDS").is_some() {
        let _ = HOOK.set(pause_at_random);
    }
}

/// Reports that the call with this name has reached a stage.
#[inline(always)]
pub fn reach(_stage: CallStage, _name: &str) {
    #[cfg(debug_assertions)]
    HOOK.get().inspect(|hook| hook(_stage, _name));
}
