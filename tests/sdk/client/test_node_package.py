"""The TypeScript package in other module systems, and its client on unusual topics."""

import json
import os
import uuid

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from tests.sdk.cluster import NODE_MODULES, PATIENCE, run

PROGRAM = """
import { App } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";
const app = new App();
const task = app.task("one", (ctx) => ctx.step("one", () => 1));
void new Runner(app).start(task).then((run) => run.result()).then(console.log);
"""


@pytest.mark.full
def test_a_bundle_needs_no_node_modules(node_project, tmp_path):
    flags = ["--bundle", "--platform=node", f"--outfile={tmp_path}/app.cjs"]
    run(NODE_MODULES / ".bin/esbuild", *flags, input=PROGRAM, cwd=node_project)
    assert run("node", "app.cjs", cwd=tmp_path) == "1\n"


@pytest.mark.full
def test_a_commonjs_project_compiles_and_runs_without_requiring_modules(node_project):
    (node_project / "legacy.cts").write_text(PROGRAM)
    flags = ["--module", "commonjs", "--target", "es2025", "--skipLibCheck", "--strict", "--types", "node"]
    run("node", "node_modules/typescript/bin/tsc", *flags, "legacy.cts", cwd=node_project)
    assert run("node", "--no-experimental-require-module", "legacy.cjs", cwd=node_project) == "1\n"


@pytest.mark.full
@pytest.mark.parametrize(
    ("codec", "by_broker"),
    [("lz4", True), ("snappy", False), ("zstd", True)]
    + [
        pytest.param(*case, marks=pytest.mark.full)
        for case in [("lz4", False), ("snappy", True), ("gzip", False), ("gzip", True), ("zstd", False)]
    ],
)
def test_compressed_results_are_found_after_partitions_are_added(kafka, node_project, codec, by_broker):
    prefix = uuid.uuid4().hex + "."
    topic, address = prefix + "results", {"bootstrap.servers": kafka.bootstrap}
    admin = AdminClient(address)
    config = {"compression.type": codec if by_broker else "producer"}
    admin.create_topics([NewTopic(topic, 1, config=config)])[topic].result(PATIENCE)
    outputs = [[f"{i * i % 977} é" * (i % 40) for i in range(n * 300)] for n in range(6)]
    producer = Producer(address | {"compression.type": "none" if by_broker else codec})
    for n, output in enumerate(outputs):
        event = {"type": "run.succeeded", "tenant_id": "default", "task_id": f"t{n}", "output": output}
        producer.produce(topic, json.dumps(event), f"t{n}")
    assert producer.flush(PATIENCE) == 0
    admin.create_partitions([NewPartitions(topic, 5)])[topic].result(PATIENCE)
    program = """
        const client = new (require("holdfast-sdk").Client)();
        Promise.all([0, 1, 2, 3, 4, 5].map((n) => client.task(`t${n}`).result({ timeout: "60s" })))
          .then((outputs) => console.log(JSON.stringify(outputs))).finally(() => client.close());
    """
    env = os.environ | {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap, "HOLDFAST_TOPICS_PREFIX": prefix}
    printed = run("node", "--input-type=commonjs", "-e", program, cwd=node_project, env=env)
    assert json.loads(printed.splitlines()[-1]) == outputs
