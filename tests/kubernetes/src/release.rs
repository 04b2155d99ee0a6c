//! One release of the chart in a namespace of its own, with a client's pod beside it.

use crate::client::{PASSWORD, WriterReport};
use crate::cluster::{KubeCluster, output};
use anyhow::{Context, Result, bail, ensure};
use redoubt_tests::manual::root;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::wait::field_in;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The name of the release's StatefulSet and Service.
pub(crate) const NAME: &str = "db";
pub(crate) const PODS: &str = "--selector=app.kubernetes.io/name=redoubt,app.kubernetes.io/instance=db";
const PATIENCE: Duration = Duration::from_secs(360);

pub(crate) struct HelmRelease<'c> {
    pub(crate) cluster: &'c KubeCluster,
    pub(crate) namespace: String,
    pub(crate) has_tls: Cell<bool>,
    pub(crate) certificates: std::cell::OnceCell<redoubt_tests::certificates::TestCertificates>,
    /// The processes that copy the logs of containers, which are gone with their pods.
    followers: RefCell<BTreeMap<String, ChildGuard>>,
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Waits until `find` returns a value. Its last error says what is missing.
pub(crate) fn eventually<T>(mut find: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match find() {
            Err(_) if began.elapsed() < PATIENCE => std::thread::sleep(Duration::from_millis(1500)),
            outcome => return outcome,
        }
    }
}

impl<'c> HelmRelease<'c> {
    /// Creates the namespace and the client's pod.
    pub(crate) fn prepare(cluster: &'c KubeCluster, scenario: &str) -> Result<HelmRelease<'c>> {
        let namespace = format!("redoubt-{}-{scenario}", std::process::id());
        output(cluster.command("kubectl").args(["create", "namespace", &namespace]))?;
        let release = HelmRelease {
            cluster,
            namespace,
            has_tls: Cell::new(false),
            certificates: Default::default(),
            followers: RefCell::default(),
        };
        release.start_pod("client", json!({"image": "client:test", "args": ["client", "idle"]}))?;
        Ok(release)
    }

    /// Starts a pod with one container and a folder `/data`, and waits until it runs.
    pub(crate) fn start_pod(&self, name: &str, mut container: Value) -> Result<()> {
        container["name"] = name.into();
        container["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
        let volumes = json!([{"name": "data", "emptyDir": {}}]);
        let spec = json!({"containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": 1});
        let metadata = json!({"name": name, "labels": {"app": name}});
        // The namespace has no service account at first.
        eventually(|| {
            self.apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
        })?;
        self.kubectl(&format!("wait --for=condition=Ready --timeout=240s pod/{name}")).map(drop)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = self.cluster.command(program);
        command.args(["--namespace", &self.namespace]);
        command
    }

    /// Runs kubectl with the words of a line.
    pub(crate) fn kubectl(&self, line: &str) -> Result<String> {
        output(self.command("kubectl").args(line.split(' ')))
    }

    pub(crate) fn get(&self, what: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.kubectl(&format!("get --output=json {what}"))?)?)
    }

    pub(crate) fn apply(&self, object: &Value) -> Result<()> {
        let path = self.cluster.logs.join(format!("{}.json", self.namespace));
        std::fs::write(&path, object.to_string())?;
        output(self.command("kubectl").args(["apply", "--filename"]).arg(path)).map(drop)
    }

    /// Runs Helm with the words of a line.
    pub(crate) fn helm(&self, line: &str) -> Result<String> {
        output(self.command("helm").args(line.split(' ')))
    }

    /// Installs the chart of a source tree. `more` has further words for Helm.
    pub(crate) fn install_from(&self, tree: &Path, more: &str) -> Result<()> {
        self.helm_with_chart("install", tree, more)
    }

    /// Installs or upgrades with these values and no others.
    pub(crate) fn helm_with_chart(&self, verb: &str, tree: &Path, more: &str) -> Result<()> {
        let values = format!(
            "--set=fullnameOverride={NAME},image.tag=test,auth.password={PASSWORD},resources.requests.cpu=20m,resources.requests.memory=64Mi"
        );
        let mut helm = self.command("helm");
        helm.args([verb, NAME]).arg(tree.join("deploy/helm/redoubt")).arg(values);
        output(helm.args(more.split_whitespace())).map(drop)
    }

    /// Installs the chart, and waits for so many pods.
    pub(crate) fn install(&self, more: &str, pods: usize) -> Result<()> {
        self.install_from(&root(), more)?;
        self.wait_ready(pods)
    }

    /// Changes values, and keeps the others.
    pub(crate) fn upgrade(&self, values: &str) -> Result<()> {
        let mut helm = self.command("helm");
        helm.args(["upgrade", NAME]).arg(root().join("deploy/helm/redoubt"));
        output(helm.args(["--reuse-values", "--set", values])).map(drop)
    }

    /// Returns the pods of the StatefulSet, and follows the logs of new containers.
    pub(crate) fn pods(&self) -> Result<Vec<Value>> {
        let mut pods: Vec<Value> = items(&self.get(&format!("pods {PODS}"))?["items"]).cloned().collect();
        for pod in &pods {
            let status = &pod["status"]["containerStatuses"][0];
            let (Some(name), Some(id)) = (pod["metadata"]["name"].as_str(), status["containerID"].as_str())
            else {
                continue;
            };
            if !self.followers.borrow().contains_key(id) {
                let path = self.cluster.logs.join(format!("{}-{name}.log", self.namespace));
                let log = File::options().create(true).append(true).open(path)?;
                let child = self
                    .command("kubectl")
                    .args(["logs", "--follow", name])
                    .stdout(log)
                    .stderr(Stdio::null())
                    .spawn()?;
                self.followers.borrow_mut().insert(id.to_owned(), ChildGuard(child));
            }
        }
        pods.retain(|pod| pod["metadata"]["labels"]["redoubt/role"] != "witness");
        Ok(pods)
    }

    /// Waits until there are exactly so many pods, all ready and of the newest revision.
    pub(crate) fn wait_ready(&self, count: usize) -> Result<()> {
        eventually(|| {
            let pods = self.pods()?;
            let is_ready = |pod: &&Value| {
                pod["status"]["containerStatuses"][0]["ready"] == true
                    && pod["metadata"]["deletionTimestamp"].is_null()
            };
            let ready = pods.iter().filter(is_ready).count();
            ensure!(
                pods.len() == count && ready == count,
                "{ready} of {} pods are ready, not {count}",
                pods.len()
            );
            let set = self.get(&format!("statefulset {NAME}"))?;
            let is_new = |pod: &Value| {
                pod["metadata"]["labels"]["controller-revision-hash"] == set["status"]["updateRevision"]
            };
            let is_seen = set["status"]["observedGeneration"] == set["metadata"]["generation"];
            ensure!(is_seen && pods.iter().all(is_new), "the rollout has not ended");
            Ok(())
        })
    }

    fn client(&self, host: &str) -> Command {
        let mut command = self.command("kubectl");
        command.args(["exec", "--stdin", "client", "--", "redoubt-server", "client"]);
        command.args([if self.has_tls.get() { "tls" } else { "plain" }, host]);
        command
    }

    /// Runs the client once against a host.
    pub(crate) fn run_client(&self, host: &str, line: &str) -> Result<String> {
        output(self.client(host).args(line.split(' ')))
    }

    /// Sends a command to a pod. Connects to its address, which leaves the cache of DNS as it is.
    pub(crate) fn call_pod(&self, ordinal: usize, command: &str) -> Result<String> {
        let ip = self.ip_of(ordinal)?;
        ensure!(!ip.is_empty(), "pod {ordinal} has no address yet");
        self.run_client(&ip, &format!("call {command}"))
    }

    pub(crate) fn ip_of(&self, ordinal: usize) -> Result<String> {
        self.kubectl(&format!("get pod {NAME}-{ordinal} --output=jsonpath={{.status.podIP}}"))
    }

    /// Returns a section of INFO of a pod.
    pub(crate) fn info(&self, ordinal: usize, section: &str) -> Result<String> {
        self.call_pod(ordinal, &format!("INFO {section}"))
    }

    /// Returns the ordinal of the primary among three pods.
    pub(crate) fn primary(&self) -> Result<usize> {
        let serves = |ordinal: &usize| {
            self.info(*ordinal, "ha").is_ok_and(|info| field_in(&info, "ha_serving") == Some("1"))
        };
        eventually(|| (0..3).find(serves).context("no pod is the primary"))
    }

    /// Waits until the deployment has so many members and voters, all of them up.
    pub(crate) fn wait_members(&self, members: usize, voters: usize) -> Result<()> {
        eventually(|| {
            let info = self.info(0, "ha")?;
            let counts = (
                info.matches(",down=0").count(),
                info.matches(",down=1").count(),
                info.matches(",voter=1").count(),
            );
            ensure!(counts == (members, 0, voters), "not {members} members and {voters} voters:\n{info}");
            Ok(())
        })
    }

    /// Runs an operation under the writers, and prints its row of the table.
    pub(crate) fn under_writer(&self, title: &str, operate: impl FnOnce() -> Result<()>) -> Result<()> {
        self.under_clients(title, &[], operate)
    }

    /// As `under_writer`, with these classes of redis-py too. They repeat failed calls, so the operation must be a planned one.
    pub(crate) fn under_clients(
        &self,
        title: &str,
        classes: &[&str],
        operate: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let mut commands = vec![(title.to_owned(), self.client(NAME))];
        commands[0].1.arg("write");
        for class in classes {
            let Ok(mut command) = self.cluster.on_node("resolve") else { break };
            self.run_client(NAME, "store 1")?;
            let python =
                redoubt_tests::scripts::python("kubernetes_writer.py").context("Python is missing")?;
            command.arg(python.get_program()).args(python.get_args()).args([
                class,
                &*format!("{NAME}.{}.svc", self.namespace),
                PASSWORD,
            ]);
            command
                .args(self.certificates.get().filter(|_| self.has_tls.get()).map(|all| all.path("ca.crt")));
            commands.push((format!("{title}: `{class}`"), command));
        }
        let mut writers = Vec::new();
        for (title, mut command) in commands {
            let mut writer = ChildGuard(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
            let mut lines = BufReader::new(writer.0.stdout.take().expect("it is piped")).lines();
            lines.next().context("the writer does not start")??;
            writers.push((title, writer, lines));
        }
        operate().with_context(|| title.to_owned())?;
        writers.into_iter().try_for_each(|(title, mut writer, mut lines)| {
            drop(writer.0.stdin.take());
            self.judge(
                &title,
                serde_json::from_str(&lines.next().context("the writer cannot read its lists")??)?,
            )
        })
    }

    /// Prints a row of the table, and fails if a write was lost or doubled.
    fn judge(&self, title: &str, report: WriterReport) -> Result<()> {
        let WriterReport { acknowledged, lost, doubled, errors, pause: (pause, ended) } = &report;
        let started = |pod: &Value| {
            let at = pod["status"]["containerStatuses"][0]["state"]["running"]["startedAt"].as_str()?;
            Some(at.parse::<jiff::Timestamp>().ok()?.as_millisecond())
        };
        let seconds = |ms: i64| format!("{:.2} s", ms as f64 / 1000.0);
        // Kubernetes rounds the start down to a second.
        let after = self
            .pods()?
            .iter()
            .filter_map(started)
            .max()
            .filter(|start| *pause > 1000 && (ended - pause - 1000..*ended).contains(start));
        let (after, count) =
            (after.map(|start| seconds(ended - start)).unwrap_or_default(), errors.values().sum::<usize>());
        println!(
            "| {title} | {acknowledged} | {lost} | {doubled} | {count} | {} | {after} |",
            seconds(*pause)
        );
        let mut log =
            File::options().create(true).append(true).open(self.cluster.logs.join("writers.log"))?;
        writeln!(log, "{title}: {report:?}")?;
        if *acknowledged == 0 || *lost > 0 || *doubled > 0 {
            bail!("{title}: {report:?}");
        }
        Ok(())
    }

    /// Runs an operation, and fails if a port of a Service has no ready endpoint at any moment of it.
    pub(crate) fn keeping_endpoints(&self, operate: impl FnOnce() -> Result<()>) -> Result<()> {
        // Endpoints have all pods of a Service in one object. EndpointSlices split them by their ports' numbers.
        let format = r#"--output=jsonpath={.metadata.name} {.subsets[?(@.addresses)].ports[*].name}{"\n"}"#;
        let mut command = self.command("kubectl");
        command.args(["get", "endpoints", "--watch", format]).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut watch = ChildGuard(command.spawn()?);
        let mut lines = BufReader::new(watch.0.stdout.take().expect("it is piped")).lines();
        let first = lines.next().context("the watch of endpoints does not start")?;
        operate()?;
        ensure!(watch.0.try_wait()?.is_none(), "the watch of endpoints has ended early");
        drop(watch);
        let mut served = BTreeMap::<String, BTreeSet<String>>::new();
        for line in std::iter::once(first).chain(lines) {
            let line = line?;
            let (service, ports) = line.split_once(' ').context("a line without a Service")?;
            let ports: BTreeSet<String> = ports.split_whitespace().map(str::to_owned).collect();
            let before = served.insert(service.to_owned(), ports.clone()).unwrap_or_default();
            ensure!(ports.is_superset(&before), "{service} had endpoints for {before:?}, then for {ports:?}");
        }
        ensure!(served.get(NAME).is_some_and(|ports| ports.contains("redis")), "no endpoints: {served:?}");
        Ok(())
    }

    /// Returns the state of the namespace, for a failure.
    pub(crate) fn describe(&self) -> String {
        let listed = self.kubectl("get pods,jobs,persistentvolumeclaims --output=wide");
        format!("\n{}\n", listed.unwrap_or_else(|error| error.to_string()))
    }
}

impl Drop for HelmRelease<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.kubectl(&format!("delete namespace {} --wait=false", self.namespace)) {
            eprintln!("{error:#}");
        }
    }
}
