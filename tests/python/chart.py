"""Installs the Helm chart into a stand-in for Kubernetes' API on this machine, and checks what came against the API's schemas."""

import http.server
import itertools
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import threading

import kubernetes_validate
import yaml

HELM, CHART = sys.argv[1:3]
CASES = {
    "default": {},
    "standalone": {"mode": "standalone", "auth": {"enabled": False}, "persistence": {"enabled": False}},
    "cluster": {"mode": "cluster", "replicas": 6, "service": {"read": True}, "users": ["app on >pw ~* +@all"]},
    "everything": {
        "auth": {"existingSecret": "mine", "existingSecretKey": "redis-password"},
        "tls": {"enabled": True, "secret": "certificates", "authClients": "optional"},
        "external": {"enabled": True, "domain": "redis.example.com", "annotations": {"a": "b"}},
        "networkPolicy": {"enabled": True, "allowFrom": [{"podSelector": {"matchLabels": {"app": "x"}}}]},
        "metrics": {"serviceMonitor": True, "prometheusRule": True, "dashboard": True, "labels": {"release": "p"}},
        "config": "timeout 60\ntcp-keepalive 30",
        "snapshots": {"everySeconds": 3600},
        "backup": {"enabled": True, "s3": {"url": "s3://backups/db", "secret": "s3", "region": "north"}},
        "zone": "a",
        "nodeSelector": {"disk": "fast"},
        "tolerations": [{"key": "redis", "operator": "Exists"}],
        "podLabels": {"team": "x"},
        "podAnnotations": {"note": "1"},
        "priorityClassName": "high",
        "persistence": {"storageClass": "fast"},
    },
}
# Files with more of them.
CASES.update({path: yaml.safe_load(pathlib.Path(path).read_text()) for path in sys.argv[3:]})
MODES = ["standalone", "ha", "cluster"]
REFUSED = [
    {"mode": "ring"},
    {"replicas": 0},
    {"maxmemory": "lots"},
    {"replica": 3},
    {"tls": {"enabled": True}},
    {"backup": {"enabled": True}},
    {"backup": {"enabled": True, "s3": {"url": "s3://backups"}}},
    {"mode": "cluster", "statefulSet": {"podManagementPolicy": "OrderedReady"}},
    {"service": {"nodePorts": {"http": 0}}},
]
KINDS = {
    "v1": ["Service", "Secret", "ConfigMap", "ServiceAccount", "PersistentVolumeClaim"],
    "rbac.authorization.k8s.io/v1": ["Role", "RoleBinding"],
    "batch/v1": ["CronJob"],
    "apps/v1": ["StatefulSet"],
    "policy/v1": ["PodDisruptionBudget"],
    "networking.k8s.io/v1": ["NetworkPolicy"],
    "monitoring.coreos.com/v1": ["ServiceMonitor", "PrometheusRule"],
}


def plural(kind):
    return kind.lower()[:-1] + "ies" if kind.endswith("y") else kind.lower() + "s"


class Api(http.server.BaseHTTPRequestHandler):
    """As much of the API as an installation needs: what there is, and a place to put it."""

    objects = {}

    def log_message(self, *_):
        pass

    def answer(self, value, status=200):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        path = self.path.split("?")[0].rstrip("/")
        group = re.sub("^/apis?/", "", path)
        if path == "/version":
            self.answer({"major": "1", "minor": "33", "gitVersion": "v1.33.0"})
        elif path == "/api":
            self.answer({"kind": "APIVersions", "versions": ["v1"]})
        elif path == "/apis":
            groups = []
            for name in KINDS:
                if "/" in name:
                    version = {"groupVersion": name, "version": name.split("/")[1]}
                    groups.append({"name": name.split("/")[0], "versions": [version], "preferredVersion": version})
            self.answer({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})
        elif group in KINDS:
            verbs = ["create", "get", "list", "patch", "update", "delete"]
            kinds = [{"name": plural(kind), "kind": kind, "namespaced": True, "verbs": verbs} for kind in KINDS[group]]
            self.answer({"kind": "APIResourceList", "groupVersion": group, "resources": kinds})
        elif path in self.objects:
            self.answer(self.objects[path])
        elif path.endswith("/secrets"):
            self.answer({"kind": "SecretList", "apiVersion": "v1", "metadata": {}, "items": []})
        else:
            self.answer({"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404}, 404)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if "json" not in self.headers["Content-Type"]:
            # Helm's own notes, in another encoding.
            self.answer({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "notes"}}, 201)
            return
        value = json.loads(body)
        self.objects[f"{self.path.split('?')[0]}/{value['metadata']['name']}"] = value
        self.answer(value, 201)

    do_PUT = do_POST

    def do_PATCH(self):
        patch = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        value = self.objects[self.path.split("?")[0]]
        value.get("data", {}).update(patch.get("data", {}))
        self.answer(value)


def install(name, values, config, again=False):
    """The objects that the chart consists of with these values."""
    if not again:
        Api.objects.clear()
    command = [HELM, "install", name, CHART, "--namespace", "data", "--kubeconfig", config, "--values", "-"]
    # The stand-in has no OpenAPI document: `check` validates the objects.
    command += ["--disable-openapi-validation"]
    command += ["--take-ownership"] if again else []
    environment = {"HOME": str(pathlib.Path(config).parent)}
    subprocess.run(command, input=json.dumps(values), text=True, stdout=subprocess.DEVNULL, env=environment, check=True)
    return list(Api.objects.values())


def password(objects):
    return next(value["data"]["password"] for value in objects if value["kind"] == "Secret" and "data" in value)


def check(name, objects):
    for value in objects:
        if "coreos" not in value["apiVersion"]:
            kubernetes_validate.validate(value, "1.33", strict=True)
    sets = [value for value in objects if value["kind"] == "StatefulSet"]
    assert len(sets) == 1, name
    pod = sets[0]["spec"]["template"]["spec"]
    assert len(pod["containers"]) == 1 and "initContainers" not in pod, "one container is enough"
    security = pod["containers"][0]["securityContext"]
    assert security["readOnlyRootFilesystem"] and not security.get("privileged")
    names = {(value["kind"], value["metadata"]["name"]) for value in objects}
    for volume in pod["volumes"]:
        secret = volume.get("secret", {}).get("secretName")
        assert secret in (None, "mine", "certificates") or ("Secret", secret) in names, secret
    settings = next(value for value in objects if value["kind"] == "ConfigMap" and "redis.conf" in value["data"])
    # The server is asked about these, too.
    print(" ".join(pod["containers"][0]["args"]), settings["data"]["redis.conf"].replace("\n", "\\n"), sep="\t")


def try_change(values, config):
    """Renders the chart with other values against the installed objects."""
    command = [HELM, "install", "demo", CHART, "--namespace=data", "--kubeconfig", config, "--dry-run=server", "--take-ownership"]
    command += ["--disable-openapi-validation", f"--set={values}"]
    return subprocess.run(command, capture_output=True, text=True, env={"HOME": str(pathlib.Path(config).parent)})


def check_modes(config):
    """Only a standalone server with a volume can change its mode, and only to ha."""
    for was, mode, persistence in [*itertools.product(MODES, MODES, [True]), ("standalone", "ha", False)]:
        install("demo", {"mode": was, "persistence": {"enabled": persistence}}, config)
        done = try_change(f"mode={mode},persistence.enabled={persistence}", config)
        is_safe = was == mode or (was, mode, persistence) == ("standalone", "ha", True)
        assert done.returncode == 0 if is_safe else "would lose data" in done.stderr, (was, mode, persistence, done.stderr)
        assert not is_safe or ("clients for Redis Cluster" in done.stdout) == (mode == "cluster"), done.stdout


def main():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Api)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with tempfile.TemporaryDirectory() as folder:
        config = pathlib.Path(folder) / "kubeconfig"
        cluster = {"name": "c", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}
        context = {"name": "c", "context": {"cluster": "c", "user": "c"}}
        users = [{"name": "c", "user": {}}]
        text = {"clusters": [cluster], "contexts": [context], "users": users, "current-context": "c"}
        config.write_text(yaml.safe_dump({"apiVersion": "v1", "kind": "Config", **text}))
        for name, values in CASES.items():
            check(name, install("demo", values, str(config)))
        made = [password(install("demo", {}, str(config), again)) for again in [False, True, False]]
        assert made[0] == made[1] != made[2], "what was made once stays"
        check_modes(str(config))
        for values in REFUSED:
            try:
                install("demo", values, str(config))
            except subprocess.CalledProcessError:
                continue
            raise AssertionError(f"{values} is accepted")


main()
