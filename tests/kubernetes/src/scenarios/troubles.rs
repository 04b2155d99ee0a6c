//! Operations that meet a fault, a limit or another release.

use super::{roll, scale_with_kubectl};
use crate::cluster::output;
use crate::release::{HelmRelease, NAME, eventually};
use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::process::Command;

/// Runs `work` while the node drops the packets that match a rule of nftables.
fn dropping(
    release: &HelmRelease<'_>,
    hook: &str,
    rule: &str,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (table, nft) =
        (&release.namespace, |line: String| output(release.cluster.on_node("run")?.arg("nft").arg(line)));
    nft(format!(
        "add table ip {table} {{ chain cut {{ type filter hook {hook} priority -10; {rule} drop; }}; }}"
    ))?;
    let outcome = work();
    nft(format!("delete table ip {table}")).and(outcome)
}

/// Waits until a pod has put its stop off for 30 s.
fn await_complaints(release: &HelmRelease<'_>, pod: usize) -> Result<()> {
    eventually(|| {
        release.pods()?;
        ensure!(
            release.kubectl(&format!("logs {NAME}-{pod}"))?.matches("does not stop yet").count() >= 3,
            "the pod has not stayed"
        );
        Ok(())
    })
}

pub(super) fn token(release: &HelmRelease<'_>) -> Result<()> {
    release.install("--set=mode=cluster,replicas=2,replicasPerShard=0,persistence.enabled=false", 2)?;
    let moves = format!("ip saddr {} ip daddr {} tcp dport 6379", release.ip_of(1)?, release.ip_of(0)?);
    release.run_client(NAME, "store 1")?;
    release.under_writer("A pod leaves a cluster, and its token is refused", || {
        dropping(release, "forward", &moves, || {
            scale_with_kubectl(release, 1)?;
            eventually(|| {
                release
                    .kubectl(&format!("logs {NAME}-1"))?
                    .find("will not come back")
                    .context("the pod is not leaving")
            })?;
            // The API then answers 401, as it does after the ten minutes that a token lasts at least.
            release.kubectl(&format!("delete serviceaccount {NAME}-nodes"))?;
            await_complaints(release, 1)
        })?;
        release.wait_ready(1)
    })
}

pub(super) fn no_api(release: &HelmRelease<'_>) -> Result<()> {
    release.install("--set=mode=cluster,replicas=4,replicasPerShard=0", 4)?;
    let pods = (0..4).map(|pod| release.ip_of(pod)).collect::<Result<Vec<_>>>()?.join(",");
    release.run_client(NAME, "store 1")?;
    release.under_writer("A pod leaves a cluster while the API is down", || {
        let api = format!("ip saddr {{ {pods} }} tcp dport 6443");
        dropping(release, "input", &api, || {
            scale_with_kubectl(release, 3).and_then(|()| await_complaints(release, 3))
        })?;
        release.wait_ready(3).and_then(|()| release.wait_members(3, 3))
    })?;
    release.helm(&format!("uninstall {NAME}"))?;
    eventually(|| release.pods()?.is_empty().then_some(()).context("pods outlast their release"))
}

pub(super) fn memory(release: &HelmRelease<'_>) -> Result<()> {
    release.install("--set=mode=cluster,maxmemory=50mb", 6)?;
    release.run_client(NAME, "store 60")?;
    release.under_writer("A cluster from 6 to 3 nodes, too full for one shard", || {
        release.upgrade("replicas=3").and_then(|()| release.wait_ready(3))
    })?;
    release.run_client(NAME, "store 60").map(drop)
}

pub(super) fn external(release: &HelmRelease<'_>) -> Result<()> {
    release.install("--set=dnsCacheSeconds=0", 3)?;
    release.run_client(NAME, "call PING")?;
    release.under_writer("Outside names that do not resolve inside, and a rollback", || {
        release
            .upgrade("external.enabled=true,external.domain=redis.example")
            .and_then(|()| release.wait_ready(3))?;
        release.upgrade("replicas=2")?;
        release.get(&format!("service {NAME}-2")).context("the leaving pod has lost its address")?;
        release.wait_ready(2)?;
        release.helm(&format!("rollback {NAME} 1")).and_then(|_| release.wait_ready(3))
    })
}

pub(super) fn removals(release: &HelmRelease<'_>) -> Result<()> {
    let values = r#"--set-json=users=["app\u0020on"],config="timeout\u0020999" --set=persistence.enabled=false,dnsCacheSeconds=0"#;
    release.install(
        &format!("{values},zone=north,snapshots.everySeconds=999,maxmemoryPolicy=volatile-ttl"),
        3,
    )?;
    let traces = [
        ("ACL USERS", "app"),
        ("INFO ha", "north"),
        ("CONFIG GET timeout", "999"),
        ("CONFIG GET snapshot-every", "999"),
        ("INFO memory", "volatile-ttl"),
    ];
    let expect = |is_set: bool| {
        traces.iter().try_for_each(|(call, text)| {
            eventually(|| {
                (release.run_client(NAME, &format!("call {call}"))?.contains(text) == is_set)
                    .then_some(())
                    .context(*call)
            })
        })
    };
    expect(true)?;
    release.under_writer("Removal of the last user and of other values", || {
        release.helm_with_chart(
            "upgrade",
            &redoubt_tests::manual::root(),
            "--set=persistence.enabled=false,dnsCacheSeconds=0",
        )?;
        release.wait_ready(3)
    })?;
    expect(false)?;
    // The last argument is empty.
    release.run_client(NAME, "call CONFIG SET requirepass ")?;
    release.upgrade("auth.enabled=false").and_then(|()| release.wait_ready(3))?;
    release.kubectl(&format!("exec {NAME}-0 -- redoubt-server health")).map(drop)
}

pub(super) fn hung(release: &HelmRelease<'_>) -> Result<()> {
    release.install("--set=terminationGracePeriodSeconds=1800", 3)?;
    let primary = release.primary()?;
    let status = || anyhow::Ok(release.pods()?[primary]["status"]["containerStatuses"][0].clone());
    let id = status()?["containerID"].as_str().context("no container")?.replace("containerd://", "");
    release.under_writer("The primary hangs until Kubernetes restarts it", || {
        output(release.cluster.on_node("ctr")?.args(["tasks", "kill", "--signal", "SIGSTOP", &id]))?;
        eventually(|| (status()?["restartCount"] != 0).then_some(()).context("it has not restarted"))?;
        release.wait_ready(3)
    })
}

pub(super) fn clones(release: &HelmRelease<'_>) -> Result<()> {
    // The volumes must be folders of this machine.
    release.cluster.on_node("run")?;
    release.install("", 3)?;
    release.run_client(NAME, "call SET owner first")?;
    let copy = HelmRelease::prepare(release.cluster, "copy")?;
    for pod in 0..3 {
        let claim = format!("data-{NAME}-{pod}");
        let volume = release
            .kubectl(&format!("get persistentvolumeclaim {claim} --output=jsonpath={{.spec.volumeName}}"))?;
        let mut spec = release.get(&format!("persistentvolume {volume}"))?["spec"].take();
        let from = spec["local"]["path"].as_str().context("no local volume")?.to_owned();
        output(Command::new("cp").args(["--archive", &from, &format!("{from}-copy")]))?;
        let name = format!("{volume}-copy");
        (spec["local"]["path"], spec["claimRef"]) = (format!("{from}-copy").into(), json!(null));
        spec["storageClassName"] = "copies".into();
        copy.apply(&json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}))?;
        let spec = json!({"storageClassName": "copies", "volumeName": name, "accessModes": spec["accessModes"], "resources": {"requests": spec["capacity"]}});
        copy.apply(&json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": claim}, "spec": spec}))?;
    }
    release.under_writer("A second release on copies of the volumes", || {
        copy.install_from(&redoubt_tests::manual::root(), "")?;
        for pod in 0..3 {
            eventually(|| {
                let info = copy.pods().and_then(|_| copy.info(pod, "server"))?;
                let uptime: u32 = redoubt_tests::wait::field_in(&info, "uptime_in_seconds")
                    .context("no uptime")?
                    .parse()?;
                (uptime > 20).then_some(()).context("the copy has not run for long")
            })?;
            // The copy may refuse it.
            let _ = copy.call_pod(pod, "SET owner copy");
        }
        ensure!(!release.info(0, "ha")?.contains(&copy.namespace), "a copy has displaced a member");
        copy.helm(&format!("uninstall {NAME} --wait --cascade=foreground"))?;
        release.wait_ready(3).and_then(|()| release.wait_members(3, 3))
    })?;
    ensure!(release.run_client(NAME, "call GET owner")? == "first", "the copy has written to the original");
    Ok(())
}

/// Two releases with one password share eight addresses, so new pods get some that DNS still lists for the other release.
pub(super) fn two_releases(release: &HelmRelease<'_>) -> Result<()> {
    release.cluster.on_node("run")?;
    let (both, file) =
        ([release, &HelmRelease::prepare(release.cluster, "other")?], release.cluster.network_file());
    let range = r#""rangeStart": "10.244.200.1", "rangeEnd": "10.244.200.8", "gateway""#;
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace(r#""gateway""#, range))?;
    for one in both {
        one.install("--set=persistence.enabled=false,dnsCacheSeconds=0,drainSeconds=2", 3)?;
        one.run_client(NAME, &format!("call SET owner {}", one.namespace))?;
    }
    release.under_writer("Rollouts of two releases that reuse each other's addresses", || {
        (0..2).try_for_each(|_| {
            both[1].kubectl(&format!("rollout restart statefulset {NAME}"))?;
            roll(release, 3).and_then(|()| both[1].wait_ready(3))?;
            for (one, pod) in both.into_iter().flat_map(|one| (0..3).map(move |pod| (one, pod))) {
                ensure!(
                    one.call_pod(pod, "GET owner")? == one.namespace,
                    "a pod has joined the other release"
                );
            }
            Ok(())
        })
    })
}
