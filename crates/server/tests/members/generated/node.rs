//! One member of a generated history across its restarts: its settings, its disk, and the harm that can come to its files.

use super::proxy::LinkProxy;
use super::traps::{DiskPower, DiskTraps, Trapped};
use crate::common::config_of;
use redoubt_persistence::aof::Directory;
use redoubt_persistence::disk::Folder;
use redoubt_persistence::disk::faults::Disk;
use redoubt_server::{Handle, Server, StartError};
use redoubt_tests::client::encode_lines;
use redoubt_tests::data::TestDir;
use redoubt_tests::wait::{field_in, until_some};
use redoubt_tests::{TestClient, TestReply};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest wait for a reply.
pub(super) const REPLY_LIMIT: Duration = Duration::from_secs(60);
/// The time after which a node with a held thread is taken not to answer.
const HELD_LIMIT: Duration = Duration::from_millis(200);
const RECOVERY_FILE: &str = "recovery.state";

const SETTINGS: &[(&str, &str)] = &[
    ("bind", "127.0.0.1"),
    ("io-threads", "2"),
    ("databases", "4"),
    ("enable-debug-command", "yes"),
    ("ha-enabled", "yes"),
    ("ha-sentinel-port", "0"),
    ("ha-node-timeout", "1000"),
    ("ha-replica-timeout", "1500"),
    // A forwarded write could still run after the history has asked for its outcome.
    ("ha-route", "off"),
    // One large write forces a full sync.
    ("ha-backlog-max", "128kb"),
    ("repl-backlog-size", "16kb"),
    ("repl-diskless-sync-delay", "0"),
    ("repl-ping-replica-period", "2"),
    ("shutdown-timeout", "1"),
];

redoubt_effort::event_kinds! {
    /// The ways in which a process ends.
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub(super) enum NodeEnding {
        Stop,
        Kill,
        PowerCut,
    }
}

redoubt_effort::event_kinds! {
    /// The kinds of damage to the files of a node that does not run.
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub(super) enum FileHarm {
        /// A bit of the snapshot or base file changes, so the node cannot load it.
        FlipBase,
        /// A bit of the last incremental file changes.
        FlipIncrement,
        /// The last incremental file loses its end.
        Shorten,
        DeleteData,
        DeleteRecoveryState,
    }
}

/// The text of INFO.
pub(super) struct MemberInfo(pub(super) String);

impl MemberInfo {
    #[track_caller]
    pub(super) fn get(&self, name: &str) -> &str {
        field_in(&self.0, name).unwrap_or_else(|| panic!("no {name} in\n{}", self.0))
    }

    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        field_in(&self.0, name) == Some(value)
    }

    /// Returns the replication id and offset.
    pub(super) fn position(&self) -> (String, u64) {
        (self.get("master_replid").into(), self.get("master_repl_offset").parse().expect("a number"))
    }

    /// True unless data are loaded or saved, or are about to be.
    pub(super) fn is_idle(&self) -> bool {
        ["loading", "rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"]
            .iter()
            .all(|name| self.get(name) == "0")
    }
}

/// A member's address, settings and disk, and its server while that runs.
pub(super) struct GeneratedNode {
    pub(super) address: SocketAddr,
    pub(super) proxy: LinkProxy,
    pub(super) disk: Disk,
    pub(super) traps: Arc<DiskTraps>,
    server: Option<Handle>,
    settings: Vec<(&'static str, String)>,
    /// Has the files of Raft, which redb writes by itself.
    folder: TestDir,
    /// A replication id, and an offset in it that the last process has not passed.
    pub(super) had: Option<(String, u64)>,
    /// True from an error of the disk until a power cut: a failed sync leaves bytes that no later one saves.
    pub(super) has_failed: bool,
    /// True from damage until the copies are equal again.
    pub(super) is_harmed: bool,
    /// True from a start that may have found no files until the copies are equal again.
    pub(super) may_be_empty: bool,
}

impl GeneratedNode {
    pub(super) fn new(port: u16, disk: Disk, shared: &[(&'static str, &str)]) -> GeneratedNode {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let (proxy, folder) = (LinkProxy::to(address), TestDir::empty());
        let mut settings = vec![
            ("port", port.to_string()),
            ("dir", folder.path().to_owned()),
            ("ha-announce-clients", proxy.address.to_string()),
            ("ha-announce-peers", format!("127.0.0.1:{}", port + 10_000)),
        ];
        settings.extend(SETTINGS.iter().chain(shared).map(|(name, value)| (*name, (*value).to_owned())));
        GeneratedNode {
            address,
            proxy,
            disk,
            traps: Arc::default(),
            server: None,
            settings,
            folder,
            had: None,
            has_failed: false,
            is_harmed: false,
            may_be_empty: false,
        }
    }

    /// Starts a process, and returns when it has loaded its files.
    pub(super) fn start(&mut self) -> Result<(), StartError> {
        self.traps = Arc::default();
        let settings = Vec::from_iter(self.settings.iter().map(|(name, value)| (*name, value.as_str())));
        // Threads of the last process may still have the sockets or the file of Raft.
        let server = until_some("the node opens its ports", || {
            let disk = Trapped::root(self.disk.root(), &self.traps);
            let opened = Server::builder().config(config_of(&[&settings])).disk(disk).open();
            opened.inspect_err(|error| println!("  {}: {error}", self.address)).ok()
        });
        self.server.insert(server).load()
    }

    /// Returns the error with which the server has ended by itself.
    pub(super) fn failure(&self) -> Option<String> {
        self.server.as_ref()?.shared().failure().map(str::to_owned)
    }

    /// Ends the process in good order.
    pub(super) fn stop(&mut self) {
        self.server.take().expect("it runs").close().expect("it saves");
        self.abandon_disk(self.disk.after_kill());
        let strays =
            std::fs::read_dir(&self.folder.0).expect("a folder").flatten().map(|file| file.file_name());
        // The control plane has its files on the real disk: Raft's, and the records of the configuration.
        let is_control = |name: &str| name.starts_with("raft.") || name.contains("-read");
        let strays = Vec::from_iter(strays.filter(|name| !is_control(&name.to_string_lossy())));
        assert!(strays.is_empty(), "these files have bypassed the disk: {strays:?}");
    }

    /// Ends the process at once. Returns its INFO from after its last step on the disk, if it still gave one.
    pub(super) fn crash(&mut self, ending: NodeEnding) -> Option<MemberInfo> {
        self.traps.set_power(DiskPower::Frozen);
        let image = if ending == NodeEnding::Kill { self.disk.after_kill() } else { self.disk.after_crash() };
        self.has_failed &= ending == NodeEnding::Kill;
        // Damaged files are set aside before the new ones have their names.
        self.may_be_empty |= self.is_harmed;
        let last = self.ask_unless(&["INFO replication ha"], || true);
        self.server.iter().for_each(|server| server.shared().request_stop());
        self.abandon_disk(image);
        self.server = None;
        last.map(|replies| MemberInfo(replies[0].text()))
    }

    /// Keeps threads that outlive their server away from the files of the next one.
    fn abandon_disk(&mut self, image: Disk) {
        self.traps.set_power(DiskPower::Off);
        (self.disk, self.traps) = (image, Arc::default());
    }

    /// Runs calls on a new connection; `None` if the node does not answer them all.
    pub(super) fn ask(&self, lines: &[&str]) -> Option<Vec<TestReply>> {
        self.ask_unless(lines, || self.traps.held().is_some())
    }

    fn ask_unless(&self, lines: &[&str], is_held: impl Fn() -> bool) -> Option<Vec<TestReply>> {
        self.server.as_ref()?;
        let (mut client, began) = (TestClient::connect(self.address).ok()?, Instant::now());
        client.send_raw(&encode_lines(lines)).ok()?;
        let gives_up = || began.elapsed() > HELD_LIMIT && is_held();
        lines.iter().map(|_| client.read_unless(REPLY_LIMIT, gives_up).ok()).collect()
    }

    /// True if the node has answered a call without an error.
    pub(super) fn does(&self, line: &str) -> bool {
        self.ask(&[line]).is_some_and(|replies| !replies[0].is_error())
    }

    pub(super) fn info(&self) -> Option<MemberInfo> {
        self.ask(&["INFO persistence replication ha"]).map(|replies| MemberInfo(replies[0].text()))
    }

    /// Damages the files. Returns false if they have no bytes that this harm changes.
    pub(super) fn harm(&mut self, harm: FileHarm, rng: &mut fastrand::Rng) -> bool {
        let root = self.disk.root();
        let log = Directory::open(self.disk.root(), "appendonly.aof", "appendonlydir").ok();
        let names =
            Vec::from_iter(log.iter().flat_map(|log| log.manifest().files()).map(|file| file.name.clone()));
        let folder = root.subfolder("appendonlydir").unwrap_or_else(|_| self.disk.root());
        // The next power cut is not to take the evidence of the damage away.
        edit(&*root, RECOVERY_FILE, |_| ());
        self.is_harmed = true;
        let mut has_found_bytes = true;
        match (harm, names.last()) {
            (FileHarm::FlipBase, _) => {
                edit(&*folder, names.first().map_or("dump.rdb", String::as_str), |bytes| {
                    let at = bytes.len() / 2;
                    bytes[at] ^= 1 << rng.u8(..8);
                })
            }
            (FileHarm::FlipIncrement, Some(last)) => edit(&*folder, last, |bytes| {
                // The end that a crash has torn off from its checksum loads unchecked.
                let find = |mark: &[u8]| bytes.windows(mark.len()).rposition(|window| window == mark);
                let checked = find(b"#redoubt-checksums:1\r\n").zip(find(b"#crc:"));
                match checked.and_then(|(from, to)| rng.choice(from + 22..to)) {
                    Some(at) => bytes[at] ^= 1 << rng.u8(..8),
                    None => has_found_bytes = false,
                }
            }),
            (FileHarm::Shorten, Some(last)) => {
                edit(&*folder, last, |bytes| bytes.truncate(rng.usize(..=bytes.len())))
            }
            (FileHarm::FlipIncrement | FileHarm::Shorten, None) => has_found_bytes = false,
            (FileHarm::DeleteData, _) => {
                self.may_be_empty = true;
                for folder in [root, folder] {
                    let names = folder.names().expect("a folder");
                    names
                        .iter()
                        .filter(|name| *name != RECOVERY_FILE)
                        .for_each(|name| drop(folder.remove(name)));
                    folder.sync().expect("no faults");
                }
            }
            (FileHarm::DeleteRecoveryState, _) => drop(root.remove(RECOVERY_FILE)),
        }
        has_found_bytes
    }
}

impl Drop for GeneratedNode {
    fn drop(&mut self) {
        // A held thread would keep the server from ending.
        self.server.iter().for_each(|server| server.shared().request_stop());
        self.traps.set_power(DiskPower::Off);
    }
}

/// Changes a file durably, if it exists.
fn edit(folder: &dyn Folder, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let (Ok(mut source), mut bytes) = (folder.read(name), Vec::new()) else { return };
    source.read_to_end(&mut bytes).expect("no faults");
    change(&mut bytes);
    let mut file = folder.create(name).expect("no faults");
    file.write_all(&bytes).and_then(|()| file.sync()).expect("no faults");
}
