"""TypeScript values arrive unchanged. apps/types.ts, which test_runner.py compiles, checks their types."""

import json

import pytest

from tests.sdk.cluster import PATIENCE, TEST_MODULES, node_tests, run, with_worker

pytestmark = pytest.mark.timeout(600)


def test_values_in_the_runner(node_project):
    node_tests(node_project, "runner:", file="values.test.mjs")


@pytest.mark.full
def test_values_on_a_pod(new_site, kafka, node_project, tmp_path):
    with new_site(tmp_path, with_worker, f"exec node {node_project}/values.mjs") as cluster:
        cluster.start().await_events("pod.running", PATIENCE)
        env = {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": cluster.prefix}
        node_tests(node_project, "pod:", env, file="values.test.mjs")


def test_preserved_types_fake_timers_and_sentry(node_project):
    node_tests(node_project, "", file="frameworks.test.mjs")


@pytest.mark.full
def test_the_runner_under_the_fake_timers_of_jest(node_project):
    (node_project / "timers").mkdir()
    (node_project / "timers/sdk.test.cjs").write_text("""
        test("runner", async () => {
          const app = new (require("holdfast-sdk").App)();
          const task = app.task("one", (ctx) => ctx.sleep("1h").then(() => ctx.step("now", () => new Date())));
          const run = await new (require("holdfast-sdk/testing").Runner)(app).start(task);
          expect(await run.result()).toEqual(new Date());
        }, 60000);""")
    config = {"roots": ["timers"], "testRegex": "cjs$", "transform": {}, "cacheDirectory": "timers/cache"}
    config["fakeTimers"] = {"enableGlobally": True}
    run("node", TEST_MODULES / "jest/bin/jest.js", "-i", "--config", json.dumps(config), cwd=node_project)
