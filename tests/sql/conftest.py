"""A private server for the whole session, and for each process one installation that is emptied before every test.

HOLDFAST_TEST_PG=<url of a server, as superuser> uses that server instead of a private one; HOLDFAST_TEST_TEMPLATE=<database
there> is the installation that is tested.
"""
import contextlib
import os
import pathlib
import subprocess
import sys
import urllib.parse
import uuid

import psycopg
import pytest

SQL = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(SQL))
sys.path.insert(0, str(SQL.parent / "lib"))
sys.path.insert(0, str(SQL / "effects"))
from sessions import SessionPool  # noqa: E402
from stack import Postgres  # noqa: E402
from wide_rollbacks import every_family_wide  # noqa: E402

INSTALL = SQL.parent.parent / "tests" / "lib" / "install.py"


class Server:
    """A PostgreSQL with the installation as a template database."""

    def __init__(self, url, installed=None):
        self.url = url
        self.template = installed or f"template_{uuid.uuid4().hex[:12]}"
        if not installed:
            self.install()

    def install(self):
        self.admin(f"CREATE DATABASE {self.template}")
        script = subprocess.run([sys.executable, INSTALL], capture_output=True, text=True, check=True).stdout
        done = subprocess.run(["psql", "-Xqd", self.of(self.template), "-v", "ON_ERROR_STOP=1", "--single-transaction"],
                              input=script, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        assert "WARNING" not in done.stderr, done.stderr

    def of(self, database):
        parts = urllib.parse.urlsplit(self.url)
        return urllib.parse.urlunsplit((parts.scheme, parts.netloc, "/" + database, parts.query, ""))

    def admin(self, sql):
        with psycopg.connect(self.of("postgres"), autocommit=True) as connection:
            connection.execute(sql)

    def fresh(self):
        name = f"test_{uuid.uuid4().hex[:12]}"
        self.admin(f"CREATE DATABASE {name} TEMPLATE {self.template}")
        # On tables without statistics, the tests' own queries would be compiled anew for every execution.
        self.admin(f"ALTER DATABASE {name} SET jit = off")
        return name


SERVER = pytest.StashKey()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtestloop(session):
    """The server is there before processes are forked to run the tests, and serves them all."""
    if session.config.option.collectonly or not session.items:
        return (yield)
    url, installed = os.environ.get("HOLDFAST_TEST_PG"), os.environ.get("HOLDFAST_TEST_TEMPLATE")
    if url:
        made = session.config.stash[SERVER] = Server(url, installed)
        try:
            return (yield)
        finally:
            if not installed:
                made.admin(f"DROP DATABASE {made.template} WITH (FORCE)")
    with Postgres(in_memory=True) as pg:
        session.config.stash[SERVER] = Server(pg.url("postgres"))
        return (yield)


@pytest.fixture(scope="session")
def server(pytestconfig):
    return pytestconfig.stash[SERVER]


@pytest.fixture(scope="session")
def installation(server):
    """The database that the tests of a session share; each finds it as it was installed."""
    name = server.fresh()
    dsn = server.of(name)
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute("CREATE TABLE public.control_at_install AS SELECT * FROM holdfast.control")
        tables = connection.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'holdfast'").fetchall()
        empty = [table for table, in tables if not connection.execute(f"SELECT 1 FROM holdfast.{table}").fetchone()]
        connection.execute("CREATE TABLE public.empty_at_install AS SELECT unnest(%s::text[]) AS name", [empty])
    yield dsn
    server.admin(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture(scope="session")
def reset(installation):
    """A function that restores the control row and clears every table that is empty in a new installation."""
    with psycopg.connect(installation, autocommit=True) as connection:
        connection.execute("SET session_replication_role = replica")  # no foreign key checks, so any order works
        tables = [name for name, in connection.execute("SELECT name FROM public.empty_at_install")]
        script = "".join(f"DELETE FROM holdfast.{table};" for table in [*tables, "control", "recovery", "wait_counts"])
        script += "INSERT INTO holdfast.recovery DEFAULT VALUES; INSERT INTO holdfast.wait_counts DEFAULT VALUES;"
        script += "INSERT INTO holdfast.control SELECT * FROM public.control_at_install;"
        # In a function, the statements are planned once.
        connection.execute(f"CREATE FUNCTION pg_temp.clear() RETURNS void LANGUAGE plpgsql AS $$ BEGIN {script} END $$")

        def clear():
            connection.execute("SELECT pg_temp.clear()")
            # TRUNCATE invalidates cached plans, so it only pays once dead rows slow the scans down.
            if connection.execute("SELECT pg_relation_size('holdfast.agent_runs') > 200000").fetchone()[0]:
                with contextlib.suppress(psycopg.errors.LockNotAvailable):
                    connection.execute("SET LOCAL lock_timeout = 50; TRUNCATE " + ", ".join(f"holdfast.{t}" for t in tables))

        yield clear


@pytest.fixture(scope="session")
def idle_server(server):
    """A server of this process alone. A transaction in any database keeps dead rows from being pruned, which adds reads."""
    if os.environ.get("HOLDFAST_TEST_PG"):
        yield server
    else:
        with Postgres(in_memory=True, settings={"autovacuum": "off"}) as pg:
            yield Server(pg.url("postgres"))


@pytest.fixture
def dsn(request, installation, reset):
    if request.node.get_closest_marker("cost"):
        server = request.getfixturevalue("idle_server")
        name = server.fresh()
        yield server.of(name)
        server.admin(f"DROP DATABASE {name} WITH (FORCE)")
    else:
        reset()
        yield installation


@pytest.fixture(scope="session")
def session_pool(installation):
    with contextlib.closing(SessionPool(installation)) as pool:
        yield pool


@pytest.fixture
def db(dsn, session_pool):
    """The database of this test. At its end nothing may be stranded or orphaned, whatever the test did.

    The session keeps the cached plans of earlier tests. Database(dsn) opens a new one."""
    pool = session_pool if dsn == session_pool.dsn else SessionPool(dsn)
    database = pool.borrow()
    yield database
    try:
        stranded = database.sql("SELECT * FROM @schema@.stranded")
        orphans = database.sql("SELECT * FROM @schema@.orphans")
    finally:
        pool.reclaim()
        if pool is not session_pool:
            pool.close()
    assert not stranded, stranded
    assert not orphans, orphans


@pytest.fixture(params=["narrow", pytest.param("planned", marks=pytest.mark.full)])
def both_rollback_engines(request, db):
    """Runs a test as it is, and again with a plan for every rollback."""
    with every_family_wide(db) if request.param == "planned" else contextlib.nullcontext():
        yield
