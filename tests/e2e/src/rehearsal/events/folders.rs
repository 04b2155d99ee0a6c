//! Nodes that return with another folder than they had, or after they were removed.

use super::failures::{kill, start};
use super::{Effect, Event};
use crate::rehearsal::stage::Stage;
use crate::rehearsal::tools::{options_for, start_other_server};
use anyhow::{Result, ensure};
use redoubt_tests::data::TestDir;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The folder of the append-only file.
const FILES: &str = "appendonlydir";

pub(super) const EVENTS: &[Event] = &[
    Event {
        name: "older-folder",
        effect: Effect::RunsAlone,
        cause: |stage, node| {
            stage.harm(node);
            stage.machines.kill(node);
            copy(&stage.machines.nodes[node].dir, &older_folder(stage))?;
            start(stage, node)
        },
        end: return_with_older_folder,
        ..Event::RETURN
    },
    Event {
        name: "unrelated-data",
        cause: kill,
        end: |stage, node| {
            // A node with data replaces nobody.
            remove(stage, node)?;
            stage.machines.nodes[node].empty();
            write_as_other_server(stage, &stage.machines.nodes[node].dir, &[]);
            stage.machines.start(node);
            stage.until("the node stays out", |stage| {
                !stage.machines.info(node, "ha").get("ha_refuses").is_empty()
            })?;
            stage.machines.ask(node, "CLUSTER RESET").map(drop)
        },
        ..Event::RETURN
    },
    Event { name: "foreign-files", cause: return_with_foreign_files, ..Event::RETURN },
    Event {
        name: "files-written-alone",
        cause: kill,
        end: |stage, node| {
            write_as_other_server(stage, &stage.machines.nodes[node].dir, &[]);
            start(stage, node)
        },
        ..Event::RETURN
    },
    Event {
        name: "forgotten-node",
        cause: kill,
        end: |stage, node| remove(stage, node).and_then(|()| start(stage, node)),
        ..Event::RETURN
    },
];

fn older_folder(stage: &Stage) -> PathBuf {
    stage.machines.folder.join("older")
}

/// Copies the content of one folder into another.
fn copy(from: &Path, to: &Path) -> Result<()> {
    ensure!(Command::new("cp").arg("-aT").args([from, to]).status()?.success(), "{from:?} cannot be copied");
    Ok(())
}

/// Restores a node's volume from a snapshot, as `docs/recovery.md` says.
fn return_with_older_folder(stage: &mut Stage, node: usize) -> Result<()> {
    stage.await_three_copies()?;
    stage.harm(node);
    stage.machines.kill(node);
    stage.machines.nodes[node].empty();
    let _ = fs::remove_file(older_folder(stage).join("recovery.state"));
    copy(&older_folder(stage), &stage.machines.nodes[node].dir)?;
    fs::remove_dir_all(older_folder(stage))?;
    start(stage, node)
}

/// Lets a server that is no member write one key to the files in a folder.
fn write_as_other_server(stage: &Stage, folder: &Path, settings: &[(&str, &str)]) {
    let settings = [&[("appendonly", "yes")], settings].concat();
    let (mut server, mut client) =
        start_other_server(folder, &stage.machines.folder.join("other.log"), &settings);
    client.run("SET stranger 1");
    server.stop();
}

fn return_with_foreign_files(stage: &mut Stage, node: usize) -> Result<()> {
    stage.machines.kill(node);
    let (foreign, own) = (TestDir::empty(), &stage.machines.nodes[node].dir);
    let alone = [("ha-enabled", "yes"), ("ha-bootstrap-expect", "1"), ("ha-sentinel-port", "0")];
    write_as_other_server(stage, &foreign.0, &alone);
    let _ = fs::remove_file(own.join("dump.rdb"));
    fs::remove_dir_all(own.join(FILES))?;
    copy(&foreign.0.join(FILES), &own.join(FILES))?;
    start(stage, node)
}

/// Removes a dead node from the deployment.
fn remove(stage: &mut Stage, node: usize) -> Result<()> {
    stage.until("the others have given the node up", |stage| {
        let misses_one = |other| {
            let info = stage.machines.info(other, "ha");
            // `remove-node` goes by this field, which changes later than `contact`.
            let is_down = |member: &BTreeMap<String, String>| member["down"] == "1";
            info.get("ha_in_sync") == "2" && info.members().iter().any(is_down)
        };
        stage.primary().is_some() && stage.healthy().into_iter().all(misses_one)
    })?;
    let other = stage.healthy_other(node);
    let [asked, removed] = [other, node].map(|node| stage.machines.nodes[node].address());
    stage.start_tool(&format!("remove-node {} {removed}", options_for(asked)))?;
    let (has_succeeded, output) = stage.await_tool("remove-node");
    ensure!(has_succeeded, "remove-node: {output}");
    Ok(())
}
