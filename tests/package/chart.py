"""The Helm chart, and values for it."""

from tests.package.installation import DEPLOY
from tests.upgrade import release

CHART = DEPLOY / "helm/holdfast"
MINIMAL = {"image": {"repository": "shop"}, "bootstrapServers": "kafka:9092"}
EVERYTHING = MINIMAL | {
    "config": "[log]\nlevel = info\n",
    "console": {"enabled": True},
    "monitoring": {"enabled": True},
    "keda": {"enabled": True, "prometheusAddress": "http://prometheus:9090", "lagPerPod": 2000000},
}
TOKEN = "0123456789abcdef0123456789abcdef"


def with_worker(common=None, **own):
    services = {"billing": {"container": {"image": "billing:v1"}} | own}
    return {"workers": {"enabled": True, "tlsSecretName": "tls", "services": services} | (common or {})}


def released_chart(version, folder):
    folder.mkdir(exist_ok=True)
    release.extract(version, folder, "deploy/helm", "docs/alerts.yml")
    return folder / "deploy/helm/holdfast"
