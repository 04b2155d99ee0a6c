//! The HTTP port: metrics, probes and the status page.

use super::Config;

/// Port and bind addresses of the HTTP listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpValues {
    /// 0: there is none.
    pub port: u16,
    /// Addresses, as of `bind`.
    pub bind: Vec<String>,
}

impl Config {
    pub(super) fn http(&self) -> HttpValues {
        HttpValues { port: self.number("http-port"), bind: self.words("http-bind") }
    }
}
