//! Makes the new server write its data to disk, before the old one becomes its replica and would copy their loss.

use crate::connection::{InfoFacts, RefusalKind, RemoteServer};
use redoubt_status::ServerInfo;
use std::time::{Duration, Instant};

/// Time between two looks at a save.
const LOOK: Duration = Duration::from_millis(10);
/// Time after which a save that was accepted, and is neither running nor counted, has failed.
const START: Duration = Duration::from_secs(5);

/// The command that writes the file from which a server starts, and the fields of INFO that report on it.
pub(super) struct StoreMethod {
    pub(super) command: &'static str,
    count: &'static str,
    status: &'static str,
}

/// Returns the way in which a server stores its data; `None` if it has no persistence.
pub(super) fn method(server: &mut RemoteServer) -> Result<Option<StoreMethod>, String> {
    // WAITAOF would not do: it covers only the writes of its own connection, and Redis 7.0 lacks it.
    Ok(if server.info("persistence")?.is("aof_enabled", "1") {
        Some(StoreMethod {
            command: "BGREWRITEAOF",
            count: "aof_rewrites",
            status: "aof_last_bgrewrite_status",
        })
    } else if server.setting("save")?.is_empty() {
        None
    } else {
        Some(StoreMethod { command: "BGSAVE", count: "rdb_saves", status: "rdb_last_bgsave_status" })
    })
}

impl StoreMethod {
    /// Starts a save or a rewrite, and waits until it has succeeded.
    pub(super) fn store(&self, server: &mut RemoteServer) -> Result<(), String> {
        let shown = server.address.shown();
        let failed = |why: &str| Err(format!("{shown} could not store its data ({}): {why}", self.command));
        // A save that is running already may lack the last writes.
        let before = loop {
            let before = until_idle(server)?;
            match server.order(&[self.command]) {
                Err(error) if error.refusal() == Some(RefusalKind::Saving) => std::thread::sleep(LOOK),
                Err(error) => return failed(&error.to_string()),
                Ok(()) => break before.number(self.count).unwrap_or(0),
            }
        };
        let began = Instant::now();
        loop {
            let info = until_idle(server)?;
            // Versions before 7 do not count their saves.
            let has_run = info.number(self.count).is_none_or(|count| count > before);
            if has_run && info.is(self.status, "ok") {
                return Ok(());
            }
            if began.elapsed() > START {
                return failed("see its log");
            }
            std::thread::sleep(LOOK);
        }
    }
}

/// Waits until no save or rewrite runs, and returns INFO persistence. Fails if the connection breaks, as at a restart.
fn until_idle(server: &mut RemoteServer) -> Result<ServerInfo, String> {
    const BUSY: [&str; 3] = ["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"];
    loop {
        let info = server.info_once("persistence")?;
        if !info.has(BUSY[0]) {
            return Err(format!("{} does not report its saves", server.shown()));
        }
        // A rewrite that fails stays scheduled.
        let fields = if info.is("aof_last_bgrewrite_status", "err") { &BUSY[..2] } else { &BUSY[..] };
        if !fields.iter().any(|name| info.is(name, "1")) {
            return Ok(info);
        }
        std::thread::sleep(LOOK);
    }
}
