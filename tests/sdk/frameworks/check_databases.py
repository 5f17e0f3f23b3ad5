"""Transactional tools and Django's connections. test_own_database.py runs this in its own process, because Django is global.

DATABASE_URL leads through a proxy that drops the answer to the COMMIT after `SELECT 'lose the acknowledgement'`.
"""

import asyncio
import contextlib
import importlib
import math
import os
import threading
import time
import uuid
from decimal import Decimal

import django
import django.tasks
import psycopg
import pytest
import sqlalchemy
from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.management import call_command
from django.db import connection, connections, transaction
from django.test.utils import setup_test_environment
from sqlalchemy.ext.asyncio import create_async_engine

import holdfast
from holdfast._run import _loop
from holdfast._tools import _tools
from holdfast.testing import Runner, each_crash

URL = os.environ["DATABASE_URL"]
options = psycopg.conninfo.conninfo_to_dict(URL, application_name="django")
default = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
settings.configure(
    DATABASES={"default": default, "other": dict(default)},
    INSTALLED_APPS=["holdfast.django"],
    HOLDFAST={"MAX_THREADS": 3},
    TASKS={"default": {"BACKEND": "holdfast.django.backend.HoldfastBackend"}},
    USE_TZ=True,
)
django.setup()
setup_test_environment()
call_command("migrate", verbosity=0)
testing = importlib.import_module("holdfast.django.testing")
admin = psycopg.connect(URL, autocommit=True)
admin.execute("CREATE TABLE writes (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
WRITE = "INSERT INTO writes VALUES (NULL)"


def count(rows="writes"):
    return admin.execute(f"SELECT count(*) FROM {rows}").fetchone()[0]


@pytest.fixture(autouse=True)
def empty():
    connections.close_all()
    admin.execute("DELETE FROM writes; DELETE FROM holdfast_tool_results")


@pytest.fixture(params=["django", "sqlalchemy", "autocommit", "async"])
def tool(request):
    """Makes a tool that writes a row and then calls `body(sql)`."""
    app, url = holdfast.App(), URL.replace("://", "+psycopg://")
    more = {"isolation_level": "AUTOCOMMIT"} if request.param == "autocommit" else {}

    def make(body):
        def write(op, db):
            def sql(text):
                return db.cursor().execute(text) if request.param == "django" else db.execute(sqlalchemy.text(text))

            sql(WRITE)
            return body(sql)

        async def write_async(op, db):
            return await db.run_sync(lambda session: write(op, session))

        if request.param == "async":
            return app.transactional_tool(create_async_engine(url))(write_async)
        source = connection if request.param == "django" else sqlalchemy.create_engine(url, **more)
        return app.transactional_tool(source)(write)

    return make


def begin(tool, **fields):
    call = dict.fromkeys(["operation_id", "key", "tenant_id", "task_id", "run_id"], "k")
    call |= {"request": {}, "attempt": 1, "max_attempts": 5, "start_before_ms": math.inf} | fields
    return asyncio.run_coroutine_threadsafe(_tools.run_tool(tool, call), _loop.background())


def send(tool, **fields):
    return begin(tool, **fields).result(120)


def fail(error):
    raise error


def eventually(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def test_a_resend_returns_the_stored_result(tool):
    write = tool(lambda sql: [uuid.uuid4(), "\0\ud800", 10**30])
    first = send(write)
    assert (first[0], send(write, attempt=2), count()) == ("succeeded", first, 1)


def test_a_lost_acknowledgement_on_the_last_attempt_is_a_success(tool):
    write = tool(lambda sql: sql("SELECT 'lose the acknowledgement'") and 7)
    assert (send(write, attempt=5), count()) == (("succeeded", 7), 1)


def test_a_read_only_connection_is_discarded(tool):
    write, database = tool(lambda sql: 7), f"ALTER DATABASE {admin.info.dbname}"
    admin.execute(f"{database} SET default_transaction_read_only = on")
    verb, reply = send(write)
    admin.execute(f"{database} RESET default_transaction_read_only")
    assert verb == "not_sent" and "read-only" in reply["detail"]
    assert (send(write, attempt=2), count()) == (("succeeded", 7), 1)


def test_a_resend_does_not_wait_for_a_running_attempt(tool):
    write = tool(lambda sql: sql("SELECT pg_advisory_xact_lock(1)") and 7)
    with admin.transaction():
        admin.execute("SELECT pg_advisory_xact_lock(1)")
        first = begin(write)
        eventually(lambda: count("pg_locks WHERE NOT granted"))
        assert send(write, attempt=9)[0] == "not_sent"
    assert (first.result(120), count()) == (("succeeded", 7), 1)


def test_a_failure_fences_a_delayed_attempt(tool):
    errors = [KeyError("bug"), KeyError("bug")]
    write = tool(lambda sql: errors and fail(errors.pop()))
    assert send(write, attempt=4)[0] == "not_sent"
    verb, failure = send(write, attempt=5)
    assert (verb, failure["type"]) == ("rejected_again", "KeyError")
    assert (send(write, attempt=3), count()) == ((verb, failure), 0)


def test_a_tool_may_change_its_role_and_search_path(tool):
    write = tool(lambda sql: sql("SET LOCAL search_path = pg_catalog; SET LOCAL ROLE pg_monitor") and 7)
    assert (send(write), send(write, attempt=2), count()) == (("succeeded", 7), ("succeeded", 7), 1)


def test_a_result_is_found_wherever_its_table_is(tool):
    write = tool(lambda sql: 7)
    for change in (
        "CREATE SCHEMA holdfast_sdk",
        "ALTER TABLE holdfast_tool_results SET SCHEMA holdfast_sdk",
        "CREATE TABLE holdfast_tool_results (LIKE holdfast_sdk.holdfast_tool_results INCLUDING ALL)",
        "DROP SCHEMA holdfast_sdk CASCADE",
    ):
        admin.execute(change)
        assert (send(write), count()) == (("succeeded", 7), 1), change


def swallow(sql):
    with contextlib.suppress(Exception):
        sql("SELECT 1/0")


def test_a_call_that_does_not_succeed_writes_nothing(tool):
    cases = [
        (lambda sql: fail(holdfast.Rejected("no", data="x" * 17_000)), 1, "rejected"),
        (lambda sql: object(), 1, "invalid_result"),
        (lambda sql: "x" * 17_000, 1, "invalid_result"),
        (lambda sql: sql("ROLLBACK"), 1, "invalid_use"),
        (lambda sql: sql("SELECT 1; COMMIT"), 1, "invalid_use"),
        (swallow, 5, "exception"),
        (lambda sql: sql("INSERT INTO writes VALUES (1), (1)") and 1, 5, "exception"),
        (lambda sql: sql("DO $$ BEGIN RAISE serialization_failure; END $$"), 99, "not_sent"),
    ]
    current = []
    write = tool(lambda sql: current.pop()(sql))
    for key, (body, attempt, expected) in enumerate(cases):
        current.append(body)
        verb, reply = send(write, key=str(key), attempt=attempt, max_response_bytes=16_000)
        assert (reply.get("reason", verb), count()) == (expected, 0), reply


def test_a_row_outlives_the_stored_retention_and_is_then_deleted(tool):
    insert = "INSERT INTO holdfast_tool_results (key, expires_at) SELECT n, now() FROM generate_series(1, 1500) n"
    admin.execute(insert)
    write = tool(lambda sql: None)
    send(write, key="long", retention_ms=30 * 86_400_000)
    send(write)
    rows = admin.execute("SELECT key, extract(day FROM expires_at - now()) FROM holdfast_tool_results")
    assert dict(rows.fetchall()) == {"long": 30, "k": 7}


@pytest.mark.parametrize("vendor", ["postgresql", "sqlite"])
def test_a_session_commits_only_with_the_result(vendor, tmp_path):
    url = f"sqlite:///{tmp_path}/db" if vendor == "sqlite" else URL.replace("://", "+psycopg://")
    app, engine = holdfast.App(), sqlalchemy.create_engine(url)
    with engine.begin() as db:
        db.exec_driver_sql("CREATE TABLE IF NOT EXISTS writes (n int)")

    @app.transactional_tool(sqlalchemy.orm.sessionmaker(engine))
    def write(op, db):
        db.execute(sqlalchemy.text(WRITE))
        (db.connection() if op.key == "connection" else db).commit()
        return 1 // (op.attempt - 1)

    assert [send(write, attempt=n)[0] for n in (1, 2, 3)] == ["not_sent", "succeeded", "succeeded"]
    assert send(write, key="connection")[1]["reason"] == "invalid_use"
    with engine.begin() as db:
        assert db.exec_driver_sql("SELECT count(*) FROM writes").scalar() == 1


def test_a_write_to_another_alias_is_refused():
    register = holdfast.App().transactional_tool(connection, "write")
    write = register(lambda op, db: connections["other"].cursor().execute(WRITE))
    assert (send(write)[1]["reason"], count()) == ("invalid_use", 0)


def test_on_commit_is_refused_and_enqueue_needs_none():
    def notify():
        holdfast.django.enqueue("notify")

    @holdfast.App().transactional_tool(connection)
    def write(op, db):
        query(WRITE)
        transaction.on_commit(notify) if op.key == "late" else notify()

    _, reply = send(write, key="late")
    assert (reply["reason"], "notify)" in reply["detail"], count(), testing.enqueued()) == ("invalid_use", True, 0, [])
    assert (send(write)[0], count(), len(testing.enqueued())) == ("succeeded", 1, 1)


@pytest.mark.parametrize("target", ["session", "factory"])
def test_an_after_commit_listener_is_refused(target):
    factory, calls = sqlalchemy.orm.sessionmaker(sqlalchemy.create_engine(URL.replace("://", "+psycopg://"))), []

    @holdfast.App().transactional_tool(factory)
    def write(op, db):
        db.execute(sqlalchemy.text(WRITE))
        sqlalchemy.event.listen(db if target == "session" else factory, "after_commit", lambda _: calls.append(1))

    _, reply = send(write)
    assert (reply["reason"], "after_commit listener" in reply["detail"], count(), calls) == ("invalid_use", True, 0, [])


def test_a_second_connection_is_refused():
    url = URL.replace("://", "+psycopg://")
    engine, other, asynchronous = sqlalchemy.create_engine(url), sqlalchemy.create_engine(url), create_async_engine(url)

    def through(engine, sql=WRITE):
        with engine.begin() as db:
            db.exec_driver_sql(sql)

    def swallowed(op, db):
        with contextlib.suppress(Exception):
            through(engine)

    def copied(op, db):
        with contextlib.closing(db.copy()) as copy:
            copy.cursor().execute(WRITE)

    async def awaited(op, db):
        async with asynchronous.begin() as second:
            await second.exec_driver_sql(WRITE)

    with engine.connect() as earlier:
        cases = [
            (engine, swallowed),
            (engine, lambda op, db: engine.raw_connection()),
            (engine, lambda op, db: earlier.exec_driver_sql(WRITE)),
            (engine, lambda op, db: through(other, f"/* why */ WITH w AS ({WRITE}) SELECT 1")),
            (asynchronous, awaited),
            (connection, copied),
        ]
        for key, (source, function) in enumerate(cases):
            _, reply = send(holdfast.App().transactional_tool(source, "write")(function), key=str(key))
            assert (reply["reason"], "would repeat" in reply["detail"], count()) == ("invalid_use", True, 0), key
    read = holdfast.App().transactional_tool(engine, "read")(lambda op, db: through(other, "SELECT '; DELETE it'"))
    assert send(read) == ("succeeded", None)
    through(engine)
    assert count() == 1


def query(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()[0] if cursor.description else None


def test_jobs_share_few_connections_and_keep_none():
    app, ours, threads = holdfast.App(), "pg_stat_activity WHERE application_name = 'django'", []

    @app.thread_middleware
    def note(invocation, proceed):
        threads.append(threading.get_ident())
        return proceed()

    def step():
        assert threading.get_ident() in threads
        return query(f"SELECT count(*), pg_sleep(0.1) FROM {ours} AND state = 'active'")

    @app.task
    def burst(ctx):
        query("SELECT 1")
        return max(ctx.all(*[ctx.start.step("step", step) for _ in range(12)]))

    assert Runner(app).start(burst).result() <= 3
    eventually(lambda: count(ours) == 0)


def test_an_asynchronous_query_recovers_from_a_lost_connection():
    app = holdfast.App()

    @app.task
    async def backend(ctx):
        return await ctx.step("pid", sync_to_async(query), "SELECT pg_backend_pid()")

    pid = Runner(app).start(backend).result()
    admin.execute("SELECT pg_terminate_backend(%s, 60000)", [pid])
    assert Runner(app).start(backend).result() != pid


def test_a_task_cannot_wait_inside_a_transaction():
    app = holdfast.App()
    task = app.task("atomic")(transaction.atomic(lambda ctx: ctx.step("one", int)))
    with pytest.raises(holdfast.TaskFailed, match="move the writes to a transactional tool"):
        Runner(app).start(task).result()


@contextlib.contextmanager
def rolled_back():
    """What django.test.TestCase puts around a test."""
    block = transaction.atomic()
    block._from_testcase = True
    with block:
        yield
        transaction.set_rollback(True)


def test_enqueued_tasks_run_in_the_test_transaction():
    app = holdfast.django.app
    write = app.transactional_tool(connection, "write")(lambda op, db: query(WRITE))

    @app.task
    async def bill(ctx, order):
        await ctx.call("write", write)
        return order["price"] * await ctx.step("rows", sync_to_async(query), "SELECT count(*) FROM writes")

    for runner in each_crash(app):
        with rolled_back():
            query(WRITE)
            with rolled_back():
                holdfast.django.enqueue(bill, {})
            assert len({holdfast.django.enqueue(bill, {"price": Decimal(3)}, task_id="a") for _ in "12"}) == 1
            assert testing.enqueued() == [testing.EnqueuedTask("bill", "a", {"price": Decimal(3)})]
            assert [run.result() for run in testing.run_enqueued(runner)] == [Decimal(6)]
            assert testing.enqueued() == []
    assert count() == 0


@django.tasks.task(takes_context=True)
def divide(context, a, b):
    query(WRITE)
    if b:
        divide.enqueue(a, 0)
    return [a // b, context.attempt]


def test_the_backend_of_django_tasks():
    result = divide.using(priority=5).enqueue(6, b=2)
    [run] = testing.run_enqueued()
    assert (run.task_id, run.result()) == (result.id, [3, 1])
    with pytest.raises(holdfast.TaskFailed, match="ZeroDivisionError"):
        testing.run_enqueued()[0].result()
    assert count() == 2
    holdfast.django.enqueue("django-default", {"task": "os.getpid", "args": [], "kwargs": {}})
    with pytest.raises(holdfast.TaskFailed, match="is not decorated"):
        testing.run_enqueued()[0].result()


def test_the_model_matches_its_migration():
    call_command("makemigrations", check=True, dry_run=True)
