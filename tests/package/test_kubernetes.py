"""Installs and upgrades the chart against a real API server and its controllers. No container runs."""

import json
import ssl
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.lib.pod import Pod
from tests.lib.stack import DEPS, free_port, wait_until
from tests.package.chart import CHART, EVERYTHING, MINIMAL, TOKEN, released_chart, with_worker
from tests.package.installation import PATIENCE, run, tool

pytestmark = pytest.mark.full
PODS = "/api/v1/namespaces/default/pods"
FLEETS = [f"/apis/apps/v1/namespaces/default/deployments/shop-holdfast{name}" for name in ("", "-worker-billing")]
FIXED, SCALED = MINIMAL | {"replicas": 6} | with_worker(replicas=6), EVERYTHING | with_worker(maxReplicas=10)
CUSTOM = {
    "ScaledObject": ("keda.sh", "v1alpha1"),
    "ServiceMonitor": ("monitoring.coreos.com", "v1"),
    "PrometheusRule": ("monitoring.coreos.com", "v1"),
}


class Cluster:
    def __init__(self, folder):
        self.folder, self.url = folder, f"https://127.0.0.1:{free_port()}"
        self.certificate = folder / "apiserver.crt"

    def api(self, path, body=None, method=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        request = urllib.request.Request(self.url + path, body and json.dumps(body).encode(), headers, method=method)
        context = ssl.create_default_context(cafile=self.certificate)
        with urllib.request.urlopen(request, context=context, timeout=PATIENCE) as response:
            return response.read()

    def has(self, path):
        try:
            return self.api(path)
        except OSError:
            return False

    def define(self, kind, group, version):
        plural, schema = f"{kind.lower()}s", {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        versions = [{"name": version, "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}]
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        self.api("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        wait_until(lambda: self.has(f"/apis/{group}/{version}/{plural}"), PATIENCE, kind)

    def kubeconfig(self):
        path = self.folder / "kubeconfig"
        server = {"server": self.url, "certificate-authority": str(self.certificate)}
        parts = {"cluster": server, "user": {"token": TOKEN}, "context": {"cluster": "test", "user": "test"}}
        config = {f"{kind}s": [{"name": "test", kind: part}] for kind, part in parts.items()}
        path.touch(0o600)
        path.write_text(json.dumps(config | {"apiVersion": "v1", "kind": "Config", "current-context": "test"}))
        return f"--kubeconfig={path}"

    def pods(self, component):
        query = f"labelSelector=app.kubernetes.io/component={component}&fieldSelector=status.phase=Pending"
        return json.loads(self.api(f"{PODS}?{query}"))["items"]

    def end_hook(self, component, phase, before):
        """Reports the end of a hook's pod, as a kubelet would. No pod of the component `before` may exist yet."""
        [pod] = wait_until(lambda: self.pods(component), PATIENCE, f"the {component} pod", every=0.3)
        assert not self.pods(before)
        for volume in pod["spec"]["volumes"]:
            if "configMap" in volume:
                assert self.has(f"/api/v1/namespaces/default/configmaps/{volume['configMap']['name']}")
        self.api(f"{PODS}/{pod['metadata']['name']}/status", {"status": {"phase": phase}}, "PATCH")

    def helm(self, verb, *words, **options):
        return run(tool("helm"), verb, "shop", *words, "--no-hooks", "-n", "default", self.kubeconfig(), **options)

    def upgrade(self, tag, values, *flags, chart=CHART):
        self.helm("upgrade", chart, "--install", f"--set=image.tag={tag}", "-f", "-", *flags, input=json.dumps(values))
        return self.state()

    def state(self):
        """The tag of the pods' image, and the counts of pods and workers."""
        pods, workers = (json.loads(self.api(path))["spec"] for path in FLEETS)
        return pods["template"]["spec"]["containers"][0]["image"].split(":")[1], pods["replicas"], workers["replicas"]

    def scale(self, count):
        for path in FLEETS:
            self.api(f"{path}/scale?fieldManager=autoscaler", {"spec": {"replicas": count}}, "PATCH")

    def deploy(self, values, *hooks, code=0):
        """Returns the Deployment's spec. Each hook is the arguments of end_hook(); without any, hooks are off."""
        flags = ("--install", f"--no-hooks={not hooks}", "-n", "default", "-f", "-", self.kubeconfig())
        with ThreadPoolExecutor() as pool:
            helm = pool.submit(run, tool("helm"), "upgrade", "shop", CHART, *flags, input=json.dumps(values), code=code)
            for hook in hooks:
                self.end_hook(*hook)
            helm.result()
        return json.loads(self.api("/apis/apps/v1/namespaces/default/deployments/shop-holdfast"))["spec"]


@pytest.fixture(scope="module")
def programs():
    prefix = Path(DEPS, "kubernetes").resolve()
    if not (prefix / "bin/kube-apiserver").exists():
        pytest.skip("needs scripts/deps --full")
    return prefix / "bin"


@pytest.fixture
def cluster(programs, tmp_path):
    made, key, tokens = Cluster(tmp_path), tmp_path / "accounts.key", tmp_path / "tokens.csv"
    run("openssl", "genrsa", "-out", key, "2048")
    tokens.write_text(f"{TOKEN},admin,admin,system:masters\n")
    clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    options = {
        "etcd": f"""--data-dir={tmp_path}/etcd --listen-client-urls={clients} --advertise-client-urls={clients}
            --listen-peer-urls={peers} --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}""",
        "kube-apiserver": f"""--etcd-servers={clients} --cert-dir={tmp_path} --token-auth-file={tokens}
            --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={made.url.rpartition(":")[2]}
            --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 --service-account-issuer={made.url}
            --service-account-key-file={key} --service-account-signing-key-file={key}""",
    }
    servers = [
        Pod(name, tmp_path / f"{name}.log").launch([programs / name, *flags.split()]) for name, flags in options.items()
    ]
    try:
        wait_until(lambda: made.has("/readyz"), PATIENCE, "the API server", every=0.5)
        for kind, (group, version) in CUSTOM.items():
            made.define(kind, group, version)
        controllers = "--controllers=job,deployment,replicaset,serviceaccount,garbagecollector"
        command = [programs / "kube-controller-manager", made.kubeconfig(), controllers]
        manager = Pod("controllers", tmp_path / "controllers.log")
        servers.append(manager.launch([*command, "--secure-port=0", "--leader-elect=false"]))
        wait_until(lambda: made.has("/api/v1/namespaces/default/serviceaccounts/default"), PATIENCE, "the controllers")
        yield made
    finally:
        for server in servers:
            server.kill()


def test_enabling_keda_keeps_the_pod_count(cluster):
    assert cluster.deploy(MINIMAL | {"replicas": 4, "podAnnotations": {"port": 9464}})["replicas"] == 4
    upgraded = cluster.deploy(EVERYTHING | {"image": {"repository": "shop", "tag": 2}})
    assert upgraded["replicas"] == 4
    assert upgraded["template"]["spec"]["containers"][0]["image"] == "shop:2"
    assert cluster.has("/apis/keda.sh/v1alpha1/namespaces/default/scaledobjects/shop-holdfast")


@pytest.mark.parametrize("apply", ["--server-side=true", "--server-side=false"])
def test_upgrades_and_rollbacks_keep_the_autoscalers_count(cluster, apply, tmp_path):
    def roll_back(values):
        cluster.scale(3)
        assert cluster.upgrade("good", values) == ("good", 3, 3)
        assert cluster.upgrade("bad", {}, "--reuse-values") == ("bad", 3, 3)
        cluster.scale(8)
        cluster.helm("rollback")
        state = cluster.state()
        cluster.helm("uninstall")
        return state

    for values in SCALED, MINIMAL | {"replicas": None} | with_worker(replicas=None):
        cluster.upgrade("first", values, apply)
        assert roll_back(values) == ("good", 8, 8)

    # Client-side apply cannot give up a count that it has set.
    old, once_set = released_chart("0.9.0", tmp_path), 8 if apply.endswith("true") else 3
    for chart in old, CHART:
        cluster.upgrade("first", FIXED, apply, chart=chart)
        assert cluster.upgrade("second", SCALED) == ("second", 6, 6)
        assert cluster.upgrade("third", SCALED) == ("third", 6, 6)
        cluster.scale(7)
        cluster.helm("rollback", *(["--force-conflicts"] if apply.endswith("true") else []))
        assert cluster.state() == ("second", 6, 6)
        assert roll_back(SCALED) == ("good", once_set, once_set)

    cluster.helm("install", released_chart("0.2.0", tmp_path / "0.2.0"), apply, "-f", "-", input=json.dumps(MINIMAL))
    assert cluster.upgrade("new", with_worker(), "--reuse-values") == ("new", 2, 1)


def test_hooks_precede_the_pods_and_a_failed_one_stops_the_upgrade(cluster):
    def deploy(image, *hooks, code=0):
        values = MINIMAL | {"application": {"image": image}, "replay": {"enabled": True}, "priorityClassName": "high"}
        return cluster.deploy(values, *hooks, code=code)["template"]["spec"]["containers"][0]["image"]

    cluster.api("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": "high"}, "value": 1000})
    assert deploy("shop:1", ("migration", "Succeeded", "pod")) == "shop:1"
    pod = wait_until(lambda: cluster.pods("pod"), PATIENCE, "the pods", every=0.3)[0]["spec"]
    assert (pod["priority"], pod["initContainers"][0]["restartPolicy"]) == (1000, "Always")
    migrated = ("migration", "Succeeded", "replay")
    assert deploy("shop:2", migrated, ("replay", "Failed", "migration"), code=1) == "shop:1"
    assert deploy("shop:3", migrated, ("replay", "Succeeded", "migration")) == "shop:3"
