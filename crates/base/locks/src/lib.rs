//! The locks of the server: those of `parking_lot`, whose order builds with debug assertions check if `REDOUBT_LOCK_ORDER` is set
//! (docs/decisions/0043-lock-order.md).
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

#[cfg(debug_assertions)]
mod checked;
#[cfg(debug_assertions)]
mod classes;
mod order;

#[cfg(debug_assertions)]
pub use checked::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
pub use order::LockOrder;
#[cfg(not(debug_assertions))]
pub use parking_lot::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
