"""The Helm chart, and values for it."""

from tests.package.installation import DEPLOY

CHART = DEPLOY / "helm/holdfast"
MINIMAL = {"image": {"repository": "shop"}, "bootstrapServers": "kafka:9092"}
EVERYTHING = MINIMAL | {
    "config": "[log]\nlevel = info\n",
    "console": {"enabled": True},
    "monitoring": {"enabled": True},
    "keda": {"enabled": True, "prometheusAddress": "http://prometheus:9090", "lagPerPod": 2000000},
}
TOKEN = "0123456789abcdef0123456789abcdef"
