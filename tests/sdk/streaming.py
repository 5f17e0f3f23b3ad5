"""Pods with Redis and encryption, and a `holdfast serve` in front of them."""

import contextlib
import http.client
import subprocess
from pathlib import Path

import holdfast
from tests.lib.stack import HOST, free_port, wait_until
from tests.sdk.cluster import PATIENCE, Cluster

OPERATOR, ACME = "operator-token-0123456789", "acme-token-0123456789"


class Site(Cluster):
    def __init__(self, build, postgres, kafka, folder, command, redis):
        super().__init__(build, postgres, kafka, folder, command)
        self.redis, self.server, self.address = redis, None, f"{HOST}:{free_port()}"
        Path(folder, "key").write_text("ab" * 32)
        Path(folder, "key").chmod(0o600)
        self.settings |= {
            "redis.url": redis.url,
            "redis.prefix": self.prefix,
            "key.k1.file": f"{folder}/key",
            "encryption.write_key": "k1",
            "privacy.mask": "/card",
        }
        self.operator = {"postgres.dsn": self.boss_dsn}
        self.client.close()
        self.client = self.connect()

    def connect(self, kind=holdfast.Client, token=OPERATOR, **options):
        url = f"http://{self.address}"
        return kind(self.kafka.bootstrap, topic_prefix=self.prefix, api=url, token=token, **options)

    def serve(self, settings=None):
        """Starts the API, or restarts it on the same address."""
        self.stop_serving()
        access = {"api.listen": self.address, "api.operator_tokens": f"ops:{OPERATOR} ann[acme]:{ACME}"}
        command = self.command("serve", settings=self.operator | access | (settings or {}))
        self.server = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert b"listening" in self.server.stdout.readline()

    def stop_serving(self):
        if server := self.server:
            self.server = None
            with server:
                server.terminate()
            assert server.returncode == 0

    def operate(self, *words, code=0, redis=None):
        command = self.command(*words, settings=self.operator | ({} if redis is None else {"redis.url": redis}))
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    def redis_cli(self, *words):
        command = ["redis-cli", "-h", HOST, "-p", str(self.redis.port), *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=True).stdout

    def stream_key(self, task_id, kind="chunks"):
        return f"{self.prefix}{kind}:{self.client.status(task_id).run_id}"

    def await_stream(self, task_id, entry_type, kind="chunks"):
        key = self.stream_key(task_id, kind)
        wait_until(lambda: f"\nt\n{entry_type}\n" in self.redis_cli("XRANGE", key, "-", "+"), PATIENCE, entry_type)

    def await_relay(self):
        wait_until(lambda: not self.db.one("SELECT count(*) FROM @schema@.outbox_events"), PATIENCE, "the relay")

    @contextlib.contextmanager
    def request(self, path, token=OPERATOR, body=None, **headers):
        """Yields the response, which is that to a POST if there is a body."""
        headers |= {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=PATIENCE)) as connection:
            connection.request("POST" if body else "GET", f"/api/v1/{path}", body, headers)
            with connection.getresponse() as response:
                yield response

    def begin(self, handler, **options):
        """Returns the ID of a new task once it is stored."""
        task_id = self.client.submit(handler, options, max_attempts=10).task_id
        wait_until(lambda: self.run_status(task_id), PATIENCE, "the task is stored")
        return task_id

    def release(self, task_id):
        Path(self.folder, f"{task_id}.go").touch()

    def finish(self):
        try:
            self.stop_serving()
        finally:
            super().finish()


def until(stream, wanted):
    """Returns the next events, up to the first that is wanted."""
    events = []
    for event in stream:
        events.append(event)
        if wanted(event):
            return events
    raise AssertionError(f"the stream has ended: {events[-10:]}")


def outline(events):
    """Returns the types of the events, with each run of chunks of the step "say" as the number of its attempt."""
    words = []
    for event in events:
        word = int(event.data.partition(".")[0]) if event.type == "chunk" and event.step == "say" else event.type
        if word not in ("state", "log") and not (words and isinstance(word, int) and word == words[-1]):
            words.append(word)
    return words
