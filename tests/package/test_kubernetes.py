"""Installs and upgrades the chart against a real API server. No controller or container runs."""

import json
import shutil
import ssl
import urllib.request
from pathlib import Path

import pytest

from tests.lib.pod import Pod
from tests.lib.stack import DEPS, free_port, wait_until
from tests.package.chart import CHART, EVERYTHING, MINIMAL, TOKEN
from tests.package.installation import PATIENCE, run, tool

pytestmark = pytest.mark.full
CUSTOM = {
    "ScaledObject": ("keda.sh", "v1alpha1"),
    "ServiceMonitor": ("monitoring.coreos.com", "v1"),
    "PrometheusRule": ("monitoring.coreos.com", "v1"),
}


class Cluster:
    def __init__(self, folder):
        self.folder, self.url = folder, f"https://127.0.0.1:{free_port()}"
        self.certificate = folder / "apiserver.crt"

    def api(self, path, body=None):
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, body and json.dumps(body).encode(), headers)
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

    def deploy(self, values):
        """Returns the Deployment's spec. The migration hook is left out, because its job would never end."""
        (self.folder / "kubeconfig").touch(0o600)
        server = (f"--kube-apiserver={self.url}", f"--kube-token={TOKEN}", f"--kube-ca-file={self.certificate}")
        flags = ("--install", "--no-hooks", "-n", "default", "-f", "-", f"--kubeconfig={self.folder}/kubeconfig")
        run(tool("helm"), "upgrade", "shop", CHART, *flags, *server, input=json.dumps(values))
        return json.loads(self.api("/apis/apps/v1/namespaces/default/deployments/shop-holdfast"))["spec"]


@pytest.fixture(scope="module")
def programs():
    prefix = Path(DEPS, "kubernetes").resolve()
    if not (prefix / "bin/kube-apiserver").exists():
        if not shutil.which("micromamba"):
            pytest.skip("needs micromamba")
        run("micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", "kubernetes-server", "etcd")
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
