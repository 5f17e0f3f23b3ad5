"""Pods that run the application under a kubelet. Each pod that stops has a payment in flight."""

import re

import pytest

from tests.cluster.chart_release import release_for
from tests.cluster.guest import wait
from tests.cluster.shop import Shop, is_healthy

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def chart(node):
    with release_for(Shop(node.folder, "python -m holdfast app")) as made:
        secrets, install, made.check = made.manual("shop:v1", {"replicas": None})
        made.shell(secrets)
        made.notes = made.shell(install)
        yield made


def replace(chart, provider, command):
    """Runs a command that replaces the only pod. Returns the new one."""
    old = chart.settled(1)
    with provider.holding(old):
        chart.shell(command)
        wait(lambda: chart.stopping(old), "the old pod stops")
    (new,) = chart.settled(1, without=old)
    return new


def test_the_manual_installs_the_chart_under_the_restricted_standard(chart):
    chart.settled(1)
    with chart.shop.selling() as provider:
        provider.await_payment(release="v1")
    (printed,) = re.findall(r"kubectl .* doctor", chart.notes)
    for command in chart.check, printed:
        assert is_healthy(chart.shell(command, code=1))


def test_scaling_to_three_pods_and_back(chart):
    chart.settled(1)
    with chart.shop.selling() as provider:
        chart.kubectl("scale", "deploy/holdfast", "--replicas=3")
        pods = chart.settled(3)
        with provider.holding(pods):
            chart.kubectl("scale", "deploy/holdfast", "--replicas=1")
            wait(lambda: len(chart.stopping(pods)) == 2, "two pods stop")
        (last,) = chart.settled(1)
        provider.await_payment(host=last)


def test_a_rolling_restart(chart):
    with chart.shop.selling() as provider:
        provider.await_payment(host=replace(chart, provider, "kubectl rollout restart deploy/holdfast"))


def test_an_upgrade_and_its_rollback(chart):
    upgrade = "helm upgrade holdfast deploy/helm/holdfast --reuse-values --set image.tag=v2 --timeout 15m"
    with chart.shop.selling() as provider:
        provider.await_payment(host=replace(chart, provider, upgrade), release="v2")
        provider.await_payment(host=replace(chart, provider, "helm rollback holdfast"), release="v1")


def test_a_task_that_outgrows_the_container_fails_and_the_pod_lives(chart):
    shop, (pod,) = chart.shop, chart.settled(1)
    assert chart.kubectl("exec", pod, "--", "cat", "/sys/fs/cgroup/memory.oom.group") == "1\n"
    with shop.selling(crashes=True) as provider:
        provider.await_payment(host=pod)
        shop.submit("large", "export", {"megabytes": 600}, "--max-attempts=1")
        wait(lambda: "large" in shop.tasks("failed") or chart.pods()[pod]["restartCount"], "the task fails")
        assert chart.settled(1) == {pod}
        provider.await_payment(host=pod)
    assert "out of memory" in shop.cli("failures")
