//! A real Sentinel.

use crate::TestClient;
use crate::wait::until;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// A running Sentinel; killed when dropped.
pub struct RealSentinel {
    child: Child,
    /// The listening address.
    pub address: SocketAddr,
    dir: PathBuf,
}

impl RealSentinel {
    /// One that watches this primary. None if the program is not on this machine.
    pub fn start(primary: u16) -> Option<RealSentinel> {
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?.local_addr().ok()?.port();
        let dir = std::env::temp_dir().join(format!("redoubt-sentinel-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("a folder");
        let config = format!(
            "port {port}\nbind 127.0.0.1\ndir {0}\nlogfile {0}/log\nsentinel monitor mymaster 127.0.0.1 {primary} 1\nsentinel \
             down-after-milliseconds mymaster 1000\nsentinel failover-timeout mymaster 6000\n",
            dir.display()
        );
        std::fs::write(dir.join("sentinel.conf"), config).expect("a file");
        let started = Command::new("redis-server")
            .arg(dir.join("sentinel.conf"))
            .arg("--sentinel")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let Ok(child) = started else {
            eprintln!("skipped: redis-server is not on this machine");
            return None;
        };
        let sentinel = RealSentinel { child, address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)), dir };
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

    /// Returns the Sentinel's log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }
}

impl Drop for RealSentinel {
    fn drop(&mut self) {
        // Failures here mean the process is already gone, which is the aim.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
