//! The StatefulSet that runs this node, as the API of Kubernetes describes it (decision 0033).

use redoubt_config::join_host_port;
use redoubt_failover::{NodeWorkload, Orchestrator};
use redoubt_tools::https;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use ureq::Agent;
use ureq::http::{Method, Request, StatusCode};

/// Time for a whole request. A node that stops waits so long if the API is down.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The service account ends with the release. A denial that is shorter comes from an API server that is starting.
const DENIED_FOR_GOOD: Duration = Duration::from_secs(10);
/// The argument by which the chart makes a server a node.
const OF_NODES: &str = "--ha-announce-peers";

/// The API of Kubernetes, for one StatefulSet.
pub(crate) struct StatefulSet {
    name: String,
    namespace: String,
    /// `https://host:port`.
    server: String,
    /// The folder with `token`, `ca.crt` and `namespace` of the service account.
    account: PathBuf,
    /// The last description of the StatefulSet.
    last: Value,
    denied_since: Option<Instant>,
    /// True once this process has done its part about a single server in the first pod.
    has_met_standalone: bool,
}

impl StatefulSet {
    /// Returns the StatefulSet that `REDOUBT_STATEFULSET` names, if any.
    pub(crate) fn from_environment() -> Result<Option<StatefulSet>, String> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(name) = variable("REDOUBT_STATEFULSET") else { return Ok(None) };
        let needed = |name: &str| variable(name).ok_or_else(|| format!("REDOUBT_STATEFULSET needs {name}"));
        let port =
            needed("KUBERNETES_SERVICE_PORT")?.parse().map_err(|_| "KUBERNETES_SERVICE_PORT is no port")?;
        let server = format!("https://{}", join_host_port(&needed("KUBERNETES_SERVICE_HOST")?, port));
        let account = PathBuf::from(needed("REDOUBT_SERVICE_ACCOUNT")?);
        let mut set = StatefulSet {
            name,
            namespace: String::new(),
            server,
            account,
            last: Value::Null,
            denied_since: None,
            has_met_standalone: false,
        };
        set.namespace = set.read("namespace")?;
        Ok(Some(set))
    }

    fn read(&self, name: &str) -> Result<String, String> {
        let path = self.account.join(name);
        let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(text.trim().to_owned())
    }

    /// Sends a request. The files are read each time, because Kubernetes renews them.
    fn request(&self, method: Method, path: &str, body: &str) -> Result<(StatusCode, Value), String> {
        let config = Agent::config_builder().proxy(None).timeout_global(Some(TIMEOUT));
        let agent = https::agent(config, Some(self.account.join("ca.crt")));
        let request = Request::builder().method(method).uri(format!("{}{path}", self.server));
        let request = request.header("Authorization", format!("Bearer {}", self.read("token")?));
        let failed =
            |error: &dyn std::fmt::Display| format!("the API of Kubernetes at {}: {error}", self.server);
        let request =
            request.header("Content-Type", "application/json").body(body).map_err(|error| failed(&error))?;
        let mut response = agent.run(request).map_err(|error| failed(&error))?;
        let text = response.body_mut().read_to_string().map_err(|error| failed(&error))?;
        Ok((response.status(), serde_json::from_str(&text).unwrap_or_default()))
    }

    /// Deletes the first pod if it still runs a single server, so that it comes back as a node with its data. The rolling update
    /// would get to it only when the new pods are ready, and they wait for it.
    fn restart_standalone(&mut self) -> Result<(), String> {
        let name = format!("{}-{}", self.name, first_ordinal(&self.last));
        let path = format!("/api/v1/namespaces/{}/pods/{name}", self.namespace);
        let (status, pod) = self.request(Method::GET, &path, "")?;
        self.has_met_standalone = status.is_success();
        if !status.is_success() || is_node(&pod["spec"]) || !pod["metadata"]["deletionTimestamp"].is_null() {
            return Ok(());
        }
        let strategy = &self.last["spec"]["updateStrategy"];
        let is_automatic = strategy["type"] != "OnDelete"
            && strategy["rollingUpdate"]["partition"].as_u64().unwrap_or(0) == 0;
        if !keeps_disk(&pod["spec"]) {
            return Err(format!(
                "{name} is a single server without a volume, and a restart would lose its data. Back them up"
            ));
        }
        if !is_automatic {
            return Err(format!(
                "{name} is a single server. Delete that pod, so that it comes back as a node"
            ));
        }
        tracing::info!(
            "{name} is a single server: its pod is deleted, so that it comes back as a node with its data"
        );
        let options = json!({"preconditions": {"uid": pod["metadata"]["uid"]}});
        // If another pod was quicker, the precondition fails.
        let deleted = self.request(Method::DELETE, &path, &options.to_string());
        self.has_met_standalone = deleted.as_ref().is_ok_and(|(status, _)| !status.is_server_error());
        deleted.map(drop)
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_node(pod: &Value) -> bool {
    items(&pod["containers"]).flat_map(|container| items(&container["args"])).any(|word| word == OF_NODES)
}

fn keeps_disk(pod: &Value) -> bool {
    let is_lost = |volume: &Value| !volume["emptyDir"].is_null() || !volume["ephemeral"].is_null();
    !items(&pod["volumes"]).any(|volume| volume["name"] == "data" && is_lost(volume))
}

/// Returns the Unix time at which a JSON Web Token expires.
fn expiry(token: &str) -> Option<i64> {
    let claims =
        <base64ct::Base64UrlUnpadded as base64ct::Encoding>::decode_vec(token.split('.').nth(1)?).ok()?;
    serde_json::from_slice::<Value>(&claims).ok()?["exp"].as_i64()
}

fn first_ordinal(set: &Value) -> u64 {
    set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0)
}

impl Orchestrator for StatefulSet {
    fn workload(&mut self) -> Result<Option<NodeWorkload>, String> {
        let path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{}", self.namespace, self.name);
        let denied_since = self.denied_since.take();
        let (status, set) = self.request(Method::GET, &path, "")?;
        let refusal = format!("the API of Kubernetes answers {status} for the StatefulSet {}", self.name);
        // The kubelet renews no token of a terminating pod, and the denial of an expired one says nothing.
        let is_denied = status == StatusCode::UNAUTHORIZED
            && expiry(&self.read("token")?).is_some_and(|end| end > redoubt_clock::unix_ms() / 1000 + 60);
        self.denied_since = is_denied.then(|| denied_since.unwrap_or_else(Instant::now));
        // A proxy may answer 404 too.
        if status == StatusCode::NOT_FOUND && set["reason"] == "NotFound" && !self.last.is_null() {
            return Ok(None);
        }
        let replicas = set["spec"]["replicas"].as_u64().filter(|_| status.is_success()).ok_or(refusal)?;
        self.last = set;
        let (spec, first) = (&self.last["spec"], first_ordinal(&self.last));
        // Pods that are being scaled away count too: they may have the data.
        let existing = self.last["status"]["replicas"].as_u64().unwrap_or(0).max(1);
        // With this policy the next pod starts when the one before is ready.
        let founders =
            if spec["podManagementPolicy"] == "OrderedReady" { existing } else { existing.max(replicas) };
        let workload = NodeWorkload {
            name: self.name.clone(),
            ordinals: first..first.saturating_add(replicas),
            founders: usize::try_from(founders).unwrap_or(usize::MAX),
            keeps_disks: keeps_disk(&spec["template"]["spec"]),
        };
        Ok(self.last["metadata"]["deletionTimestamp"].is_null().then_some(workload))
    }

    fn is_revoked(&self) -> bool {
        self.denied_since.is_some_and(|since| since.elapsed() > DENIED_FOR_GOOD)
    }

    fn awaits_founders(&mut self) {
        if !self.has_met_standalone
            && is_node(&self.last["spec"]["template"]["spec"])
            && let Err(why) = self.restart_standalone()
        {
            tracing::warn!("No deployment begins yet: {why}");
        }
    }
}
