//! A Redis with a data type and a command that Redoubt does not know (`foreign_module.c`).

use crate::data::TestDir;
use crate::needs;
use crate::server::{ServerKind, TestServer};
use std::process::Command;

/// Starts Redis with its modules and with the command `FOREIGN.SET key`. Requires a C compiler.
///
/// # Panics
/// When the module does not compile.
pub fn redis_with_foreign_module(options: &[(&str, &str)]) -> Option<TestServer> {
    let folder = TestDir::with("foreign.c", include_bytes!("foreign_module.c"));
    let mut compile = Command::new(needs::program("cc")?);
    compile.args("-Wall -Wextra -Werror -shared -fPIC foreign.c -o foreign.so".split(' '));
    assert!(compile.current_dir(&folder.0).status().expect("cc runs").success());
    let module = folder.0.join("foreign.so").display().to_string();
    TestServer::start(ServerKind::Redis8Modules, &[options, &[("loadmodule", &module)]].concat())
}
