"""The handler kinds command, http and plugin, and common mistakes in exec handlers, on one pod with encryption."""

import asyncio
import base64
import contextlib
import json
import os
import re
import resource
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
import uuid
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from examples.http_handler.service import is_authentic
from tests.lib.sealed import add_key, dump_rows, run_command, with_canaries
from tests.lib.stack import ROOT, wait_until

HERE = Path(__file__).parent
SECRET = "whsec_" + base64.b64encode(bytes(range(32))).decode()
CARD = "4000-1234-5678"
CROWD = 2000


class Service:
    """An HTTP handler that responds as the task's input tells it to."""

    def __init__(self):
        self.loop, self.requests, self.dropped = asyncio.new_event_loop(), {}, set()
        self.waiting, self.all_arrived = 0, asyncio.Event()
        self.server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", 0, backlog=CROWD))
        self.port = self.server.sockets[0].getsockname()[1]
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    async def serve(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")[1:-2]
            headers = {name.lower(): value for name, value in (line.split(": ", 1) for line in lines)}
            body = await reader.readexactly(int(headers["content-length"]))
            context = json.loads(body)["context"]
            order = context["input"]
            self.requests.setdefault(context["task_id"], []).append((headers, body))
            if order.get("crowd"):
                self.waiting += 1
                if self.waiting == CROWD:
                    self.all_arrived.set()
                await self.all_arrived.wait()
            if order.get("hang"):
                with contextlib.suppress(ConnectionError):
                    await reader.read()
                self.dropped.add(context["task_id"])
            elif not order.get("close"):
                reply = order.get("body", '{"decision": "succeed"}') * order.get("times", 1)
                head = f"HTTP/1.1 {order.get('status', 200)} X\r\nConnection: close\r\n{order.get('header', '')}"
                writer.write(f"{head}Content-Length: {len(reply)}\r\n\r\n{reply}".encode())
                await writer.drain()

    def close(self):
        self.loop.call_soon_threadsafe(self.server.close)
        self.loop.call_soon_threadsafe(self.loop.stop)


def configure(site, name, handlers):
    text = (
        f"[ingest]\nenabled = {str(name == 'pod').lower()}\n[key.k]\nfile = {site.folder}/k\n[encryption]\nwrite_key = k\n"
        "program_output = false\n"
    )
    text += f"[pool]\nmax_running = {2 * CROWD}\ngrace_ms = 0\n[lease]\nheartbeat_ms = 500\n"
    text += "ttl_ms = 2m\nheartbeat_timeout_ms = 30s\n"
    for handler, options in handlers.items():
        text += f"[handler.{handler}]\nretry_ms = 10\nmask = /card\n{options}\n"
    return site.write_config(text, name, site.boss_dsn)


def file(site, name):
    return Path(site.folder, name)


def begin(site, handler, script=None, attempts=1, **value):
    task = uuid.uuid4().hex
    if script:
        file(site, task).write_text(script)
    site.db.submit({"task": task, "handler": handler, "input": value, "max_attempts": attempts})
    return task


def result(site, task, status):
    site.await_run(task, status)
    run = json.loads(run_command(site, site.conf, "show", task, "--json"))["runs"][-1]
    return run["output" if status == "succeeded" else "failure"]


def output_of(site, *arguments, **options):
    return result(site, begin(site, *arguments, **options), "succeeded")


def failure_of(site, *arguments, **options):
    return result(site, begin(site, *arguments, **options), "failed")


def build_plugins(build, folder):
    """Builds the example outside the checkout, from the installed header."""
    subprocess.run(["cmake", "--install", build, "--component", "plugin", "--prefix", folder / "usr"], check=True)
    shutil.copytree(Path(ROOT, "examples/plugin"), folder / "plugin")
    environment = os.environ | {"PKG_CONFIG_PATH": str(folder / "usr/share/pkgconfig")}
    command = "cc $(pkg-config --cflags holdfast) -O2 -shared -fPIC -o primes.so primes.c"
    subprocess.run(["sh", "-c", command], cwd=folder / "plugin", env=environment, check=True)
    subprocess.run(
        ["cc", "-I", ROOT, "-shared", "-fPIC", "-o", folder / "faulty.so", HERE / "plugins/faulty.c"], check=True
    )


@pytest.fixture(scope="module")
def site(new_site, build, tmp_path_factory):
    folder = tmp_path_factory.mktemp("kinds")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, 2 * CROWD)), hard))
    build_plugins(build, folder)
    with contextlib.ExitStack() as stack:
        made = stack.enter_context(new_site(folder, with_canaries, log_level="info"))
        made.service = stack.enter_context(contextlib.closing(Service()))
        made.reserved = stack.enter_context(socket.socket())  # refuses connections until the example listens
        made.reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.reserved.bind(("127.0.0.1", 0))
        add_key(made, "k")
        file(made, "secret").write_text(SECRET + "\n")
        made.shell = f"kind = command\ncommand = cd {folder} && sh ./$HOLDFAST_TASK_ID"
        python = f"kind = exec\ncommand = {sys.executable} -S {HERE}/kinds_handler.py\nprocesses = 1"
        http = f"kind = http\nsecret_file = {folder}/secret\nurl = http://127.0.0.1:"
        plugin = f"kind = plugin\nlibrary = {folder}/faulty.so\nargument = "
        handlers = {
            "shell": made.shell,
            "shell_truncate": made.shell + "\nlarge_output = truncate",
            "shell_short": made.shell + "\ntimeout_ms = 200",
            "python": python,
            "python_short": python + "\ntimeout_ms = 500",
            "strict": "kind = exec\ncommand = true",
            "web": f"{http}{made.service.port}\nmax_in_flight = {CROWD}",
            "web_short": f"{http}{made.service.port}\ntimeout_ms = 500",
            "greet": f"{http}{made.reserved.getsockname()[1]}",
            "primes": f"kind = plugin\nlibrary = {folder}/plugin/primes.so\nthreads = 1",
            "fails": plugin + "fails",
            "silent": plugin + "silent",
            "spins": plugin + "spins\ntimeout_ms = 50",
        }
        made.conf = configure(made, "pod", handlers)
        pod = made.full_pod(made.conf, PRIVATE="not inherited")
        yield made
        made.end_pods()
        assert pod.returncode == 0, made.logs()[-4000:]


@pytest.mark.parametrize(
    ("script", "output"),
    [
        ("cat", {"text": "$(false) " * 30000}),  # larger than both pipes
        ("echo two; echo lines", "two\nlines"),
        ("true", {}),
        ("sleep 600 & echo $HOLDFAST_TENANT_ID$PRIVATE", "default"),
        ("printf %600000s", " " * 600_000),
    ],
    ids=["json", "text", "empty", "background", "large"],
)
def test_command_output(site, script, output):
    assert output_of(site, "shell", script, text="$(false) " * 30000) == output


@pytest.mark.parametrize(
    ("name", "script", "why"),
    [("flood", "yes | head -c 17000000", "16 MiB"), ("latin", r"printf 'M\374ller'", "UTF-8")],
    ids=["flood", "latin"],
)
def test_an_output_that_cannot_be_stored_whole_fails_the_run_at_once(site, name, script, why):
    failure = failure_of(site, "shell", f"echo ran >> {name}; {script}", attempts=2)
    assert (failure["reason"], file(site, name).read_text()) == ("invalid_result", "ran\n")
    assert why in failure["detail"]


@pytest.mark.full
def test_an_output_is_cut_on_request(site):
    cut = {"truncated": True, "bytes": 3000000, "tail": "y\n" * 2048}
    assert output_of(site, "shell_truncate", "yes | head -c 3000000") == cut
    assert output_of(site, "shell_truncate", r"printf 'a\0b\377'") == "a\ufffdb\ufffd"


@pytest.mark.full
def test_failed_command_is_retried_and_reports_the_end_of_stderr(site):
    failure = failure_of(site, "shell", "printf '%99999s' end$HOLDFAST_FAILURES >&2; echo out; exit 7", attempts=2)
    assert (failure["exit_code"], failure["stdout"], failure["stderr"]) == (7, "out\n", "end1".rjust(4096))


@pytest.mark.full
def test_secret_across_the_start_of_the_excerpt_is_masked(site):
    failure = failure_of(site, "shell", f"printf '{CARD}%4090s' '' >&2; exit 1", card={"number": CARD})
    assert failure["stderr"].strip() == "[masked]"


@pytest.mark.full
def test_command_that_exits_cleanly_after_its_timeout_fails(site):
    assert failure_of(site, "shell_short", "trap 'exit 0' TERM; sleep 600 & wait")["reason"] == "timeout"


@pytest.mark.full
def test_cancelled_command_can_clean_up(site):
    task = begin(site, "shell", "trap 'sleep 0.2; touch cleaned' TERM; sleep 600 & touch started; wait")
    wait_until(file(site, "started").exists, 60, "the command starts")
    run_command(site, site.conf, "cancel", task)
    wait_until(file(site, "cleaned").exists, 60, "the trap runs")
    assert site.run_status(task).status == "cancelled"


@pytest.mark.full
def test_shutdown_kills_a_command_and_uses_no_attempt(site):
    config = configure(site, "second", {"moved": site.shell})
    task = begin(site, "moved", "trap '' TERM; mkdir began && sleep 600; echo again")
    pod = site.full_pod(config)
    wait_until(file(site, "began").exists, 60, "the command starts")
    pod.terminate()
    assert pod.wait(60) == 0
    site.full_pod(config)
    assert result(site, task, "succeeded") == "again"


@pytest.mark.full
def test_a_process_that_closed_its_input_gets_no_further_run(site):
    decision = json.dumps({"decision": "succeed", "output": "once"})
    file(site, "closes.sh").write_text(f"read line; exec <&-; echo '{decision}'; sleep 600")
    options = f"kind = exec\nprocesses = 1\ncommand = exec sh {file(site, 'closes.sh')}"
    pod = site.full_pod(configure(site, "closes", {"closes": options}))
    assert [output_of(site, "closes") for _ in range(2)] == ["once", "once"]
    pod.terminate()
    assert pod.wait(60) == 0


@pytest.mark.full
def test_a_process_that_never_reads_its_replies_is_killed(site):
    file(site, "floods.sh").write_text("""read line; exec yes '{"progress": 1}'""")
    options = f"kind = exec\nprocesses = 1\ncommand = exec sh {file(site, 'floods.sh')}"
    pod = site.full_pod(configure(site, "floods", {"floods": options}))
    assert "4 MiB of replies unread" in json.dumps(failure_of(site, "floods"))
    pod.terminate()
    assert pod.wait(60) == 0


@pytest.mark.full
def test_a_pod_whose_log_is_not_read_still_exits(site):
    os.mkfifo(log := file(site, "unread"))
    with log.open("r+b", buffering=0) as held:
        config = configure(site, "unread", {"loud": "kind = command\ncommand = yes >&2"})
        pod = site.full_pod(config, HOLDFAST_LOG_FILE=str(log))
        begin(site, "loud")
        wait_until(lambda: not select.select([], [held], [], 0)[1], 60, "the log is full")
        pod.terminate()
        assert pod.wait(90) == -signal.SIGKILL


def thread_count(pod):
    return int(re.search(r"^Threads:\s+(\d+)", Path(f"/proc/{pod.pid}/status").read_text(), re.MULTILINE)[1])


@pytest.mark.full
def test_200_handlers_share_threads_and_a_slow_one_blocks_only_itself(site):
    http = f"kind = http\nsecret_file = {file(site, 'secret')}\nurl = http://127.0.0.1:{site.service.port}"
    plugin = f"kind = plugin\nlibrary = {file(site, 'plugin/primes.so')}"
    program = f"kind = exec\ncommand = {sys.executable} -S {HERE}/kinds_handler.py"
    kinds = {"command": site.shell, "http": http, "plugin": plugin, "exec": program}
    handlers = {f"{kind}{n}": options for kind, options in kinds.items() for n in range(50)}
    handlers["command0"] += "\nprocesses = 20"
    pod = site.full_pod(configure(site, "many", handlers))
    gate = file(site, "gate")
    os.mkfifo(gate)
    slow = [begin(site, "command0", "touch slow-$HOLDFAST_TASK_ID; true < gate") for _ in range(22)]

    def started():
        return len(list(Path(site.folder).glob("slow-*")))

    wait_until(lambda: started() >= 20, 60, "the slow handler uses all of its slots")
    assert output_of(site, "command49", "echo fast") == "fast"
    assert output_of(site, "exec49", mode="prints") == "prints"
    assert output_of(site, "plugin49", limit=100) == 25
    site.await_run(begin(site, "http49"), "succeeded")
    assert started() == 20
    assert thread_count(pod) < 64

    with gate.open("r+b", buffering=0):
        for task in slow:
            site.await_run(task, "succeeded")
    pod.terminate()
    assert pod.wait(60) == 0


def test_a_command_without_a_kind_is_refused(site):
    config = site.write_config("[handler.mail]\ncommand = sh mail.sh\n", "kindless")
    done = site.holdfast("config", "check", config=config, code=None)
    assert done.returncode != 0 and 'add "kind = command"' in done.stderr


def test_explicit_exec_needs_a_decision(site):
    assert "set kind = command" in failure_of(site, "strict")["detail"]


@pytest.mark.full
@pytest.mark.parametrize("mode", ["prints", "no_newline"])
def test_exec_tolerates(site, mode):
    assert output_of(site, "python", mode=mode) == mode
    assert mode != "prints" or "plain text" in site.logs()


@pytest.mark.full
@pytest.mark.parametrize(("mode", "hint"), [("no_flush", "flush"), ("reads_all", "input stays open")])
def test_exec_timeout_names_the_usual_causes(site, mode, hint):
    assert hint in failure_of(site, "python_short", mode=mode)["detail"]


@pytest.mark.full
def test_exec_keeps_an_early_signal(site):
    task = begin(site, "python", mode="waits_late")
    for name in ("go", "first"):
        run_command(site, site.conf, "signal", task, name)
    assert result(site, task, "succeeded") == "waits_late"


def test_traceback_is_shown_published_masked_and_encrypted(site):
    output_of(site, "python", mode="prints")
    task = begin(site, "python", mode="raises", card=CARD)
    failure = result(site, task, "failed")
    assert failure["stderr"].startswith(f"stderr of {task}\nTraceback")
    assert "stdout" not in failure
    assert "\n    | ValueError: declined: [masked]\n" in run_command(site, site.conf, "show", task)
    assert "ValueError" not in dump_rows(site)
    with contextlib.closing(Consumer({"bootstrap.servers": site.kafka.bootstrap, "group.id": task})) as consumer:
        consumer.assign([TopicPartition(site.topic("results"), partition, 0) for partition in (0, 1)])

        def published():
            return any(b"ValueError: declined: [masked]" in event.value() for event in consumer.consume(500, 0.2))

        wait_until(published, 60, "the result event carries the traceback")


def test_http_example_gets_its_runs_once_it_is_reachable(site):
    task = begin(site, "greet", name="Ada")
    wait_until(lambda: "cannot reach handler.greet.url" in site.logs(), 60, "the log names the cause")
    command = [sys.executable, Path(ROOT, "examples/http_handler/service.py"), str(site.reserved.getsockname()[1])]
    with subprocess.Popen(command, env=os.environ | {"GREET_SECRET": SECRET}) as service:
        try:
            assert result(site, task, "succeeded") == "Hello, Ada"
            assert "KeyError: 'name'" in failure_of(site, "greet")["response"]
        finally:
            service.kill()


@pytest.mark.full
def test_http_request_is_signed_and_ends_on_cancellation(site):
    task = begin(site, "web", hang=True)
    [(headers, body)] = wait_until(lambda: site.service.requests.get(task), 60, "the request arrives")
    assert is_authentic(SECRET, headers, body)
    assert not is_authentic(SECRET, headers, body + b" ")
    run_command(site, site.conf, "cancel", task)
    wait_until(lambda: task in site.service.dropped, 60, "the connection ends")


@pytest.mark.full
@pytest.mark.parametrize(
    ("order", "expected"),
    [
        ({"status": 500, "body": f"no {CARD}", "card": CARD}, {"status": 500, "response": "no [masked]"}),
        ({"status": 307, "header": "Location: /\r\n"}, {"reason": "http_status", "status": 307}),
        ({"body": "<html>"}, {"reason": "output_refused", "response": "<html>"}),
        ({"body": ""}, {"reason": "output_refused"}),
        ({"body": " ", "times": 21 << 20}, {"reason": "output_refused"}),
        ({"body": '{"decision": "done"}'}, {"reason": "decision_refused"}),
        ({"close": True}, {"reason": "connection_lost"}),
        ({"hang": True}, {"reason": "timeout"}),
    ],
)
def test_http_failures(site, order, expected):
    assert failure_of(site, "web_short" if "hang" in order else "web", **order).items() >= expected.items()


@pytest.mark.full
def test_http_retry_after_delays_the_next_attempt(site):
    task = begin(site, "web", attempts=2, status=429, header="Retry-After: 2\r\n")
    assert result(site, task, "failed")["status"] == 429
    first, second = (int(headers["webhook-timestamp"]) for headers, _ in site.service.requests[task])
    assert second - first >= 2


def test_plugin_example_counts_across_steps(site):
    assert output_of(site, "primes", limit=250000) == 22044


@pytest.mark.full
def test_plugin_failures(site):
    assert failure_of(site, "fails", card=CARD) == {"reason": "plugin_failed", "detail": '{"card":"[masked]"}'}
    assert "without calling decide()" in failure_of(site, "silent")["detail"]
    assert failure_of(site, "spins")["reason"] == "timeout"


@pytest.mark.full
@pytest.mark.parametrize(("library", "error"), [("missing.so", "missing.so"), ("faulty.so", "licence file not found")])
def test_pod_does_not_start_with_a_broken_plugin(site, library, error):
    options = f"kind = plugin\nlibrary = {file(site, library)}\nargument = refuses"
    assert site.full_pod(configure(site, "broken", {"broken": options})).wait(60) > 0
    assert error in site.logs()


@pytest.mark.full
def test_thousands_of_http_steps_are_in_flight_at_once(site):
    tasks = [{"task": f"crowd{n}", "handler": "web", "input": {"crowd": True}} for n in range(CROWD)]
    for at in range(0, CROWD, 500):
        site.db.submit(*tasks[at : at + 500])
    query = "SELECT count(*) FROM @schema@.agent_runs WHERE starts_with(task_id, 'crowd') AND status = 'succeeded'"
    wait_until(lambda: site.db.one(query) == CROWD, 180, "all succeed, which needs all to arrive first")
    assert site.service.all_arrived.is_set()
