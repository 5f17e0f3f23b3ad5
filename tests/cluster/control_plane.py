"""Kubernetes' control plane and CoreDNS. They run beside the guest, without emulation."""

import contextlib
import json
import secrets
from base64 import b64encode
from pathlib import Path

from tests.cluster.guest import HOST, running, wait
from tests.lib.stack import DEPS
from tests.package.installation import run

PROGRAMS = Path(DEPS, "kubernetes/bin").resolve()
URL = f"https://{HOST}:6443"


def write_credentials(folder):
    """One administrator serves every component. The API server's certificate also identifies it to the kubelet."""
    request = (
        f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api -addext subjectAltName=IP:{HOST}"
    )
    run("openssl", *request.split(), "-keyout", "api.key", "-out", "files/api.crt", cwd=folder)
    run("openssl", "genrsa", "-out", folder / "accounts.key", "2048")
    token, authority = secrets.token_hex(), b64encode((folder / "files/api.crt").read_bytes()).decode()
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    parts = {
        "cluster": {"server": URL, "certificate-authority-data": authority},
        "user": {"token": token},
        "context": {"cluster": "test", "user": "test"},
    }
    config = {f"{kind}s": [{"name": "test", kind: part}] for kind, part in parts.items()}
    (path := folder / "files/kubeconfig").touch(0o600)
    path.write_text(json.dumps(config | {"apiVersion": "v1", "kind": "Config", "current-context": "test"}))


@contextlib.contextmanager
def control_plane(folder):
    client = "--kubeconfig=files/kubeconfig --secure-port=0 --leader-elect=false"
    names = "kubernetes cluster.local {\nkubeconfig files/kubeconfig test\nnoendpoints\n}"
    (folder / "Corefile").write_text(f". {{\nbind {HOST}\n{names}\n}}\n")
    with contextlib.ExitStack() as servers:

        def start(name, options):
            servers.enter_context(running(folder, name, PROGRAMS / name, *options.split()))

        start("etcd", "--data-dir=etcd --unsafe-no-fsync --heartbeat-interval=500 --election-timeout=5000")
        start(
            "kube-apiserver",
            f"""--etcd-servers=http://127.0.0.1:2379 --bind-address={HOST} --advertise-address={HOST} --token-auth-file=tokens.csv
            --tls-cert-file=files/api.crt --tls-private-key-file=api.key --service-cluster-ip-range=10.96.0.0/24
            --service-account-issuer={URL} --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
            --kubelet-client-certificate=files/api.crt --kubelet-client-key=api.key --kubelet-preferred-address-types=InternalIP""",
        )
        wait(lambda: kubectl(folder, "get", "--raw", "/readyz"), "the API server")
        start("kube-controller-manager", f"{client} --node-monitor-grace-period=10m --root-ca-file=files/api.crt")
        start("kube-scheduler", client)
        start("coredns", "-conf Corefile")
        yield


def environment(folder):
    """For kubectl and Helm."""
    return {"KUBECONFIG": f"{folder}/files/kubeconfig", "KUBECACHEDIR": f"{folder}/cache"}


def kubectl(folder, *words, **options):
    return run(PROGRAMS / "kubectl", *words, env=environment(folder), **options)
