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

/// Reports that the call with this name has reached a stage.
#[inline(always)]
pub fn reach(_stage: CallStage, _name: &str) {
    #[cfg(debug_assertions)]
    HOOK.get().inspect(|hook| hook(_stage, _name));
}
