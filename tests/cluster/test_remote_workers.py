"""A remote worker that finds the pods by the name of their Service, over TLS."""

import secrets

import pytest

from tests.cluster.chart_release import release_for
from tests.cluster.guest import wait
from tests.cluster.shop import Shop
from tests.package.installation import VERSION

pytestmark = pytest.mark.full
WORKER = {
    "image": "shop:v1",
    "imagePullPolicy": "Never",
    "command": ["tini-static", "--", "python", "-m", "holdfast", "app"],
}
CERTIFICATE = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt \\
    -subj /CN=holdfast-workers -addext subjectAltName=DNS:holdfast-workers
    kubectl create secret generic holdfast-workers --from-file=tls.key --from-file=tls.crt --from-file=ca.crt=tls.crt"""


def test_payments_continue_while_the_pod_and_then_the_worker_is_replaced(node):
    workers = {"enabled": True, "tlsSecretName": "holdfast-workers", "services": {"billing": {"container": WORKER}}}
    with release_for(Shop(node.folder)) as chart:
        create_secrets, install, _ = chart.manual(f"holdfast:{VERSION}", {"workers": workers})
        token = secrets.token_hex()
        chart.shell(f"""{create_secrets}
            {CERTIFICATE}
            kubectl patch secret holdfast -p 'stringData: {{worker.tokens: "{token}", worker.token: "{token}"}}'
            {install}""")
        pod, worker = chart.settled(1), chart.settled(1, "worker-billing")
        with chart.shop.selling() as provider:
            with provider.holding(worker):
                chart.kubectl("rollout", "restart", "deploy/holdfast")
                # The pod does not wait for a remote worker's call, so it can be gone between two polls.
                wait(lambda: pod.isdisjoint(chart.pods()) or chart.stopping(pod), "the old pod stops")
            chart.settled(1, without=pod)
            with provider.holding(worker):
                chart.kubectl("rollout", "restart", "deploy/holdfast-worker-billing")
                (new,) = wait(lambda: chart.pods("worker-billing").keys() - worker, "a new worker")
                provider.await_payment(host=new)
            assert chart.settled(1, "worker-billing") == {new}
            provider.await_payment(host=new)
