//! A real Sentinel.

use crate::ServerKind;
use crate::TestClient;
use crate::data::TestDir;
use crate::ports::free_port;
use crate::process::ChildGuard;
use crate::wait::until;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};

/// A running Sentinel; killed when dropped.
pub struct RealSentinel {
    _process: ChildGuard,
    /// The listening address.
    pub address: SocketAddr,
    dir: TestDir,
}

impl RealSentinel {
    /// One that watches this primary. None if the program is not on this machine.
    pub fn start(primary: u16) -> Option<RealSentinel> {
        let (port, dir) = (free_port(), TestDir::empty());
        let config = format!(
            "port {port}\nbind 127.0.0.1\ndir {0}\nlogfile {0}/log\nsentinel monitor mymaster 127.0.0.1 {primary} 1\nsentinel \
             down-after-milliseconds mymaster 1000\nsentinel failover-timeout mymaster 6000\n",
            dir.path()
        );

        let started = Command::new(ServerKind::Redis7.program()?)
            .arg(dir.file("sentinel.conf", config))
            .arg("--sentinel")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let sentinel = RealSentinel {
            _process: ChildGuard(started.expect("redis-server runs")),
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            dir,
        };
        until("the Sentinel answers", || TestClient::connect(sentinel.address).is_ok());
        Some(sentinel)
    }

    /// A new connection.
    pub fn client(&self) -> TestClient {
        TestClient::connect(self.address).expect("it runs")
    }

    /// Port of the primary it names.
    pub fn primary(&self) -> u16 {
        let address = self.client().line("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").list();
        address[1].text().parse().expect("a port")
    }

    /// Number of replicas that the Sentinel has discovered.
    pub fn replicas(&self) -> usize {
        self.client().line("SENTINEL REPLICAS mymaster").list().len()
    }

    /// Returns the path of the Sentinel's configuration file.
    pub fn config_file(&self) -> std::path::PathBuf {
        self.dir.0.join("sentinel.conf")
    }

    /// Returns the Sentinel's log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.0.join("log")).unwrap_or_default()
    }
}
