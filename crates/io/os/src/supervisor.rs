//! Messages to a service manager: <https://www.freedesktop.org/software/systemd/man/latest/sd_notify.html>

use redoubt_config::Values;
use std::os::unix::net::UnixDatagram;
use std::sync::Once;

/// True if a service manager started the process and waits for its notification.
#[must_use]
pub fn is_supervised(values: &Values) -> bool {
    match values.supervised {
        "systemd" | "auto" => std::env::var_os("NOTIFY_SOCKET").is_some(),
        "upstart" => std::env::var_os("UPSTART_JOB").is_some(),
        _ => false,
    }
}

/// Tells a supervising systemd that the process has begun to stop. That cannot be taken back, so it is told once.
pub fn notify_stopping(values: &Values) {
    static TOLD: Once = Once::new();
    TOLD.call_once(|| notify(values, "STOPPING=1\n"));
}

/// Tells a supervising systemd a state such as "READY=1".
pub fn notify(values: &Values, state: &str) {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET").filter(|_| is_supervised(values)) else { return };
    let sent = UnixDatagram::unbound().and_then(|socket| match path.to_string_lossy().strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => {
            use std::os::linux::net::SocketAddrExt;
            socket.send_to_addr(state.as_bytes(), &std::os::unix::net::SocketAddr::from_abstract_name(name)?)
        }
        _ => socket.send_to(state.as_bytes(), &path),
    });
    if let Err(error) = sent {
        tracing::warn!("the supervisor was not told '{state}': {error}");
    }
}
