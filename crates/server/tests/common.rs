//! Helpers of the tests that run a server inside their own process.

use redoubt_config::Config;
use redoubt_server::Handle;
use redoubt_tests::TestClient;
use std::time::{Duration, Instant};

/// Timeout of [`eventually`].
const PATIENCE: Duration = Duration::from_secs(20);

/// Any free port of this machine, and no snapshots.
pub(crate) const LOCAL: &[(&str, &str)] =
    &[("port", "0"), ("bind", "127.0.0.1"), ("save", ""), ("io-threads", "2")];

/// A configuration with these lists of settings. Later ones override earlier ones.
pub(crate) fn config_of(lists: &[&[(&str, &str)]]) -> Config {
    let mut settings = lists.iter().copied().flatten();
    settings
        .try_fold(Config::new(), |config, (name, value)| config.with(name, value))
        .expect("valid settings")
}

pub(crate) fn connect(server: &Handle) -> TestClient {
    TestClient::connect(server.addresses()[0]).expect("the server listens")
}

/// Waits for a condition.
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}
