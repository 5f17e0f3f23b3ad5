"""What a client reads from Kafka, and asks of the API, while it waits for results."""

import contextlib
import http.server
import itertools
import os
import subprocess
import sys
import threading
from collections import Counter
from urllib.parse import parse_qs, urlsplit

import pytest
from confluent_kafka import Message

from holdfast._client import _recent
from tests.lib.api_stack import send
from tests.lib.proxy import HOST, Wire
from tests.lib.stack import wait_until
from tests.sdk.cluster import API_ACCESS, API_TOKEN, APPS, PATIENCE, python_worker, with_worker
from tests.sdk.languages import PYTHON_BY_DEFAULT, command

pytestmark = pytest.mark.timeout(600)
IN_TURN, NOISE_BYTES, HELD, INPUT_BYTES = 40, 20_000, 100, 20_000  # the first three as in the programs


class CountedKafka(Wire):
    def __init__(self, kafka):
        self.sizes = []
        super().__init__(kafka.port, "kafka", lambda _message: None)

    def rewrite(self, link, response):
        self.sizes.append(len(response))
        return super().rewrite(link, response)


class Forward(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        headers = {name: self.headers[name] for name in ("Authorization", "Prefer") if name in self.headers}
        response = send(self.server.target, "GET", self.path, headers=headers)
        body = response.text.encode()
        self.server.requests.append((parse_qs(urlsplit(self.path).query), self.path, len(body)))
        self.send_response(response.status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments):
        pass


class CountedApi(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, target):
        super().__init__((HOST, 0), Forward)
        self.target, self.requests = target, []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_error):
        self.shutdown()
        self.server_close()

    def values(self, parameter):
        return [query[parameter] for query, _, _ in self.requests.copy() if parameter in query]


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_waits_read_and_ask_little(language, request, new_site, kafka, python_site, tmp_path):
    app = APPS / "collector.py"
    program = [sys.executable, app] if language == "python" else command(request, language, "collector")
    with contextlib.ExitStack() as stack:

        def start(words, **options):
            process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.PIPE, text=True, **options))
            stack.callback(process.terminate)
            return process

        site = stack.enter_context(new_site(tmp_path, with_worker, python_worker(python_site, app)))
        site.start()
        settings = API_ACCESS | {"postgres.dsn": site.db.dsn, "api.listen": f"{HOST}:0"}
        api = stack.enter_context(
            CountedApi(start(site.command("serve", settings=settings)).stdout.readline().split()[-1])
        )
        broker = stack.enter_context(CountedKafka(kafka))
        environment = os.environ | {
            "HOLDFAST_CLIENT_API": f"http://{HOST}:{api.server_port}",
            "HOLDFAST_CLIENT_TOKEN": API_TOKEN,
            "HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": f"{HOST}:{broker.port}",
            "HOLDFAST_TOPICS_PREFIX": site.prefix,
            "PYTHONPATH": str(python_site),
        }
        client = start(program, env=environment, stdin=subprocess.PIPE)

        with contextlib.closing(site.client.events()) as events:
            list(itertools.islice((event for event in events if event.type == "run.succeeded"), IN_TURN))
        broker.sizes.clear()
        print(file=client.stdin, flush=True)
        assert client.stdout.readline() == f"{IN_TURN * NOISE_BYTES}\n"
        # Compression can halve hexadecimal digits.
        assert 0.45 < sum(broker.sizes) / (IN_TURN * NOISE_BYTES) < 2

        for n in range(HELD):
            site.client.submit("held", {"text": "x" * INPUT_BYTES}, task_id=f"held-{n}")
        wait_until(lambda: site.db.one("SELECT count(*) FROM holdfast.agent_runs") == IN_TURN + HELD, PATIENCE, "runs")
        print(file=client.stdin, flush=True)

        def asked_thrice():
            return sum(times >= 3 for times in Counter(itertools.chain(*api.values("run"))).values()) == HELD

        wait_until(asked_thrice, PATIENCE, "three polls of each run")
        wait_until(lambda: max(map(len, api.values("run"))) == 50, PATIENCE, "a full request")
        assert len(api.values("task")) == HELD

        for n in range(HELD):
            site.client.signal(f"held-{n}", "go", n)
        assert client.communicate(timeout=PATIENCE)[0] == f"{sum(range(HELD))}\n"
        assert len(api.values("task")) == 2 * HELD
        results = [size for _, path, size in api.requests if "/runs/" in path]
        assert len(results) == HELD and max(results) < 1000


def test_recent_records_are_bounded(monkeypatch):
    monkeypatch.setattr(_recent, "MAX_BYTES", 25_000)
    recent = _recent.Recent({("t", 0): 5, ("t", 1): 0})
    assert recent.covers({("t", 0): 5}) and not recent.covers({("t", 0): 4}) and not recent.covers({})
    for offset, key in enumerate([b"a", b"b", b"a", b"c"], 5):
        recent.add(Message(topic="t", partition=0, offset=offset, key=key, value=bytes(10_000)))
    assert [[message.offset() for message in recent.of(key)] for key in (b"a", b"b", b"c")] == [[7], [], [8]]
    assert recent.covers({("t", 0): 7}) and not recent.covers({("t", 0): 6})
