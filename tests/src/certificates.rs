//! Certificates for tests, made by `openssl`, and `redis-cli` with them.

use crate::ServerKind;
use crate::data::TestDir;
use std::path::PathBuf;
use std::process::{Command, Output};

/// A folder with an authority, and certificates that it has signed: `ca`, `server` and `client`, each `.crt` and `.key`.
#[derive(Debug)]
pub struct TestCertificates(pub TestDir);

impl TestCertificates {
    /// Requires `openssl`, and creates the authority and the server and client certificates.
    ///
    /// # Panics
    /// When `openssl` cannot.
    pub fn new() -> Option<TestCertificates> {
        crate::needs::program("openssl")?;
        let all = TestCertificates(TestDir::with("names", b"subjectAltName=DNS:localhost,IP:127.0.0.1"));
        all.openssl(
            "req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=authority -keyout ca.key -out ca.crt",
        );
        ["server", "client"].iter().for_each(|name| all.sign(name, 20));
        Some(all)
    }

    /// Runs `openssl` in the folder with these words.
    ///
    /// # Panics
    /// When it fails.
    pub fn openssl(&self, line: &str) {
        let output = Command::new("openssl").args(line.split(' ')).current_dir(&self.0.0).output();
        let output = output.expect("openssl runs");
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// A certificate for `localhost` that is good for so many days.
    pub fn sign(&self, name: &str, days: u32) {
        self.openssl(&format!(
            "req -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.csr"
        ));
        self.openssl(&format!(
            "x509 -req -in {name}.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days {days} -extfile names -out {name}.crt"
        ));
    }

    /// The path of a file.
    pub fn path(&self, name: &str) -> PathBuf {
        self.0.0.join(name)
    }

    /// Returns the path of a file as a command-line argument.
    pub fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }
}

/// Runs `redis-cli --tls` with these options and this call.
///
/// # Panics
/// Without the program, which comes with redis-server.
pub fn cli(files: &TestCertificates, port: u16, options: &[&str], call: &[&str]) -> Output {
    let server = ServerKind::Redis7.program().expect("redis-cli comes with it");
    let mut command = Command::new(server.with_file_name("redis-cli"));
    command.args(["--tls", "-h", "127.0.0.1", "-p", &port.to_string(), "--cacert"]).arg(files.path("ca.crt"));
    command.args(options).args(call).output().expect("redis-cli runs")
}
