"""Pods with Redis and encryption, and a `holdfast serve` in front of them."""

import contextlib
import http.client
import subprocess
from pathlib import Path

import holdfast
from tests.lib.stack import HOST, free_port, wait_until
from tests.sdk.cluster import PATIENCE, with_worker

OPERATOR, ACME = "operator-token-0123456789", "acme-token-0123456789"


def with_streams(site, command, redis):
    """A setup function for new_site. site.client uses the API once serve() has started it."""
    with_worker(site, command)
    site.redis, site.server, site.address = redis, None, f"{HOST}:{free_port()}"
    site.cleanup.callback(stop_serving, site)
    key = Path(site.folder, "key")
    key.write_text("ab" * 32)
    key.chmod(0o600)
    site.settings |= {
        "redis.url": redis.url,
        "redis.prefix": site.prefix,
        "key.k1.file": str(key),
        "encryption.write_key": "k1",
        "privacy.mask": "/card",
    }
    site.operator = {"postgres.dsn": site.boss_dsn}
    site.client.close()
    site.client = connect(site)


def connect(site, kind=holdfast.Client, token=OPERATOR, **options):
    url = f"http://{site.address}"
    return kind(site.kafka.bootstrap, topic_prefix=site.prefix, api=url, token=token, **options)


def serve(site, settings=None):
    """Starts the API, or restarts it on the same address."""
    stop_serving(site)
    access = {"api.listen": site.address, "api.operator_tokens": f"ops:{OPERATOR} ann[acme]:{ACME}"}
    command = site.command("serve", settings=site.operator | access | (settings or {}))
    site.server = subprocess.Popen(command, stdout=subprocess.PIPE)
    assert b"listening" in site.server.stdout.readline()


def stop_serving(site):
    if server := site.server:
        site.server = None
        with server:
            server.terminate()
        assert server.returncode == 0


def operate(site, *words, code=0, redis=None):
    command = site.command(*words, settings=site.operator | ({} if redis is None else {"redis.url": redis}))
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def redis_cli(site, *words):
    command = ["redis-cli", "-h", HOST, "-p", str(site.redis.port), *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=True).stdout


def stream_key(site, task_id, kind="chunks"):
    return f"{site.prefix}{kind}:{site.client.status(task_id).run_id}"


def await_stream(site, task_id, entry_type, kind="chunks"):
    key = stream_key(site, task_id, kind)
    wait_until(lambda: f"\nt\n{entry_type}\n" in redis_cli(site, "XRANGE", key, "-", "+"), PATIENCE, entry_type)


def await_relay(site):
    wait_until(lambda: not site.db.one("SELECT count(*) FROM @schema@.outbox_events"), PATIENCE, "the relay")


@contextlib.contextmanager
def api_request(site, path, token=OPERATOR, body=None, **headers):
    """Yields the response, which is that to a POST if there is a body."""
    headers |= {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    with contextlib.closing(http.client.HTTPConnection(site.address, timeout=PATIENCE)) as connection:
        connection.request("POST" if body else "GET", f"/api/v1/{path}", body, headers)
        with connection.getresponse() as response:
            yield response


def begin(site, handler, **options):
    """Returns the ID of a new task once it is stored."""
    task_id = site.client.submit(handler, options, max_attempts=10).task_id
    wait_until(lambda: site.run_status(task_id), PATIENCE, "the task is stored")
    return task_id


def release(site, task_id):
    Path(site.folder, f"{task_id}.go").touch()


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
