"""Streams, state and replies through real pods, Redis and `holdfast serve`."""

import asyncio
import contextlib
import json
import os
import signal
import time
from pathlib import Path

import pytest

import holdfast
from tests.lib import stack
from tests.lib.certificates import certificates  # noqa: F401
from tests.lib.imitations import redis_cluster
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, node_tests, python_worker, replace_worker
from tests.sdk.streaming import (
    ACME,
    OPERATOR,
    api_request,
    await_relay,
    await_stream,
    begin,
    connect,
    operate,
    outline,
    redis_cli,
    release,
    serve,
    stream_key,
    until,
    with_streams,
)

pytestmark = pytest.mark.timeout(600)
MASKED = "[masked]"


@pytest.fixture(scope="module")
def sites(new_site, tmp_path_factory, python_site, request):
    """Returns the site of a language, which has one pod."""
    made = {}

    def site_of(language):
        if language not in made:
            command = (
                python_worker(python_site, APPS / "streams.py")
                if language == "python"
                else f"exec node {request.getfixturevalue('node_project')}/streams.mjs"
            )
            site = made[language] = new_site(tmp_path_factory.mktemp(language), with_streams, command, redis)
            running.callback(site.finish)
            site.start()
            serve(site)
        return made[language]

    with stack.Redis() as redis, contextlib.ExitStack() as running:
        yield site_of


@pytest.fixture(params=["python", pytest.param("typescript", marks=pytest.mark.full)])
def each(sites, request):
    return sites(request.param)


@pytest.fixture
def site(sites):
    return sites("python")


@pytest.fixture
def own(new_site, tmp_path, python_site):
    """A site with a Redis of its own, and nothing started."""
    with stack.Redis() as redis:
        with new_site(tmp_path, with_streams, python_worker(python_site, APPS / "streams.py"), redis) as site:
            yield site


def says(attempt):
    return lambda event: event.type == "chunk" and event.data.startswith(f"{attempt}.")


def test_chunks_state_and_logs_arrive_while_the_step_runs(each):
    task = begin(each, "speak", hold=True)
    stream, events = each.client.stream(task, logs=True), []
    while not ({"state", "log"} <= {event.type for event in events} and any(map(says(1), events))):
        events.append(next(stream))
    assert each.client.state(task) == {"phase": "talking", "card": MASKED}
    release(each, task)
    events += stream
    said = [event for event in events if event.type == "chunk" and event.step == "say"]
    assert [(event.index, event.data) for event in said] == [(n, f"1.{n} ") for n in range(len(said))]
    assert [event.data["phase"] for event in events if event.type == "state"] == ["talking", "done"]
    assert [(e.step, e.data["level"], e.data["text"]) for e in events if e.type == "log"] == [
        ("say", "info", "attempt 1")
    ]
    assert outline(events) == ["chunk", 1, "end"]
    assert events[-1].data == {"run_id": each.client.status(task).run_id, "status": "succeeded"}


@pytest.mark.full
def test_a_stream_follows_its_slot_to_another_node(new_site, tmp_path, python_site):
    command = python_worker(python_site, APPS / "streams.py")
    with redis_cluster(2) as (entry, owner), new_site(tmp_path, with_streams, command, entry) as site:
        site.start()
        serve(site)
        task = begin(site, "speak", hold=True)
        stream = site.client.stream(task)
        events = until(stream, says(1))
        slot, target = owner.cluster("KEYSLOT", "{0}"), entry.cluster("MYID")
        entry.cluster("SETSLOT", slot, "IMPORTING", owner.cluster("MYID"))
        owner.cluster("SETSLOT", slot, "MIGRATING", target)
        while keys := owner.cluster("GETKEYSINSLOT", slot, 1000):
            owner.client.migrate(stack.HOST, entry.port, keys, 0, 60_000)
        for node in entry, owner:
            node.cluster("SETSLOT", slot, "NODE", target)
        release(site, task)
        events += stream
        said = [event.index for event in events if event.type == "chunk" and event.step == "say"]
        assert said == list(range(len(said))) and outline(events) == ["chunk", 1, "end"]
        assert outline(site.client.stream(begin(site, "speak"))) == ["chunk", 1, "end"]


def test_a_retry_resets_its_step_and_every_position_resumes_exactly(each):
    task = begin(each, "speak", fail=1)
    events = [event for event in each.client.stream(task) if event.type != "state"]
    assert outline(events) == ["chunk", 1, "reset", 2, "end"]
    assert [event.step for event in events if event.type == "reset"] == ["say"]
    for n, event in enumerate(events, 1):
        assert [e for e in each.client.stream(task, after=event.position) if e.type != "state"] == events[n:]


def test_values_arrive_unchanged_and_redis_holds_no_plaintext(each):
    task = begin(each, "values")
    events = list(each.client.stream(task))
    written = ["a\nb\r\n\ndata: x\u2028", "\0\ud83d", None, 2**63 - 1, {"card": MASKED, "n": [1.5]}]
    written += [{"$sealed": "v1.k1.a.b", "place": "x"}, "x" * 249_998]
    for step in ("write", "write#2"):
        assert [event.data for event in events if event.step == step] == written
    talk = begin(each, "speak")
    list(each.client.stream(talk))
    for kind, of, secret in (("chunks", task, "4111-chunk"), ("logs", talk, "attempt 1")):
        stored = redis_cli(each, "XRANGE", f"{each.prefix}{kind}:{each.client.status(of).run_id}", "-", "+")
        assert '{"$sealed":"v1.k1.' in stored and secret not in stored


def test_requests_get_their_replies_once(each):
    client, task = each.client, begin(each, "chat")
    assert client.state(task) is None
    first = client.request(task, "ask", "one", signal_id=f"{task}-1")
    assert (first, client.state(task)) == ({"echo": "one", "turn": 1, "card": MASKED}, {"turns": 1})
    with pytest.raises(TimeoutError, match=f"{task}-2"):
        client.request(task, "ask", "later", signal_id=f"{task}-2", timeout="100ms")
    replace_worker(each.pods[0])
    client.signal(task, "now")
    assert client.request(task, "ask", "later", signal_id=f"{task}-2")["turn"] == 2
    assert "4111-reply" not in str(each.db.sql("SELECT checkpoint FROM @schema@.agent_runs"))
    assert "4111-reply" not in operate(each, "show", task, "--json").stdout
    for _ in range(2):  # while it runs, and afterwards
        with pytest.raises(holdfast.NoReply):
            client.request(task, "ask")
    assert client.request(task, "ask", "one", signal_id=f"{task}-1") == first
    assert [(e.type, e.step) for e in client.stream(task)] == [
        ("state", None),
        ("chunk", "echo"),
        ("chunk", "echo#2"),
        ("end", None),
    ]


@pytest.mark.full
def test_a_retried_run_replies_and_an_old_position_keeps_its_run(site):
    client, task = site.client, begin(site, "chat")
    client.request(task, "ask", "one")
    before = until(client.stream(task), lambda event: event.type == "chunk")[-1]
    client.signal(task, "ask", "later", signal_id=f"{task}-1")
    consumed = "SELECT count(*) FROM @schema@.signals WHERE signal_id = %s AND consumed_by IS NOT NULL"
    wait_until(lambda: site.db.one(consumed, f"{task}-1"), PATIENCE, "the request is consumed")
    operate(site, "cancel", task)
    with pytest.raises(holdfast.NoReply):
        client.request(task, "ask", "later", signal_id=f"{task}-1")
    operate(site, "retry", task)
    client.signal(task, "now")
    assert client.request(task, "ask", "later", signal_id=f"{task}-1")["turn"] == 2
    assert list(client.stream(task, after=before.position))[-1].data["status"] == "cancelled"
    assert until(client.stream(task), lambda event: event.type in ("chunk", "gap"))[-1].data == "later"


@pytest.mark.full
def test_the_step_of_a_crashed_worker_is_reset_even_if_it_writes_nothing_more(site):
    task = begin(site, "speak", hold=True, silent=2)
    stream = site.client.stream(task)
    events = until(stream, says(1))
    replace_worker(site.pods[0])
    assert outline([*events, *stream]) == ["chunk", 1, "reset", "end"]


@pytest.mark.full
def test_the_async_client(site):
    async def converse():
        async with connect(site, holdfast.AsyncClient) as client:
            events = client.stream(task)
            # More waits than the client's shared pool has threads.
            replies = await asyncio.gather(*(client.request(task, "ask", n) for n in range(10)))
            assert sorted(reply["turn"] for reply in replies) == list(range(1, 11))
            assert await client.state(task) == {"turns": 10}
            await client.signal(task, "ask")
            return sorted([event.data async for event in events if event.type == "chunk"])

    task = begin(site, "chat")
    assert asyncio.run(converse()) == list(range(10))


def test_the_typescript_client(site, node_project):
    settings = {"CLIENT_API": f"http://{site.address}", "CLIENT_TOKEN": OPERATOR, "TOPICS_PREFIX": site.prefix}
    settings["KAFKA_BOOTSTRAP_SERVERS"] = site.kafka.bootstrap
    node_tests(node_project, "client:", {f"HOLDFAST_{k}": v for k, v in settings.items()}, file="streams.test.mjs")


def test_the_commands(site):
    talk, chat = begin(site, "speak", fail=1, log="x\n[end] failed"), begin(site, "chat")
    printed = operate(site, "stream", talk, "--logs")
    assert "\n  [end] failed" in printed.stderr and "\n[end] failed" not in printed.stderr
    assert printed.stdout == "hello 1.0 1.1 1.2 \n2.0 2.1 2.2 \n"
    assert {"[reset] say", "[info] attempt 2", '[state] {"phase":"done"}'} <= set(printed.stderr.splitlines())
    events = [json.loads(line) for line in operate(site, "stream", talk, "--json").stdout.splitlines()]
    assert operate(site, "stream", talk, "--after", events[-3]["position"]).stdout == "2.2 \n"
    assert operate(site, "state", site.client.status(talk).run_id).stdout == '{"phase":"done"}\n'
    assert json.loads(operate(site, "signal", chat, "ask", "-p", "7", "--reply").stdout)["echo"] == 7
    assert "timed out" in operate(site, "signal", chat, "other", "--reply", "--timeout", "1", code=2).stderr
    operate(site, "cancel", chat)
    assert operate(site, "stream", chat, code=1).stdout == "7\n"
    assert "there is no task nobody" in operate(site, "state", "nobody", code=1).stderr


def test_positions_and_tenants_are_checked(site):
    task = begin(site, "speak")
    *_, chunk, end = (event for event in site.client.stream(task) if event.type != "state")
    with api_request(site, f"tasks/{task}/stream?after=x", **{"Last-Event-ID": chunk.position}) as response:
        assert response.getheader("Content-Type") == "text/event-stream"
        assert response.read().decode().count("event: ") == 2  # the state and the end
    with connect(site, token=ACME, tenant_id="acme") as acme:
        assert acme.submit("speak", {}, task_id=task).result(PATIENCE)
        assert outline(acme.stream(task)) == ["chunk", 2, "end"]
        other_run = acme.status(task).run_id
    for path, token, status in [
        (f"tasks/{task}/stream?after={end.position}", OPERATOR, 204),
        (f"tasks/{task}/stream?after={end.position}0", OPERATOR, 400),
        (f"runs/{other_run}/stream?after={chunk.position}", OPERATOR, 400),
        (f"tasks/{task}/stream?after={chunk.position}", ACME, 400),
        (f"runs/{end.data['run_id']}/stream", ACME, 404),
        (f"tasks/{task}/state?tenant=default", ACME, 403),
    ]:
        with api_request(site, path, token) as response:
            assert response.status == status, path
    erase = """SELECT document ->> 'outcome' FROM @iface@.erase_task(jsonb_build_object('task', %s::text))"""
    wait_until(lambda: site.db.one(erase, task) == "ok", PATIENCE, "the task is erased")
    assert site.client.state(task) is None
    with pytest.raises(holdfast.ApiError, match="erased"):
        next(site.client.stream(task))


@pytest.mark.full
def test_a_takeover_fences_the_stale_pod(own):
    lease = {"lease.ttl_ms": 5100, "lease.heartbeat_timeout_ms": 2000, "worker.app.heartbeat_timeout_ms": 600_000}
    stale = own.start(lease)
    serve(own)
    task = begin(own, "speak", hold=True)
    stream = own.client.stream(task)
    events = until(stream, lambda event: event.step == "say")
    stale.freeze()  # its worker goes on writing
    own.start()
    frozen = outline(events)[-1]
    events += until(stream, lambda event: event.type == "chunk" and event.index == 0 and not says(frozen)(event))
    stale.signal(signal.SIGTERM)
    stale.signal(signal.SIGCONT)
    assert stale.wait(PATIENCE) == 0
    release(own, task)
    words = outline([*events, *stream])
    last = own.client.task(task).result(PATIENCE)
    assert words[-3:] == ["reset", last, "end"] and words.count(last) == 1


@pytest.mark.full
def test_the_loss_of_redis_stalls_nothing_and_is_reported(own):
    own.start()
    serve(own)
    task = begin(own, "speak", hold=True)
    stream = own.client.stream(task)
    until(stream, says(1))
    serve(own)  # the client reconnects
    own.redis.restart(kill=True)
    until(stream, lambda event: event.type == "gap")
    assert until(stream, says(1))[-1].index > 0

    own.redis.pause()
    release(own, task)
    assert own.client.task(task).result(PATIENCE) == own.client.submit("speak").result(PATIENCE) == 1
    assert own.client.state(task) == {"phase": "done"}
    own.redis.kill()
    assert outline(stream)[-2:] == ["gap", "end"]


@pytest.mark.full
def test_a_cancelled_step_ends_with_a_gap_only_if_chunks_may_be_missing(site):
    task = begin(site, "speak", hold=True)
    stream = site.client.stream(task)
    events = until(stream, says(1))
    operate(site, "cancel", task)
    await_stream(site, task, "close")
    assert outline(site.client.stream(task)) == ["chunk", 1, "end"]
    stream.close()
    redis_cli(site, "DEL", stream_key(site, task))
    gap, end = (event for event in site.client.stream(task, after=events[-1].position) if event.type != "state")
    assert (gap.type, "uncertain" in gap.data) == ("gap", False)
    assert outline(site.client.stream(task, after=gap.position)) == ["end"] == [end.type]


@pytest.mark.full
@pytest.mark.parametrize("ending", ["cancel", "raise", "crash", "kill"])
def test_an_unfinished_step_whose_chunks_never_reach_redis_is_a_gap(own, ending):
    """Only the pod is cut off, so the reader finds an empty stream."""
    pod = own.start({"redis.url": f"unix://{own.folder}/absent.sock"})
    serve(own)
    task = own.client.submit("abandon", {"ending": ending}, max_attempts=1).task_id
    wait_until(Path(own.folder, f"{task}.written").exists, PATIENCE, "the step has written a chunk")
    if ending == "kill":
        pod.signal(signal.SIGKILL)
        pod.wait(PATIENCE)
    if ending in ("cancel", "kill"):
        operate(own, "cancel", task)
    gap, end = own.client.stream(task)
    assert (gap.type, end.data["status"]) == ("gap", "failed" if ending in ("raise", "crash") else "cancelled")
    assert gap.data.get("uncertain", False) == (ending in ("cancel", "kill"))


@pytest.mark.full
@pytest.mark.parametrize("ending", ["raise", pytest.param("crash", marks=pytest.mark.full)])
def test_a_run_that_fails_beside_a_step_keeps_its_chunks_without_a_gap(site, ending):
    task = site.client.submit("abandon", {"ending": ending}, max_attempts=1).task_id
    site.await_run(task, "failed", PATIENCE)
    await_stream(site, task, "close")
    assert outline(site.client.stream(task)) == ["chunk", "end"]


@pytest.mark.full
def test_runs_without_chunks_have_no_gap_and_no_stream(site):
    ended, cancelled = begin(site, "chat"), begin(site, "chat")
    site.client.signal(ended, "ask")
    assert outline(site.client.stream(ended)) == ["end"]
    parked = """SELECT count(*) FROM @schema@.agent_runs r JOIN @schema@.worker_leases l USING (run_id)
                 WHERE r.task_id = %s AND r.wait_signal = 'ask' AND l.owner IS NULL"""
    wait_until(lambda: site.db.one(parked, cancelled), PATIENCE, "the run is parked")
    operate(site, "cancel", cancelled)
    assert outline(site.client.stream(cancelled)) == ["end"]
    assert redis_cli(site, "EXISTS", stream_key(site, ended)) == "0\n"


@pytest.mark.full
def test_erase_and_purge_delete_from_redis(own):
    own.start()
    serve(own)
    erased, purged = begin(own, "speak"), begin(own, "speak")
    for task in (erased, purged):
        list(own.client.stream(task))
        await_stream(own, task, "log", "logs")
    runs = {task: own.client.status(task).run_id for task in (erased, purged)}
    await_relay(own)

    def keys(task):
        return redis_cli(own, "KEYS", f"*[gk]s:{runs[task]}*").split()  # logs and chunks

    away = f"unix://{own.folder}/absent.sock"
    refused = operate(own, "erase", erased, "--reason", "asked", "--json", code=1, redis=away)
    assert json.loads(refused.stdout)["streams"] == "failed" and "Redis could not be reached" in refused.stderr
    assert "redis.url is not set" in operate(own, "erase", erased, "--reason", "asked", redis="").stderr
    assert len(keys(erased)) == 4
    printed = operate(own, "stream", erased, "--logs", code=2)
    assert (printed.stdout, "erased" in printed.stderr, operate(own, "state", erased).stdout) == ("", True, "null\n")
    assert json.loads(operate(own, "erase", erased, "--reason", "asked", "--json").stdout)["streams"] == "deleted"
    assert (keys(erased), len(keys(purged))) == ([], 4)
    assert json.loads(operate(own, "purge", "--older-than", "0s", "--json").stdout)["streams"] == "deleted"
    assert keys(purged) == []

    list(own.client.stream(begin(own, "speak")))
    await_relay(own)
    assert "Redis could not be reached" in operate(own, "purge", "--older-than", "0s", redis=away).stderr


@pytest.mark.full
def test_an_open_stream_stops_when_its_run_is_erased(own):
    own.start({"stream.run_bytes": 50_000_000})
    serve(own)
    task = begin(own, "flood", count=150, size=200_000)  # far more than the sockets buffer
    own.client.task(task).result(PATIENCE)
    await_relay(own)
    stream = own.client.stream(task)
    next(stream)
    operate(own, "erase", task, "--reason", "asked", redis="")
    assert redis_cli(own, "EXISTS", stream_key(own, task)) == "1\n"
    time.sleep(1)  # the interval at which the server looks at the run
    with pytest.raises(holdfast.ApiError, match="erased"):
        list(stream)


@pytest.mark.full
def test_without_redis_chunks_are_a_gap_and_the_rest_works(own):
    own.settings["redis.url"] = ""
    pod = own.start()
    serve(own)
    task = begin(own, "chat")
    assert own.client.request(task, "ask", "one")["turn"] == 1
    pod.await_events("stream.unavailable")
    pod.signal(signal.SIGTERM)
    assert pod.wait(PATIENCE) == 0
    state, gap = until(own.client.stream(task), lambda event: event.type == "gap")
    assert (state.data, "redis.url" in gap.data["detail"]) == ({"turns": 1}, True)


@pytest.mark.full
def test_memory_is_bounded(own):
    own.start({"stream.run_bytes": 100_000, "stream.total_bytes": 250_000})
    serve(own)
    floods = []
    for _ in range(4):
        floods.append(begin(own, "flood", count=300, size=1000))
        list(own.client.stream(floods[-1]))
    events = list(own.client.stream(floods[-1]))
    assert (events[0].type, events[-2].index) == ("gap", 299) and 50 < len(events) < 100
    assert outline(own.client.stream(floods[0])) == ["gap", "end"]
    assert len(redis_cli(own, "KEYS", "*chunks:*:meta").split()) == 2


@pytest.mark.full
def test_a_run_finishes_while_its_reader_reads_nothing(site):
    task = begin(site, "flood", wait=True, count=150, size=200_000)  # far more than the sockets buffer
    stream = site.client.stream(task)
    assert next(stream).data == "ready"
    site.client.signal(task, "go")
    site.client.task(task).result(PATIENCE)
    expected = 0
    for event in stream:
        if event.type == "chunk":
            assert expected in (event.index, None) and int(event.data[-3:]) == event.index
        expected = event.index + 1 if event.type == "chunk" else None if event.type == "gap" else expected
    assert expected in (150, None)


@pytest.mark.full
def test_redis_with_tls_and_a_password(own, certificates):  # noqa: F811
    both, port = str(certificates / "good.both"), stack.free_port()
    tls = ["tls-cert-file", both, "tls-key-file", both, "tls-auth-clients", "no", "tls-port", str(port)]
    assert redis_cli(own, "CONFIG", "SET", *tls, "requirepass", "secret") == "OK\n"
    own.settings |= {"redis.url": f"rediss://:secret@127.0.0.1:{port}/2", "redis.ca_file": certificates / "ca.pem"}
    own.start()
    serve(own)
    assert [event.type for event in own.client.stream(begin(own, "values"))] == ["chunk"] * 14 + ["end"]


@pytest.mark.full
def test_many_readers_block_no_other_request(own):
    own.start()
    serve(own, {"api.max_readers": 300})
    task = begin(own, "chat")
    with contextlib.ExitStack() as readers:
        # They never read, and they outnumber the connections that the server has for other requests.
        statuses = [readers.enter_context(api_request(own, f"tasks/{task}/stream")).status for _ in range(301)]
        assert statuses == [200] * 300 + [503]
        assert own.client.request(task, "ask", "one")["turn"] == 1

    def has_room():
        with api_request(own, f"tasks/{task}/stream") as response:
            return response.status == 200

    wait_until(has_room, PATIENCE, "the closed streams are released")


@pytest.mark.full
def test_a_long_wait_and_a_reload_of_the_tokens(own):
    own.start()
    serve(own)
    task, began = begin(own, "chat"), time.monotonic()
    with api_request(own, f"tasks/{task}/stream") as stream:
        body = json.dumps({"reason": "test", "name": "other", "timeout_ms": 20_000})
        with api_request(own, f"tasks/{task}/request", body=body) as response:
            assert (response.status, time.monotonic() - began > 20) == (202, True)
        os.kill(own.server.pid, signal.SIGHUP)
        assert stream.read().count(b":\n\n") >= 3
