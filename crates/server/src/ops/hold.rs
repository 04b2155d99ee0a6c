//! DEBUG HOLD-CALLS, with which a test stops a call at one of its stages. Only builds with debug assertions have it.
//!
//! The test listens on the Unix socket `<folder>/<stage>-<name>`, such as `Locked-incr`. The next call of that name that
//! reaches the stage connects, removes the socket's file, and blocks its thread until the test closes the connection. If the test has
//! written anything, the call then panics.

use redoubt_engine::commit::stages::{CallStage, HOOK};
use redoubt_locks::Mutex;
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

/// The folder of the sockets. Its lock lets only one call take each.
static FOLDER: Mutex<PathBuf> = Mutex::new(PathBuf::new());

/// Has all calls of this process look for sockets in this folder from now on.
pub(super) fn begin(folder: &[u8]) {
    *FOLDER.lock() = OsStr::from_bytes(folder).into();
    HOOK.get_or_init(|| hold);
}

fn hold(stage: CallStage, name: &str) {
    if let Some(mut test) = take_socket(stage, name) {
        // An error, too, means that the test has let go.
        assert_eq!(test.read_to_end(&mut Vec::new()).unwrap_or(0), 0, "a test has asked for this panic");
    }
}

fn take_socket(stage: CallStage, name: &str) -> Option<UnixStream> {
    let folder = FOLDER.lock();
    let path = folder.join(format!("{stage:?}-{name}"));
    let test = UnixStream::connect(&path).ok()?;
    std::fs::remove_file(path).ok().map(|()| test)
}
