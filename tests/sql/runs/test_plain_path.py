"""The short paths for one plain run give the same outcomes, rows and events as the general paths.

A run goes from its submission to its success. Before each of its calls, that call is also tried with each twist, such
as a stale epoch or a paused tool, and with random pairs of twists: once on each path, in a transaction that is undone.
"""

import collections
import contextlib
import datetime
import functools
import random
import re
import types
import uuid

import neighbour_work
import psycopg
import pytest
from database import Database, intent
from verbs import signal

TOKEN = uuid.UUID(int=7)
OWNER = f"pod/{TOKEN}"
RUN = types.SimpleNamespace(run_id=uuid.UUID("00000000-0000-7000-8000-000000000001"), tenant_id="default")
PAIRS = 12  # for each call
# How the result v of each function shows that it has written.
PATHS = {"submit_plain": "v", "commit_plain": "v.o_revision IS NOT NULL", "record_plain": "v.o_run_id IS NOT NULL"}
GENERATED = {"seq", "event_id", "evidence_id", "history_id", "id", "lock_wait_us"}


def sql(statement):
    return lambda db, _: db.sql(statement)


def having(**changes):
    return lambda _, call: call.update(changes)


def calling(**changes):
    def twist(_, call):
        for each in call.get("intents", []):
            each.update(changes)

    return twist


def replacing_step(step, **changes):
    def twist(_, call):
        if call.get("intents"):
            call["intents"] = [intent(RUN, step, claim_ms=600_000, **changes)]
            call["waits"] = [call["intents"][0]["operation_id"]]

    return twist


def run_has(assignments):
    return sql(f"UPDATE @schema@.agent_runs SET {assignments} WHERE task_id = 't'")


def waiting_call(priority):
    def twist(db, _):
        db.submit(task="other", handler="other", priority=priority)
        [got] = db.claim("other/p", handlers=["other"])
        lease = {"run_id": got.run_id, "owner": "other/p", "epoch": got.epoch, "revision": got.revision}
        db.commit(lease | {"intents": [intent(got, "pay")]})

    return twist


def rule(table, **row):
    return sql(f"INSERT INTO @schema@.{table} ({', '.join(row)}) VALUES ({', '.join(map(repr, row.values()))})")


# Rules about other handlers, tenants and tools, which must not divert a run from the short path.
OTHERS = {
    "other handler": rule("handler_limits", handler="x", paused=True, max_concurrency=1),
    "other tenant": rule("tenant_pauses", tenant_id="x", paused=True),
    "other flow": rule("flow_policies", handler="x", enabled=True, ordered=True),
    "other approval": rule("approval_rules", tool_name="x"),
    "other limit": rule("tool_limits", tool_name="x", max_in_flight=1),
    "other pause": rule("tool_pauses", tool_name="x", paused=True, failures=3),
    "other route": rule("relay_routes", topic="x", selector="tenant:x"),
}
ANY_CALL = OTHERS | {
    "handler paused": rule("handler_limits", handler="plan", paused=True),
    "handler concurrency": rule("handler_limits", handler="plan", max_concurrency=1),
    "handler rate": rule("handler_limits", handler="plan", rate_per_s=1),
    "tenant paused": rule("tenant_pauses", tenant_id="default", paused=True),
    "tenant resumed": rule("tenant_pauses", tenant_id="default", paused=False),
    "tenant route": rule("relay_routes", topic="t", selector="tenant:default"),
    "handler route": rule("relay_routes", topic="h", selector="handler:plan"),
    "one shard": sql("UPDATE @schema@.control SET shards = 1"),
    "no run.started": sql("UPDATE @schema@.control SET omits_started = true"),
    "gate closed": sql("UPDATE @schema@.control SET gate_closed = true"),
    "small limits": sql("UPDATE @schema@.control SET max_body_bytes = 1024, max_output_bytes = 1024"),
}
HELD_RUN = ANY_CALL | {
    "expired": sql("UPDATE @schema@.worker_leases SET expires_at = now() - interval '1 s'"),
    "taken over": sql("UPDATE @schema@.worker_leases SET owner = 'b/p', epoch = 2"),
    "cancelled": lambda db, _: db.cancel(task="t"),
    "signalled": lambda db, _: signal(db, task="t"),
    "old": run_has("created_at = now() - interval '1 hour'"),
    "one attempt": run_has("max_attempts = 1"),
    "failed before": run_has("failures = 2"),
    "failure stored": sql("""UPDATE @schema@.run_data SET failure = '{"reason": "x"}'"""),
    "deadline passed": run_has("deadline = now() - interval '1 hour'"),
    "deadline ahead": run_has("deadline = now() + interval '1 hour'"),
    "awaited a signal": run_has("awaited_signal = 'go'"),
    "diverged": run_has("has_waited = true, diverged = true"),
    "approval": rule("approval_rules", tool_name="pay"),
    "budget": rule("approval_rules", tool_name="pay", required=False, budget=1),
    "tool limit": rule("tool_limits", tool_name="pay", rate_per_s=1, tokens=0),
    "tool paused": rule("tool_pauses", tool_name="pay", paused=True),
    "tool failing": rule("tool_pauses", tool_name="pay", failures=3),
}
TWISTS = {
    "submit": ANY_CALL
    | {
        "flow": rule("flow_policies", handler="plan", enabled=True, ordered=True),
        "queue": lambda db, _: db.submit(task="first"),
        "known task": lambda db, _: db.submit(task="t", handler="other"),
        "known key": lambda db, call: db.submit(task="u", handler="other", key=call["key"], own_key=call["own_key"]),
        "cancel waits": lambda db, _: db.cancel(task="t"),
        "signal waits": lambda db, _: signal(db, task="t"),
        "purged": sql("INSERT INTO @schema@.purged_runs VALUES (gen_random_uuid(), @schema@.task_key('default', 't'))"),
        "purged duplicate": lambda db, call: (TWISTS["submit"]["purged"](db, call), call.update(dedup=True)),
        "recovering": sql("UPDATE @schema@.control SET lost_before = now()"),
        "own key": having(own_key=True, key="k"),
        "dedup": having(dedup=True),
        "labels": having(labels={"customer": "c1"}, priority=3, by="ann"),
        "large input": having(input="x" * 2000),
        "no input": having(input=None),
        "prefetch": having(attempt=0),
        "no lease": having(attempt=None),
        "default attempts": having(max_attempts=None),
        "no attempts": having(max_attempts=0),
        "later": having(not_before=datetime.datetime(2999, 1, 1, tzinfo=datetime.UTC)),
        "deadline": having(deadline=datetime.datetime(2999, 1, 1, tzinfo=datetime.UTC)),
        "key": having(concurrency_key="k"),
        "reason": having(reason="why"),
        "rejected": having(reject={"reason": "invalid"}),
        "too old": having(source="t/0/1/1000"),
        "replace": having(cancel_previous=True),
        "empty task": having(task=""),
        "long tenant": having(tenant="x" * 65),
        "long handler": having(handler="x" * 251),
        "no digest": having(digest=None),
    },
    "commit": HELD_RUN
    | {
        "other owner": having(owner="b/p"),
        "other epoch": having(epoch=2),
        "old revision": lambda _, call: call.update(revision=call["revision"] - 1),
        "no revision": having(revision=None),
        "no commit ID": having(commit_id=None),
        "repeated": lambda db, call: db.commit(call, dispatcher="d"),
        "second epoch": lambda db, call: (db.sql("UPDATE @schema@.worker_leases SET epoch = 2"), call.update(epoch=2)),
        "open call": lambda db, call: (
            db.commit(
                {key: call[key] for key in ("run_id", "owner", "epoch", "revision")} | {"intents": [intent(RUN, "x")]}
            ),
            call.update(revision=(call["revision"] or 0) + 1),
        ),
        "checkpoint": having(checkpoint={"n": 1}),
        "large checkpoint": having(checkpoint="x" * 2000),
        "large journal": having(journal=["x" * 20_000]),
        "no output": having(output=None),
        "failed": having(finish="failed"),
        "unknown ending": having(finish="done"),
        "release": having(release=True),
        "parks": having(stay=False),
        "any": having(wait_mode="any"),
        "timeout": having(wait_ms=600_000),
        "retry": having(retry_ms=600_000),
        "event": having(events=[("shipped", {})]),
        "history large": having(large=True),
        "call ahead": waiting_call(priority=1),
        "call behind": waiting_call(priority=0),
        "first claim": sql("DELETE FROM @schema@.claim_durations"),
        "known step": replacing_step("c0"),
        "next version": replacing_step("c0", version=2),
        "child": replacing_step("child", tool="holdfast.task"),
        "empty step": replacing_step(""),
        "long step": replacing_step("x" * 200),
        "needs approval": calling(declaration={"approval": "required"}),
        "has a budget": calling(declaration={"budget": 1}),
        "declared": calling(declaration={"retention_ms": 6e8, "escalate_after_ms": 6e5}, capability="idempotency_key"),
        "undo": calling(declaration={"has_undo": True}),
        "unknown capability": calling(capability="x"),
        "no capability": calling(capability=None),
        "no request": calling(body=None),
        "large request": calling(body="x" * 2000),
        "no claim": calling(claim_ms=None),
        "long claim": calling(claim_ms=10**12),
        "other key": calling(external_key="x"),
        "other step": calling(step="x"),
        "compensates": calling(compensates="x"),
    },
    "result": HELD_RUN
    | {
        "other dispatcher": having(owner="x"),
        "other attempt": having(attempt=2),
        "other revision": having(revision=2),
        "other digest": having(digest="sha256:2"),
        "other process": having(token=uuid.UUID(int=2**127)),
        "missing": having(operation_id="x"),
        "refused": having(verdict="failed_final"),
        "repeated": lambda db, call: send(db, "result", call),
        "remote ID": having(remote_id="r1"),
        "long remote ID": having(remote_id="x" * 1001),
        "no result": having(result=None, evidence=None),
        "large result": having(result="x" * 3000),
        "stored once": having(evidence={"body": "1", "body_is_result": True}),
        "claim expired": sql("UPDATE @schema@.tool_operations SET dispatch_until = now() WHERE status = 'dispatching'"),
        "parked": lambda db, _: db.release({"run_id": RUN.run_id, "owner": OWNER, "epoch": 1}),
        "woken": run_has("woke_reason = 'timeout'"),
        "time ahead": run_has("wait_until = now() + interval '1 hour'"),
        "numbered": run_has("results_seen = 0"),
    },
}

TWISTS["enqueue"] = {
    name: TWISTS["submit"][name] for name in (*ANY_CALL, "flow", "queue", "cancel waits", "signal waits", "recovering")
} | {
    "labels": having(labels='{"customer": "c1"}', priority=3, traceparent=f"00-{1:032}-{2:016}-01"),
    "known task": lambda db, _: db.submit(task="t", input={"n": 1}),
    "purged": sql("""INSERT INTO @schema@.purged_runs (run_id, task, input_digest)
                     SELECT gen_random_uuid(), @schema@.task_key('default', 't'),
                            @schema@.stored_digest(@schema@.input_digest('{"n": 1}'))"""),
    "attempts": having(max_attempts=3),
    "declared attempts": sql("""UPDATE @schema@.registry SET declaration = '{"max_attempts": 7}'"""),
    "no task ID": having(task_id=None),
    "later": TWISTS["submit"]["later"],
    "deadline": TWISTS["submit"]["deadline"],
    "key": TWISTS["submit"]["key"],
}


def send(db, verb, call):
    if verb == "submit":
        return db.submit_leased(OWNER, call)
    if verb == "enqueue":
        return db.sql(f"SELECT @iface@.enqueue({', '.join(f'{name} => %s' for name in call)})", *call.values())
    if verb == "commit":
        return db.commit(call, dispatcher="d")
    return db.answer({key: value for key, value in call.items() if key != "token"}, token=call["token"])


def calls(journal):
    """The calls of one run, each as a function that returns a new copy."""
    record = {"task": "t", "run_id": RUN.run_id, "key": "kafka:1", "own_key": False, "source": "t/0/1/9999999999999"}
    yield "submit", lambda: record | {"max_attempts": 5, "input": {"n": 1}, "traceparent": journal and "00-1-2-01"}

    def write(revision, **members):
        lease = {"run_id": RUN.run_id, "owner": OWNER, "epoch": 1, "revision": revision}
        return lease | {"commit_id": uuid.UUID(int=revision), "journal": journal} | members

    def call(revision, step):
        new = intent(RUN, step, claim_ms=600_000)
        return write(revision, intents=[new], waits=[new["operation_id"]], wait_mode="all", stay=True)

    def result(revision, step):
        claim = {"operation_id": intent(RUN, step)["operation_id"], "owner": f"d/{uuid.UUID(int=revision)}"}
        return claim | {"revision": 1, "attempt": 1, "result": {"ok": 1}, "evidence": {"status": 200}, "token": TOKEN}

    yield "commit", lambda: call(1, "c0") | {"notes": journal and {"replays": True}}
    yield "result", lambda: result(1, "c0")
    yield "commit", lambda: write(2)
    yield "commit", lambda: call(3, "c1")
    yield "result", lambda: result(3, "c1")
    yield "commit", lambda: write(4, finish="succeeded", output={"n": 1})


@pytest.fixture
def db(server):
    """A database in which the setting test.general turns the short paths off, and a sequence counts their writes."""
    name = server.fresh()
    with contextlib.closing(Database(server.of(name))) as made:
        made.sql("CREATE SEQUENCE holdfast.test_taken; GRANT ALL ON holdfast.test_taken TO PUBLIC")
        for function, taken in PATHS.items():
            f = made.one(
                "SELECT pg_get_function_arguments(oid) AS arguments, pg_get_function_result(oid) AS result, pronargs "
                "FROM pg_proc WHERE proname = %s",
                function,
            )
            inputs = ", ".join(f"${n + 1}" for n in range(f.pronargs))
            outputs = re.findall(r"OUT (\w+)", f.arguments)
            ending = "".join(f"{output} := v.{output};" for output in outputs) or "RETURN v;"
            made.sql(f"""
                ALTER FUNCTION holdfast.{function} RENAME TO real_{function};
                CREATE FUNCTION holdfast.{function}({f.arguments}) RETURNS {f.result} LANGUAGE plpgsql AS $$
                DECLARE v {f.result};
                BEGIN
                    IF current_setting('test.general') = 'on' THEN RETURN{"" if outputs else " false"}; END IF;
                    v := holdfast.real_{function}({inputs});
                    IF {taken} THEN PERFORM nextval('holdfast.test_taken'); END IF;
                    {ending}
                END $$;
                GRANT EXECUTE ON FUNCTION holdfast.{function} TO PUBLIC""")
        tables = made.sql(
            "SELECT tablename AS name FROM pg_tables WHERE schemaname = 'holdfast' "
            "AND tablename !~ '^(schema_version|.*_transition)$'"
        )
        rows = " UNION ALL ".join(f"SELECT '{t.name}', to_jsonb(x) FROM holdfast.{t.name} x" for t in tables)
        made.sql(
            "CREATE FUNCTION all_rows() RETURNS TABLE (name text, content jsonb) LANGUAGE plpgsql "
            f"AS $$ BEGIN RETURN QUERY {rows}; END $$; SET test.general = off; SET timezone = 'UTC'"
        )
        made.sql("SELECT holdfast.note_claim_duration(600000), nextval('holdfast.test_taken')")
        yield made
    server.admin(f"DROP DATABASE {name} WITH (FORCE)")


def comparable(value, began):
    """Replaces each time that was written since `began` with the whole minutes from then, and drops generated IDs."""
    if isinstance(value, dict):
        return {key: comparable(part, began) for key, part in value.items() if key not in GENERATED}
    if isinstance(value, list):
        return [comparable(part, began) for part in value]
    if isinstance(value, str) and re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+\+00:00", value):
        value = datetime.datetime.fromisoformat(value)
    if isinstance(value, datetime.datetime) and value >= began:
        return f"minute {(value - began) // datetime.timedelta(minutes=1)}"
    return value


def observe(db, verb, call, began, general):
    """Returns the call's response and all rows after it, and undoes it. None if a short path has given up."""
    db.sql(f"SAVEPOINT path; SET LOCAL test.general = {'on' if general else 'off'}")
    taken = db.one("SELECT last_value FROM holdfast.test_taken")
    try:
        response = [vars(row) for row in send(db, verb, call)]
        if not general and db.one("SELECT last_value FROM holdfast.test_taken") == taken:
            return None
        tables = collections.defaultdict(list)
        for name, content in db.connection.execute("SELECT * FROM all_rows()"):
            tables[name].append(content)
        tables["outbox_events"].sort(key=lambda event: event["seq"])
        rows = comparable(dict(tables), began)
        for name in rows.keys() - {"outbox_events"}:
            rows[name].sort(key=repr)
        return comparable(response, began), rows
    except psycopg.Error as error:
        return error.sqlstate, error.diag.message_primary
    finally:
        db.sql("ROLLBACK TO path")


def takes_short_path(db, verb, call, names):
    """Compares the two paths after these twists."""
    db.begin()
    try:
        try:
            for name in names:
                TWISTS[verb][name](db, call)
        except psycopg.Error, TypeError:
            assert len(names) > 1, "only a pair of twists can contradict each other"
            return False
        began = db.one("SELECT clock_timestamp()")
        short = observe(db, verb, call, began, general=False)
        assert short is None or short == observe(db, verb, call, began, general=True), (verb, names, call)
        return short is not None
    finally:
        db.end("ROLLBACK")


@pytest.mark.full_cases("checkpoints")
@pytest.mark.parametrize(("seed", "journal"), [(1, ["entry"]), (2, None)], ids=["journal", "checkpoints"])
def test_both_paths_write_the_same(db, seed, journal):
    chance = random.Random(seed)
    for verb, call in calls(journal):
        names = sorted(TWISTS[verb])
        assert takes_short_path(db, verb, call(), []), call()
        taken = {name for name in names if takes_short_path(db, verb, call(), [name])}
        assert set(OTHERS) <= taken
        assert not taken & {"taken over", "cancelled", "handler paused", "tenant paused", "other epoch"}
        for _ in range(PAIRS):
            takes_short_path(db, verb, call(), [chance.choice(sorted(taken)), chance.choice(names)])
        [row] = send(db, verb, call())
        assert row.outcome in ("created", "ok", "recorded")
        # Nothing may expire or grow old between the two paths.
        db.sql("UPDATE @schema@.worker_leases SET expires_at = now() + interval '1 hour' WHERE owner IS NOT NULL")
        db.sql("UPDATE @schema@.agent_runs SET created_at = now() + interval '1 hour'")
    assert db.events() == ["run.started", "operation.succeeded", "operation.succeeded", "run.succeeded"]


def test_rollups_count_the_short_paths(db):
    began = db.one("SELECT now()")
    db.sql("SELECT @schema@.count_rollups(now(), now())")
    taken = db.one("SELECT last_value FROM holdfast.test_taken")
    for n, (verb, call) in enumerate(calls(None), 1):
        send(db, verb, call())
        assert db.one("SELECT last_value FROM holdfast.test_taken") == taken + n
    db.sql("SELECT @schema@.count_rollups(%s, now())", began)
    counted = db.sql("""SELECT name, sum(submitted) AS submitted, sum(succeeded) AS succeeded,
                               mod(sum(queue_times), 999999999999) AS waits,
                               mod(sum(durations), 999999999999) AS durations
                        FROM @schema@.rollups WHERE tenant_id = '' AND seconds = 60 GROUP BY 1 ORDER BY 1""")
    assert [tuple(vars(row).values()) for row in counted] == [("pay", 0, 2, 2, 2), ("plan", 1, 1, 1, 1)]


@pytest.mark.cost
def test_the_short_paths_read_no_dead_entries_under_an_old_snapshot(db):
    runs = 3000
    taken = "SELECT last_value FROM holdfast.test_taken"
    neighbour_work.finished(db, runs)
    db.sql("ANALYZE")  # the partial indexes are empty, so reading one whole looks cheap
    with contextlib.closing(db.another()) as report, report.connection.transaction():
        report.sql("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        neighbour_work.pass_through(db)
        before = db.one(taken)
        for n, (verb, call) in enumerate(calls(["step"]), 1):
            assert neighbour_work.buffers(db, functools.partial(send, db, verb, call())) < runs / 3, verb
            assert db.one(taken) == before + n


def test_enqueue_writes_the_same_rows_on_both_paths(db):
    db.sql("SELECT @iface@.register('{handler}', '{plan}', '{d}', '{NULL}', 'pod')")
    db.sql(f"CREATE OR REPLACE FUNCTION @schema@.new_run_id() RETURNS uuid RETURN '{RUN.run_id}'::uuid")
    call = {"handler": "plan", "input": '{"n": 1}', "task_id": "t"}
    general = {name for name in TWISTS["enqueue"] if not takes_short_path(db, "enqueue", dict(call), [name])}
    waiting = {"cancel waits", "signal waits"}
    assert general == waiting | {"flow", "known task", "purged", "recovering", "later", "deadline", "key"}
