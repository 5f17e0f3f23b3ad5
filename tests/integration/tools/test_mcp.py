"""Tools of kind mcp against the servers that people have: npm's SDK and PyPI's, over streamable HTTP and stdio, with real
faults; and against one that wants to harm."""
import asyncio
import functools
import json
import os
import select
import signal
import socket
import subprocess
import sys
import threading

import pytest

from tests.lib.installation import Installation
from tests.lib.proxy import Front
from tests.lib.stack import DEPS, ROOT, die_with_parent, free_port, wait_until

ONLY_DISPATCH = "[relay]\nenabled = false"
BY_SWEEP = "[dispatch]\ninterval_ms = 50\nretry_ms = 50\nretry_max_ms = 200"
PATIENCE = 240  # seconds; most waits include the start of a server
HERE = os.path.join(ROOT, "tests", "lib", "mcp")
PROGRAMS = {"npm": ["node", os.path.join(HERE, "server.mjs")], "pypi": [sys.executable, os.path.join(HERE, "server.py")],
            "hostile": [sys.executable, os.path.join(HERE, "hostile.py")]}
KEY = {"capability": "idempotency_key",
       "declaration": {"retention_ms": 3600000, "operation_argument": "operation"}}
BOTH = pytest.mark.parametrize("sdk", ["npm", "pypi"])
EACH = pytest.mark.parametrize("transport", ["http", "stdio"])


class Server:
    """A server's ledger, and its process where it is not the product that starts it."""

    def __init__(self, sdk, folder, transport, *flags):
        self.ledger = os.path.join(str(folder), f"ledger-{len(os.listdir(folder))}")
        self.argv = [*PROGRAMS[sdk], self.ledger, *flags]
        self.environment = dict(os.environ, TEST_MCP=os.path.join(DEPS, "mcp"))
        self.process = self.port = None
        if transport == "http":
            self.start()

    def start(self, port=None):
        self.process = subprocess.Popen(self.argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, preexec_fn=die_with_parent,
                                        env=self.environment | {"TEST_PORT": str(port or free_port())})
        self.port = json.loads(self.process.stdout.readline())["port"]

    def script(self):
        """A line of the configuration has an end."""
        path = self.ledger + ".sh"
        with open(path, "w", encoding="utf-8") as out:
            out.write(f"#!/bin/sh\nexport TEST_MCP={os.path.join(DEPS, 'mcp')}\nexec {' '.join(self.argv)} --stdio\n")
        return f"exec sh {path}"

    def tool(self, name="pay", port=None, section="pay", **members):
        """Its section of the configuration."""
        if self.process is None:
            where = {"command": self.script(), "start_timeout_ms": 600000}
        else:
            where = {"url": f"http://127.0.0.1:{port or self.port}/mcp", "allow_private": "true"}
        given = {"kind": "mcp", "timeout_ms": 20000, "mcp_tool": name} | where | members
        return f"[tool.{section}]\n" + "\n".join(f"{key} = {value}" for key, value in given.items())

    def entries(self):
        if not os.path.exists(self.ledger):
            return []
        with open(self.ledger, encoding="utf-8") as seen:
            return [json.loads(line) for line in seen]

    def executions(self, step=None):
        return [e for e in self.entries() if "tool" in e and step in (None, e["step"])]

    def connections(self):
        """Counts the established connections, including those that the server has not accepted yet."""
        with open("/proc/net/tcp", encoding="ascii") as table:
            rows = [line.split() for line in table]
        return sum(row[1].endswith(f":{self.port:04X}") and row[3] == "01" for row in rows)

    def release(self):
        with open(self.ledger + ".release", "w", encoding="utf-8"):
            pass

    def kill(self):
        self.process.kill()
        self.process.wait(60)

    def close(self):
        if self.process is not None:
            self.kill()
            self.process.stdin.close()
            self.process.stdout.close()


class Proxy:
    """tests/lib/proxy.py on a thread of its own."""

    def __init__(self, target, watch):
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()
        self.front = Front("http", target, watch)
        self.call(self.front.start())
        self.port = self.front.port

    def call(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(PATIENCE)

    def close(self):
        self.loop.call_soon_threadsafe(self.front.stop)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join(10)


@pytest.fixture
def house(build, postgres, kafka, tmp_path):
    made = Installation(build, postgres, kafka, tmp_path)
    made.things = []
    made.await_status = functools.partial(made.await_status, timeout=PATIENCE)

    def server(sdk, transport, *flags):
        made.things.append(Server(sdk, tmp_path, transport, *flags))
        return made.things[-1]

    def proxy(target, watch):
        made.things.append(Proxy(target, watch))
        return made.things[-1]

    made.server, made.proxy = server, proxy
    yield made
    for thing in made.things:
        thing.close()
    made.close()


def register(house, step, **members):
    return house.register(house.run_of(f"t-{step}"), [step], **members)[0]


def resident_mib(pod):
    with open(f"/proc/{pod.process.pid}/statm", encoding="ascii") as statm:
        return int(statm.read().split()[1]) * os.sysconf("SC_PAGESIZE") >> 20


def in_doubt(house, operation):
    """It may have been sent, and nobody knows what came of it."""
    def fact():
        row = house.db.operation(operation)
        return row.status == "unknown" and row.attempts > row.attempts_not_sent
    wait_until(fact, PATIENCE, f"{operation} is in doubt")
    return last(house, operation)


def last(house, operation):
    return house.evidence(operation)[-1].detail["evidence"]


# ---- what is said, and heard ----

@pytest.mark.full_cases("http-pypi", "stdio-pypi")
@BOTH
@EACH
def test_a_call_carries_its_identities_and_its_result_is_kept(house, sdk, transport):
    server = house.server(sdk, transport)
    got = house.run_of("t1")
    [operation] = house.register(got, ["ok"], **KEY)
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    row = house.await_status(operation, "succeeded")
    [seen] = server.executions()
    assert (row.remote_id, row.result) == ("r-1", {"id": "r-1", "step": "ok"})
    assert seen["operation"] == operation, "in the declared argument"
    meta = seen["meta"]
    assert (meta["holdfast/operation-id"], meta["holdfast/key"]) == (operation, operation)
    assert meta["holdfast/request-digest"] == row.request_digest and meta["holdfast/run-id"] == str(got.run_id)
    assert (meta["holdfast/epoch"], meta["holdfast/attempt"]) == (got.epoch, row.attempts_not_sent + 1)
    [opened] = pod.events("mcp.open")
    assert (opened["revision"], opened["transport"]) == ("2026-07-28" if sdk == "pypi" else "2025-11-25", transport)
    pod.stop()
    if transport == "stdio" or sdk == "npm":
        wait_until(lambda: [e for e in server.entries() if "ended" in e], PATIENCE, "the session was ended")


REVISIONS = {"npm": ["2025-03-26", "2025-06-18", "2025-11-25"],
             "pypi": ["2025-03-26", "2025-06-18", "2025-11-25", "2026-07-28"]}


@pytest.mark.full
@BOTH
@EACH
def test_every_revision(house, sdk, transport):
    server = house.server(sdk, transport)
    revisions = REVISIONS[sdk]
    made = {(revision, step): house.register(house.run_of(f"{step}-{revision}"), [step], tool=f"at-{revision}")[0]
            for revision in revisions for step in ("ok", "report")}
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, *[server.tool(section=f"at-{revision}", mcp_revision=revision)
                                               for revision in revisions])
    for operation in made.values():
        house.await_status(operation, "succeeded")
    assert len(server.executions()) == len(made)
    assert sorted(e["revision"] for e in pod.events("mcp.open")) == revisions
    sessions = set()
    for revision in revisions if transport == "http" else []:
        [headers] = [e["headers"] for e in server.executions() if e["meta"]["holdfast/key"] == made[revision, "ok"]]
        assert headers["mcp-protocol-version"] == revision
        assert headers["holdfast-operation-id"] == made[revision, "ok"]
        assert ("mcp-session-id" in headers) == (revision != "2026-07-28")
        sessions.add(headers.get("mcp-session-id"))
    pod.stop()
    if transport == "http":
        wait_until(lambda: {e["ended"] for e in server.entries() if "ended" in e} == sessions - {None}, PATIENCE, "each session was ended")


@pytest.mark.full
@BOTH
def test_an_answer_as_json_alone(house, sdk):
    server = house.server(sdk, "http", "--json")
    operation = register(house, "ok")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    assert house.await_status(operation, "succeeded").remote_id == "r-1"
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("transport,flags,members,words,said", [
    ("http", ["--revision", "2024-11-05"], {}, "offers protocol revision \"2024-11-05\"", None),
    ("stdio", ["--revision", "2024-10-07"], {}, "offers protocol revision \"2024-10-07\"", None),
    ("http", [], {"mcp_revision": "2026-07-28"}, "server/discover: the server answered with error -32601", "no such method"),
    ("stdio", [], {"mcp_revision": "2025-11-25"}, "this tool uses 2025-11-25", None),
    ("http", [], {"mcp_tool": "refund"}, "no tool \"refund\"", None),
    ("stdio", [], {"operation_argument": "kay"}, "no argument \"kay\"", None),
    ("http", ["--no-list"], {}, "tools/list", None)])
def test_a_server_that_cannot_be_used_is_a_sentence_and_nothing_is_sent(house, transport, flags, members, words, said):
    """What the server said stands in a member of the evidence that encryption seals, and not in the log."""
    server = house.server("hostile", transport, *flags)
    operation = register(house, "ok")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(**members))
    told = wait_until(lambda: pod.events("mcp.not_open"), PATIENCE, "it is told")
    assert words in told[0]["detail"] and (said is None or said not in json.dumps(told))
    wait_until(lambda: house.db.operation(operation).attempts_not_sent > 0, PATIENCE, "it is recorded as not sent")
    row = [e for e in house.evidence(operation) if e.kind == "not_sent"][0]
    seen = row.detail["evidence"].pop("seen", None)
    assert seen == said and (said is None or said not in json.dumps(row.detail))
    assert words in row.detail["evidence"]["detail"] and not server.executions()
    pod.stop()


@pytest.mark.full
@EACH
def test_a_list_without_end_is_left_and_takes_no_memory(house, transport):
    server = house.server("hostile", transport, "--pages")
    operation = register(house, "ok")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(timeout_ms=20000))
    wait_until(lambda: len(pod.events("mcp.not_open")) > 1, 60, "it is told, twice")
    assert "tools/list: no end" in pod.events("mcp.not_open")[0]["detail"]
    # A hundred pages of 4 MiB and their trees would be more than a GiB; address sanitizer keeps up to 256 MiB of what is freed.
    assert resident_mib(pod) < 600
    assert house.db.operation(operation).attempts_not_sent > 0 and not server.executions()
    pod.stop()


@pytest.mark.full
def test_what_cannot_be_reached_was_not_sent(house):
    server = house.server("npm", "http")
    port = server.port
    server.kill()
    operation = register(house, "ok")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    wait_until(lambda: house.db.operation(operation).attempts_not_sent > 0, PATIENCE, "it is recorded as not sent")
    server.start(port)
    house.await_status(operation, "succeeded")
    assert len(server.executions()) == 1
    pod.stop()


@pytest.mark.full
@pytest.mark.parametrize("sdk, flags", [("npm", ()), ("pypi", ()), ("npm", ("--one",))])
def test_a_server_that_forgot_its_sessions_is_asked_for_a_new_one(house, sdk, flags):
    """With --one it says so by 400, as npm's transport does that was not initialized. All calls that are under way hear it."""
    server = house.server(sdk, "http", *flags)
    members = {"mcp_revision": "2025-11-25"}
    first = register(house, "ok")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(**members))
    house.await_status(first, "succeeded")
    port = server.port
    server.kill()
    server.start(port)
    steps = [f"s{i}" for i in range(8)]
    server.process.send_signal(signal.SIGSTOP)  # or the first refusal could arrive before another call is sent
    second = house.register(house.run_of("many"), steps)
    wait_until(lambda: server.connections() > 1, PATIENCE, "several calls are under way")
    server.process.send_signal(signal.SIGCONT)
    for operation in second:
        house.await_status(operation, "succeeded")
    assert all(len(server.executions(step)) == 1 for step in steps) and len(pod.events("mcp.open")) == 2
    told = [e.detail["evidence"] for o in second for e in house.evidence(o) if e.kind == "not_sent"]
    assert len(told) > 1 and {(e["status"], e["reading"]) for e in told} == {(400 if flags else 404, "no_session")}
    pod.stop()


@pytest.mark.full
def test_a_400_in_a_session_that_lives_is_about_the_call(house):
    server = house.server("hostile", "http", "--session")
    operation = register(house, "bad_request")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    assert house.await_status(operation, "failed_final").result == {"status": 400}
    assert len(pod.events("mcp.open")) == 1
    pod.stop()


# ---- faults ----

@pytest.mark.full
@BOTH
@EACH
def test_a_timeout_is_unknown_and_the_key_settles_it(house, sdk, transport):
    server = house.server(sdk, transport)
    none = register(house, "hang")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool("pay_once", timeout_ms=4000))
    seen = in_doubt(house, none)
    assert (seen["fault"], seen["may_have_been_sent"]) == ("timeout", True) and seen["bytes_sent"] > 100
    assert len(wait_until(server.executions, PATIENCE, "it was executed")) == 1
    keyed = house.register(house.run_of("t2"), ["hang"], **KEY)[0]
    wait_until(lambda: house.db.operation(keyed).attempts >= 2, PATIENCE, "its key is repeated")
    server.release()
    house.await_status(keyed, "succeeded")
    assert len([e for e in server.executions() if e.get("operation") == keyed]) == 1
    row = house.db.operation(none)  # an attempt can time out unsent while the server starts
    assert row.attempts - row.attempts_not_sent == 1, "of capability none, never again"
    assert len(server.executions()) == 2
    pod.stop()


@pytest.mark.full
@BOTH
def test_an_answer_after_the_timeout_settles_what_it_is_about(house, sdk):
    server = house.server(sdk, "stdio")
    operation = register(house, "hang")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(timeout_ms=5000))
    assert in_doubt(house, operation)["fault"] == "timeout"
    server.release()
    row = house.await_status(operation, "succeeded")
    assert row.result["step"] == "hang" and row.attempts - row.attempts_not_sent == 1 and len(server.executions()) == 1
    assert "late" in [e.kind for e in house.evidence(operation)]
    pod.stop()


@pytest.mark.full
@BOTH
@EACH
def test_a_server_killed_in_mid_call_is_unknown_and_the_key_settles_it(house, sdk, transport):
    server = house.server(sdk, transport)
    none = register(house, "die")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool("pay_once"))
    assert in_doubt(house, none)["fault"] == "closed"
    if transport == "http":
        server.process.wait(60)
        server.start(server.port)
    keyed = house.register(house.run_of("t2"), ["ok"], **KEY)[0]
    house.await_status(keyed, "succeeded")
    assert len(server.executions("die")) == 1 and len(server.executions("ok")) == 1
    pod.stop()


@pytest.mark.full
@BOTH
@pytest.mark.parametrize("step", ["ok", "report"])
def test_a_stream_cut_after_the_effect_is_unknown_and_the_key_settles_it(house, sdk, step):
    server = house.server(sdk, "http")
    cuts = []

    def watch(message):
        if b"tools/call" in message.head and len(cuts) < 2:
            cuts.append(message.kind)
            return "after"
        return None
    proxy = house.proxy(server.port, watch)
    none = register(house, step)
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool("pay_once", port=proxy.port))
    assert in_doubt(house, none)["fault"] == "closed" and len(wait_until(server.executions, PATIENCE, "it was executed")) == 1
    keyed = house.register(house.run_of("t2"), [step], **KEY)[0]
    row = house.await_status(keyed, "succeeded")
    assert row.attempts == 2 and len([e for e in server.executions() if e.get("operation") == keyed]) == 1
    assert len(cuts) == 2
    pod.stop()


@pytest.mark.full
@BOTH
def test_a_hint_takes_a_promise_away(house, sdk):
    server = house.server(sdk, "http")
    cuts = []

    def watch(message):
        if b"tools/call" in message.head:
            cuts.append(message.kind)
            return "after"
        return None
    proxy = house.proxy(server.port, watch)
    operation = register(house, "ok", **KEY)
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool("pay_hinted", port=proxy.port, capability="idempotency_key",
                                                         retention_ms=3600000, operation_argument="operation"))
    wait_until(lambda: [e for e in house.evidence(operation) if e.kind == "not_sent"], PATIENCE, "its key is not repeated")
    row = [e for e in house.evidence(operation) if e.kind == "not_sent"][0]
    assert row.detail["evidence"]["fault"] == "hint"
    assert house.db.operation(operation).status == "unknown" and len(cuts) == 1
    wait_until(lambda: len(server.executions()) == 1, PATIENCE, "it was executed")
    assert "idempotentHint" in pod.events("mcp.open")[0]["lowered"]
    pod.stop()


@pytest.mark.full
@BOTH
@EACH
def test_what_an_error_of_the_tool_means_is_declared(house, sdk, transport):
    server = house.server(sdk, transport)
    unknown = register(house, "fail")
    final = house.register(house.run_of("t2"), ["fail"], declaration={"tool_errors": "final"})[0]
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    assert in_doubt(house, unknown)["reading"] == "tool_error"
    assert "tool_error" in house.await_status(final, "failed_final").result
    pod.stop()


# ---- tasks ----

@pytest.mark.full
@BOTH
@EACH
def test_a_task_is_stored_by_its_name_and_asked_about(house, sdk, transport):
    server = house.server(sdk, transport)
    operation = register(house, "hang", capability="query", declaration={})
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool("job", capability="query"))
    wait_until(lambda: house.db.operation(operation).remote_id, PATIENCE, "the task's name is stored")
    assert house.db.operation(operation).status == "unknown"
    wait_until(lambda: [e for e in house.evidence(operation) if e.kind == "query"], PATIENCE, "it is asked about")
    assert last(house, operation).get("reading") in ("working", "task")
    name = house.db.operation(operation).remote_id
    server.release()
    row = house.await_status(operation, "succeeded")
    assert (row.remote_id, row.result["step"], row.attempts - row.attempts_not_sent) == (name, "hang", 1)
    assert len(server.executions()) == 1
    pod.stop()


@pytest.mark.full
def test_a_task_of_another_child_settles_nothing(house):
    """A child counts its tasks as it likes: the same name in the next one is another task."""
    server = house.server("hostile", "stdio", "--revision", "2025-11-25")
    asked = {"capability": "query", "declaration": {}}
    lost = register(house, "task-lost", **asked)
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(capability="query"))
    wait_until(lambda: house.db.operation(lost).remote_id, PATIENCE, "the task's name is stored")
    in_doubt(house, register(house, "close"))
    other = register(house, "task-other", **asked)
    wait_until(lambda: house.db.operation(other).remote_id, PATIENCE, "the task's name is stored")
    server.release()
    assert house.await_status(other, "succeeded").result["step"] == "task-other"
    assert house.db.operation(lost).remote_id == house.db.operation(other).remote_id
    # Two more queries, so that one certainly starts after the new child has reused the name.
    enough = len(house.evidence(lost)) + 2

    def asked_again():
        house.db.sql("UPDATE @schema@.tool_operations SET not_before = now() WHERE operation_id = %s AND query_owner IS NULL "
                     "AND status = 'unknown' RETURNING 1", lost)
        return len(house.evidence(lost)) >= enough or house.db.operation(lost).status != "unknown"
    wait_until(asked_again, PATIENCE, "it is asked about again")
    assert house.db.operation(lost).status == "unknown"
    assert "created the task" in last(house, lost)["detail"]
    pod.stop()


# ---- hostile ----

SHARED = ["flood", "long_line", "wrong_id", "deep", "both", "input", "refuse", "silent"]
HOSTILE = {"http": SHARED + ["header_flood", "html", "drip"], "stdio": SHARED + ["deaf", "close"]}
FAULTS = {"flood": ("too_large", "flood"), "long_line": ("too_large",), "header_flood": ("too_large",), "drip": ("timeout",),
          "deaf": ("timeout",), "close": ("closed",)}


@pytest.mark.full
def test_pings_inside_a_stream_are_answered_and_not_without_end(house):
    server = house.server("hostile", "http")
    operation = register(house, "pings")
    asked = register(house, "asks")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    assert house.await_status(operation, "succeeded").remote_id == "h", "it waited for an answer"
    house.await_status(asked, "succeeded")
    wait_until(lambda: len([e for e in server.entries() if "answer" in e]) >= 8, PATIENCE, "its first pings are answered")
    pod.stop()
    answers = [e["answer"] for e in server.entries() if "answer" in e]
    pings = {a["id"] for a in answers if a.get("result") == {}}
    assert pings <= {f"p-{i}" for i in range(8)} and len(answers) <= 9, "of a hundred, eight"
    assert all(a["error"]["code"] == -32601 for a in answers if a["id"] == "s-1"), "we are no sampling client"


@pytest.mark.full
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]", "0.0.0.0", "2130706433"])
def test_a_private_address_is_refused_where_it_is_not_allowed(house, host):
    """By whatever name: what counts is the address that would be connected to, each time anew."""
    server = house.server("hostile", "http")
    operation = register(house, "ok")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(allow_private="false", url=f"http://{host}:{server.port}/mcp"))
    told = wait_until(lambda: pod.events("mcp.not_open"), PATIENCE, "it is told")
    assert "address_denied" in told[0]["detail"], told
    wait_until(lambda: house.db.operation(operation).attempts_not_sent > 0, PATIENCE, "it is recorded as not sent")
    assert not server.entries()
    pod.stop()


@pytest.mark.full
def test_a_redirect_is_not_followed(house):
    with socket.create_server(("127.0.0.1", 0)) as other:
        server = house.server("hostile", "http", "--redirect", f"http://127.0.0.1:{other.getsockname()[1]}/mcp")
        operation = register(house, "ok")
        pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
        assert in_doubt(house, operation)["status"] == 307
        assert len(server.executions()) == 1 and not select.select([other], [], [], 0)[0], "nobody came"
        pod.stop()


@pytest.mark.full
@EACH
def test_many_calls_at_once(house, transport):
    """On one session: each is executed once, and has its own answer."""
    server = house.server("npm", transport)
    made = {}
    for group in range(4):
        got = house.run_of(f"load-{group}")
        steps = [f"ok-{group}-{n}" for n in range(150)]
        made.update(zip(house.register(got, steps), steps))
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP + "\nmax_in_flight = 600", server.tool(timeout_ms=PATIENCE * 1000, max_in_flight=600))
    done = "SELECT count(*) AS n FROM @schema@.tool_operations WHERE status = 'succeeded'"
    wait_until(lambda: house.db.sql(done)[0].n == len(made), PATIENCE, "all are done")
    rows = house.db.sql("SELECT operation_id, result FROM @schema@.tool_operations")
    assert {row.operation_id: row.result["step"] for row in rows} == made, "no answer was taken for another's"
    assert sorted(e["step"] for e in server.executions()) == sorted(made.values())
    assert len(pod.events("mcp.open")) == 1
    pod.stop()


@pytest.mark.full
@EACH
def test_hostile_answers_are_bounded_and_unknown(house, transport):
    server = house.server("hostile", transport)
    steps = HOSTILE[transport]
    made = {step: house.register(house.run_of(step), [step], tool=step)[0] for step in steps}
    timeouts = {step: 4000 if "timeout" in FAULTS.get(step, ("timeout",)) else 25000 for step in steps}
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, *[server.tool(section=step, timeout_ms=timeouts[step], max_response_bytes=5 << 20)
                                               for step in steps])
    for step, operation in made.items():
        seen = in_doubt(house, operation)
        assert seen["fault"] in FAULTS.get(step, ("none", "timeout")), (step, seen)
        assert len(wait_until(lambda step=step: server.executions(step), PATIENCE, f"{step} is executed")) == 1
    assert resident_mib(pod) < 300
    after = house.register(house.run_of("after"), ["ok"], tool="flood")[0]
    house.await_status(after, "succeeded")
    pod.stop()


@pytest.mark.full
@EACH
def test_the_limit_applies_to_the_result_and_not_to_its_two_copies(house, transport):
    server = house.server("hostile", transport)
    fits, exceeds = register(house, "sized90000"), register(house, "sized110000")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(max_response_bytes=100000))
    assert house.await_status(fits, "succeeded").result["text"] == "x" * 90000
    row = house.await_status(exceeds, "succeeded")
    assert (row.result, row.remote_id) == ({"$result_too_large": True}, "h")
    pod.stop()


LEAVES_A_HELPER = """
import json, os, subprocess, sys
for line in sys.stdin:
    request = json.loads(line)
    if request["method"] == "tools/call" and not os.path.exists(sys.argv[1]):
        open(sys.argv[1], "w").close()
        subprocess.Popen(["sleep", "600"])
        os._exit(%d)
    if "id" in request:
        result = {"supportedVersions": ["2026-07-28"], "tools": [{"name": "pay"}], "content": []}
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


@pytest.mark.full
@pytest.mark.parametrize("status", [1, pytest.param(0, marks=pytest.mark.full)])
def test_no_call_goes_to_a_dead_server_whose_helper_holds_the_pipes(house, tmp_path, status):
    (tmp_path / "server.py").write_text(LEAVES_A_HELPER % status)
    first = register(house, "first")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, f"[tool.pay]\nkind = mcp\ntimeout_ms = {20000 if status else 6000}\n"
                    f"command = exec {sys.executable} {tmp_path}/server.py {tmp_path}/died")
    wait_until((tmp_path / "died").exists, PATIENCE, "the server has the call")
    wait_until(lambda: not subprocess.run(["pgrep", "-f", f"{tmp_path}/died"], capture_output=True).stdout, PATIENCE, "it has exited")
    house.await_status(register(house, "second"), "succeeded")
    assert in_doubt(house, first)["fault"] == ("closed" if status else "timeout")
    pod.stop()


@pytest.mark.full
def test_a_deaf_server_holds_up_nobody_for_ever(house):
    server = house.server("hostile", "stdio")
    deaf = register(house, "deaf")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool(timeout_ms=4000))
    wait_until(lambda: server.executions("deaf"), PATIENCE, "it reads no more")
    body = {"step": "ok", "pad": "y" * 30000}
    many = [house.register(house.run_of(f"m{i}"), ["ok"], body=body)[0] for i in range(6)]
    in_doubt(house, deaf)
    def ended(one):
        row = house.db.operation(one)
        return row.status == "succeeded" or (row.status == "unknown" and row.attempts > row.attempts_not_sent)
    for operation in many:
        wait_until(lambda one=operation: ended(one), 60, "each has an end")
    written = [o for o in many if house.db.operation(o).status == "unknown"]
    assert len(server.executions("ok")) == len(many) - len(written) > 0, "what the pipe did not take went to the next child"
    pod.stop()


@pytest.mark.full
@EACH
def test_what_stands_beside_an_answer_does_no_harm(house, transport):
    server = house.server("hostile", transport)
    made = [register(house, step) for step in ("chatter", "asks", "twice", "linger")]
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    for operation in made:
        assert house.await_status(operation, "succeeded").remote_id == "h"
    pod.stop()


@pytest.mark.full
@BOTH
@EACH
def test_tool_check_says_what_is_left_of_the_promise(house, build, sdk, transport):
    server = house.server(sdk, transport)

    def check(name, **members):
        path = os.path.join(house.folder, f"{name}.conf")
        with open(path, "w", encoding="utf-8") as out:
            out.write(server.tool(name, **({"capability": "idempotency_key", "retention_ms": 3600000,
                                            "operation_argument": "operation"} | members)))
        done = subprocess.run([os.path.join(build, "cli", "holdfast"), "tool", "check", "pay", "--json", "--config", path],
                              capture_output=True, text=True, check=False, timeout=PATIENCE)
        assert done.stdout, done.stderr
        said = json.loads(done.stdout)
        assert done.returncode == (0 if said["good"] else 1)
        return said["good"], said["promise"].split()[:2], said["probes"][0]["said"]

    good, promise, said = check("pay_once")
    assert good and promise == ["one", "effect"] and "idempotent true" in said
    good, promise, said = check("pay_hinted")
    assert not good and promise == ["at", "most"] and "no key is repeated" in said
    assert not check("refund")[0] and "no argument" in check("pay", operation_argument="key")[2]
    assert not server.executions(), "dry"


@pytest.mark.full
def test_an_honest_refusal_counts_where_it_is_declared(house):
    server = house.server("hostile", "http")
    operation = register(house, "refuse", declaration={"honest_errors": True})
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    assert house.await_status(operation, "failed_final").result["error"]["code"] == -32602
    pod.stop()


@pytest.mark.full
def test_a_pod_that_stops_leaves_no_child_behind(house):
    server = house.server("npm", "stdio")
    operation = register(house, "hang")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    wait_until(lambda: server.executions("hang"), PATIENCE, "it runs")
    pod.stop(grace_ms=200)
    assert house.db.operation(operation).status == "unknown"
    assert last(house, operation)["fault"] == "cancelled"
    found = subprocess.run(["pgrep", "-f", server.ledger], capture_output=True, text=True, check=False).stdout
    assert not found, "its child has ended with it"


@pytest.mark.full
def test_a_claim_that_meets_the_end_is_not_forgotten(house):
    server = house.server("hostile", "http")
    pod = house.pod(ONLY_DISPATCH, BY_SWEEP, server.tool())
    house.arm("mcp.asked_taken", "hold")
    house.await_reached("mcp.asked_taken")
    operation = register(house, "ok")
    house.await_status(operation, "dispatching")
    pod.say("stop 2000")

    wait_until(lambda: not pod.threads() & {"claim", "reconcile"}, PATIENCE, "thread dispatch is told to end")
    house.disarm("mcp.asked_taken", "hold")
    assert pod.wait() == 0
    row = house.db.operation(operation)
    if row.status != "succeeded":  # the stop came first
        assert (row.status, row.attempts - row.attempts_not_sent) == ("unknown", 0) and not server.executions()
        assert last(house, operation)["fault"] == "stopped"
