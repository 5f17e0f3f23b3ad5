"""TypeScript values arrive unchanged. apps/types.ts, which test_runner.py compiles, checks their types."""

import pytest

from tests.sdk.cluster import PATIENCE, Cluster, node_tests

pytestmark = pytest.mark.timeout(600)


def test_values_in_the_runner(node_project):
    node_tests(node_project, "runner:", file="values.test.mjs")


def test_values_on_a_pod(build, postgres, kafka, node_project, tmp_path):
    cluster = Cluster(build, postgres, kafka, tmp_path, f"exec node {node_project}/values.mjs")
    try:
        cluster.start().await_events("pod.running", PATIENCE)
        env = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": cluster.prefix}
        node_tests(node_project, "pod:", env, file="values.test.mjs")
    finally:
        cluster.finish()
