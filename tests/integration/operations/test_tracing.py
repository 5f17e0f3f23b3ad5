"""Traces, sent through the Rotel OpenTelemetry collector and decoded with the official schema; the Grafana dashboard."""

import contextlib
import gzip
import http.server
import json
import re
import shutil
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from confluent_kafka import Producer
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)

from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import DEPS, HOST, ROOT, free_port, wait_until
from tests.lib.tool_config import section
from tests.lib.web_api import WebApi, reply

TRACE, PARENT = "1234567890abcdef" * 2, "fedcba0987654321"
ECHO = """\
import json, sys
for line in sys.stdin:
    if context := json.loads(line).get("context"):
        print(json.dumps({"decision": "succeed", "output": {"traceparent": context.get("traceparent")}}), flush=True)
"""


def attributes(message):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in message.attributes}


class SinkHandler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        sink, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        sink.headers[self.path] = self.headers
        status = sink.statuses.pop(0) if sink.statuses else 200
        if self.path != "/tool" and status == 200:
            for group in ExportTraceServiceRequest.FromString(body).resource_spans:
                sink.resource = attributes(group.resource)
                sink.spans += [span for scope in group.scope_spans for span in scope.spans]
        self.send_response(status)
        self.end_headers()
        self.wfile.write(b"{}" if self.path == "/tool" else b"")


class Sink(http.server.ThreadingHTTPServer):
    """Stores the spans that it receives, and acts as a tool on /tool."""

    request_queue_size = 128

    def __init__(self):
        super().__init__((HOST, 0), SinkHandler)
        self.url = f"http://{HOST}:{self.server_port}"
        self.spans, self.statuses, self.headers, self.resource = [], [], {}, {}

    def of(self, task):
        spans = [span for span in self.spans if attributes(span)["holdfast.task.id"] == task]
        return sorted(spans, key=lambda span: (span.name != "run", span.start_time_unix_nano))

    def trace(self, task, count):
        wait_until(lambda: len(self.of(task)) >= count, 60, f"{count} spans of {task}")
        return self.of(task)


@contextlib.contextmanager
def traced_pod(site, tools="", **settings):
    echo = Path(site.folder, "echo.py")
    echo.write_text(ECHO)
    text = f"{site.admin_section()}{STALL_TOLERANT}[handler.echo]\nkind = exec\ncommand = {sys.executable} {echo}\n"
    pod = site.start_pod(text + tools, **{f"OTEL_{name}": str(value) for name, value in settings.items()})
    try:
        yield
    finally:
        site.end_pods()
    assert pod.returncode == 0, site.logs()[-4000:]


def submit_traced(site, task, flags, handler, **value):
    producer = Producer({"bootstrap.servers": site.kafka.bootstrap})
    record = json.dumps({"task_id": task, "handler": handler, "input": value})
    headers = {"traceparent": f"00-{TRACE}-{PARENT}-{flags}", "tracestate": "shop=1"}
    producer.produce(site.topic("tasks"), record, task, headers=headers)
    assert producer.flush(60) == 0


def context_seen_by(site, task):
    [row] = site.db.sql("SELECT output FROM @schema@.run_data WHERE run_id = %s", site.await_run(task, "succeeded"))
    return row.output["traceparent"]


@pytest.fixture(scope="module")
def cluster(new_site, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("tracing"), program="holdfast-test") as made:
        yield made


@pytest.fixture(scope="class")
def sink():
    with Sink() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="class")
def collector(sink):
    port = free_port()
    command = [Path(DEPS, "rotel/rotel/rotel-agent"), "start"]
    command += [f"--otlp-http-endpoint={HOST}:{port}", f"--otlp-grpc-endpoint={HOST}:{free_port()}"]
    command += [
        f"--otlp-exporter-endpoint={sink.url}",
        "--otlp-exporter-protocol=http",
    ]
    with subprocess.Popen(command, env={}) as process:
        try:
            wait_until(lambda: socket.create_connection((HOST, port), 5).close() is None, 60, "the collector listens")
            yield f"http://{HOST}:{port}"
        finally:
            process.kill()


@pytest.fixture(scope="class")
def workload(cluster, sink, collector):
    remote = cluster.remote().url
    tools = {"pay": f"{sink.url}/tool", "decline": f"{remote}/a?status=422", "lose": f"{remote}/b?fault=close_after"}
    with traced_pod(
        cluster,
        "".join(section(name, url) for name, url in tools.items()),
        EXPORTER_OTLP_ENDPOINT=collector,
        BSP_SCHEDULE_DELAY=20,
        SERVICE_NAME="orders",
        RESOURCE_ATTRIBUTES="service.name=overridden, team = a%2Cb",
    ):
        for tool in tools:
            submit_traced(cluster, tool, "01", "plan", steps=[{"id": "s", "tool": tool, "request": {"card": "secret"}}])
        cluster.submit("root", "echo")
        cluster.submit("dead-letter", "no-such-handler")
        yield


@pytest.mark.usefixtures("workload")
class TestWithCollector:
    def test_trace_leads_from_the_producer_to_the_tool_and_the_result(self, sink):
        run, *spans = sink.trace("pay", 6)
        assert [span.name for span in spans] == [
            "submit plan",
            "step plan",
            "call pay",
            "step plan",
            "publish run.succeeded",
        ]
        assert (run.name, run.trace_id.hex(), run.parent_span_id.hex()) == ("run", TRACE, PARENT)
        for span in spans:
            assert (span.trace_id, span.parent_span_id, span.trace_state, span.status.code) == (
                run.trace_id,
                run.span_id,
                "shop=1",
                0,
            )
            assert run.start_time_unix_nano < span.end_time_unix_nano
        # The run parks, and resumes under a new epoch, if the call takes longer than pool.live_ms.
        assert [attributes(span)["holdfast.epoch"] for span in spans[1::2]] in ([1, 1], [1, 2])
        assert sink.headers["/tool"]["traceparent"] == f"00-{TRACE}-{spans[2].span_id.hex()}-01"
        assert sink.resource.items() >= {"service.name": "orders", "team": "a,b"}.items()
        assert "secret" not in str(sink.spans)

    def test_run_without_a_parent_starts_a_trace(self, cluster, sink):
        run, _, step, _ = sink.trace("root", 4)
        assert (run.trace_id.hex(), run.parent_span_id) == (
            cluster.await_run("root", "succeeded").replace("-", ""),
            b"",
        )
        assert context_seen_by(cluster, "root") == f"00-{run.trace_id.hex()}-{step.span_id.hex()}-01"

    def test_failures_set_the_status(self, sink):
        spans = sink.trace("decline", 6) + sink.trace("lose", 3)
        errors = {span.name: span.status.message for span in spans if span.status.code == span.status.STATUS_CODE_ERROR}
        assert errors == {
            "run": "failed",
            "step plan": "failed",
            "call decline": "failed_final",
            "call lose": "unknown",
        }

    def test_dashboard_uses_exported_metrics_and_labels(self, cluster, tmp_path):
        panels = json.loads(Path(ROOT, "docs/grafana.json").read_text())["panels"]
        targets = [target for panel in panels for target in panel.get("targets", ())]
        assert len(targets) > 15
        for target in targets:
            [name] = re.findall(r"(\w+)\{", target["expr"])
            sample = wait_until(
                lambda name=name: re.search(rf"^{name}\b.*", cluster.get("/metrics"), re.M), 60, f"{name} is exported"
            )
            grouped = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", target["expr"]))))
            assert grouped | set(re.findall(r"(\w+)=", target["expr"])) <= {
                "job",
                "instance",
                *re.findall(r"(\w+)=", sample[0]),
            }
            assert set(re.findall(r"\{\{(\w+)", target.get("legendFormat", ""))) <= grouped
        rules = [
            {"record": f"q{n}", "expr": target["expr"].replace("$__rate_interval", "1m")}
            for n, target in enumerate(targets)
        ]
        (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
        promtool = shutil.which("promtool") or Path(DEPS, "promtool/promtool")
        subprocess.run([promtool, "check", "rules", tmp_path / "rules.yml"], check=True, timeout=60)


@pytest.mark.full
def test_runs_and_shutdown_do_not_wait_for_a_silent_collector(cluster):
    with socket.create_server((HOST, 0)) as silent:
        url = f"http://{HOST}:{silent.getsockname()[1]}"
        limits = {"EXPORTER_OTLP_TIMEOUT": 3600000, "BSP_MAX_QUEUE_SIZE": 2, "BSP_MAX_EXPORT_BATCH_SIZE": 1}
        with traced_pod(cluster, EXPORTER_OTLP_ENDPOINT=url, **limits):
            for n in range(5):
                cluster.submit(f"silent-{n}", "echo")
                cluster.await_run(f"silent-{n}", "succeeded")
            assert re.search(r'holdfast_spans_total\{outcome="dropped"\} [1-9]', cluster.get("/metrics"))


@pytest.mark.full
def test_batches_are_retried_and_unsampled_runs_are_left_out(cluster, sink):
    sink.statuses = [503]
    settings = {"EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20abc", "BSP_SCHEDULE_DELAY": 20}
    with traced_pod(cluster, EXPORTER_OTLP_TRACES_ENDPOINT=f"{sink.url}/custom", **settings):
        submit_traced(cluster, "unsampled", "00", "echo")
        assert re.fullmatch(rf"00-{TRACE}-\w+-00", context_seen_by(cluster, "unsampled"))
        submit_traced(cluster, "sampled", "01", "echo")
        sink.trace("sampled", 4)
    assert (len(sink.of("sampled")), sink.of("unsampled")) == (4, [])
    assert sink.headers["/custom"]["Authorization"] == "Bearer abc"


@pytest.mark.full
def test_spans_rejected_by_a_partial_success_are_not_exported(cluster):
    partial = ExportTraceServiceResponse(partial_success={"rejected_spans": 1, "error_message": "too old"})
    with WebApi() as api, traced_pod(cluster, EXPORTER_OTLP_ENDPOINT=api.url, BSP_MAX_EXPORT_BATCH_SIZE=1):
        api.scripts["v1"] = [reply(partial.SerializeToString()), reply(b"")]
        cluster.submit("partial", "echo")
        counts = {("exported", "3"), ("rejected", "1")}
        pattern = r'holdfast_spans_total\{outcome="(\w+)"\} (\d+)'
        wait_until(lambda: set(re.findall(pattern, cluster.get("/metrics"))) == counts, 60, "four spans are counted")


@pytest.mark.full
def test_shutdown_sends_an_incomplete_batch(cluster, sink):
    with traced_pod(cluster, EXPORTER_OTLP_ENDPOINT=sink.url, BSP_SCHEDULE_DELAY=3600000):
        cluster.submit("last", "echo")
        cluster.await_run("last", "succeeded")
        assert not sink.of("last")
    assert "step echo" in [span.name for span in sink.trace("last", 2)]
