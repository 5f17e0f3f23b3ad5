"""`holdfast migrate` beside working sessions, on an aged database, and with a login that cannot create roles."""

import contextlib
import re
import sys
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.lib import install
from tests.lib.aged import age
from tests.lib.deployment import execute
from tests.lib.installation import Database, Installation
from tests.lib.stack import Kafka, Postgres, wait_until
from tests.upgrade.release import extract

RUNS = 500
INDEXES = "SELECT array_agg(indexdef ORDER BY indexname) FROM pg_indexes WHERE schemaname = 'holdfast'"
# The migration's transaction begins with a REVOKE and ends with a COMMENT.
COUNT_READS = """
    CREATE TABLE public.reads (transaction xid8, name name, count bigint);
    CREATE FUNCTION public.count_reads() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO public.reads SELECT pg_current_xact_id(), c.relname, pg_stat_get_xact_tuples_returned(c.oid)
        FROM pg_class c WHERE c.relnamespace = 'holdfast'::regnamespace AND c.relname !~ '_transition';
    END $$;
    CREATE EVENT TRIGGER count_reads ON ddl_command_end WHEN TAG IN ('REVOKE', 'COMMENT')
        EXECUTE FUNCTION public.count_reads()"""


@pytest.fixture
def db(postgres: Postgres) -> Iterator[Database]:
    with contextlib.closing(Database(postgres.create_database(f"m{uuid.uuid4().hex}"))) as empty:
        yield empty


def migrate(build: str, dsn: str, code: int = 0) -> str:
    command = [f"{build}/cli/holdfast", "migrate", "--set", f"postgres.dsn={dsn}", "--set", "relay.enabled=false"]
    done = execute(command, code)
    return done.stdout + done.stderr


def install_release(db: Database, version: str, folder: Path) -> None:
    extract(version, folder, "schemas/sql", "tests/lib/install.py")
    db.connection.execute(execute([sys.executable, folder / "tests/lib/install.py"]).stdout)


@pytest.mark.full
def test_nothing_to_do_waits_for_no_session_but_damage_is_repaired(build: str, db: Database) -> None:
    migrate(build, db.dsn)
    db.sql("GRANT SELECT ON @schema@.runs_view TO pg_monitor")
    relations = "FROM pg_class WHERE relnamespace = '@schema@'::regnamespace AND relkind IN ('r', 'v')"
    versions = "SELECT array_agg(DISTINCT xmin::text) FROM pg_proc"
    before = db.one(versions)
    with db.connection.transaction():
        names = db.one(f"SELECT string_agg(oid::regclass::text, ',') {relations}")
        db.sql(f"LOCK {names} IN ROW EXCLUSIVE MODE")
        db.sql("SELECT FROM @schema@.control, @schema@.relay_positions FOR SHARE")
        migrate(build, db.dsn)
    assert db.one(versions) == before
    for damage in "DROP FUNCTION @iface@.stats", "REVOKE ALL ON FUNCTION @iface@.stats FROM holdfast_worker":
        db.sql(damage)
        migrate(build, db.dsn)
        assert db.one("SELECT has_function_privilege('holdfast_worker', '@iface@.stats()', 'EXECUTE')")


@pytest.mark.full
@pytest.mark.parametrize("version", ["0.3.0", "0.4.0"])
def test_an_upgrade_reads_no_large_table_while_it_holds_locks(
    build: str, db: Database, postgres: Postgres, tmp_path: Path, version: str
) -> None:
    install_release(db, version, tmp_path)
    age(db, finished=RUNS, failed=RUNS, sleeping=RUNS)
    db.sql("ANALYZE")
    db.sql(COUNT_READS)
    assert "applied" in migrate(build, db.dsn)
    reads = db.sql("SELECT name, max(count) - min(count) AS count FROM public.reads GROUP BY transaction, name")
    assert reads and not [read for read in reads if read.count >= RUNS]
    batches = db.sql("SELECT count(*) AS runs FROM @schema@.agent_runs WHERE has_waited GROUP BY xmin::text")
    assert sum(batch.runs for batch in batches) == RUNS + 1 and len(batches) > 1
    with contextlib.closing(Database(postgres.create_database(f"m{uuid.uuid4().hex}"))) as fresh:
        migrate(build, fresh.dsn)
        assert db.one(INDEXES) == fresh.one(INDEXES)


def test_new_migrations_index_only_new_tables() -> None:
    """Covers the tables that the aged database leaves empty."""
    text = re.sub(r"--.*", "", "".join(path.read_text() for path in install.files() if install.number(path) > 70))
    indexed = re.findall(r"CREATE (?:UNIQUE )?INDEX[^;]*?\sON (\S+)", text)
    assert set(indexed) <= set(re.findall(r"CREATE (?:UNLOGGED )?TABLE (\S+)", text)), "use schemas/sql/indexes.sql"
    forms = r"^(--.*|CREATE INDEX IF NOT EXISTS \w+\s+ON [^;]+;|DROP INDEX IF EXISTS @schema@\.\w+;)"
    assert not re.sub(forms, "", (install.SQL / "indexes.sql").read_text(), flags=re.M).strip()


def test_an_interrupted_index_build_blocks_no_write_and_is_repeated(build: str, db: Database, tmp_path: Path) -> None:
    install_release(db, "0.3.0", tmp_path)
    building = "SELECT pid FROM pg_stat_activity WHERE query ~ '^CREATE INDEX CONC' AND wait_event_type = 'Lock'"
    with ThreadPoolExecutor() as pool, contextlib.closing(db.another()) as writer:
        writer.sql("BEGIN; LOCK @schema@.tool_operations IN ROW EXCLUSIVE MODE")
        interrupted = pool.submit(migrate, build, db.dsn, 2)
        [backend] = wait_until(lambda: db.sql(building), 60, "the build waits")
        age(db, finished=1)
        db.sql("SELECT pg_cancel_backend(%s)", backend.pid)
        assert "nothing was changed" in interrupted.result()
    assert "built index" in migrate(build, db.dsn)
    assert db.one("SELECT bool_and(indisvalid) FROM pg_index")


@pytest.mark.full
def test_a_blocked_migration_names_the_blocker_and_lets_others_work(build: str, db: Database) -> None:
    migrate(build, db.dsn)
    db.sql("DROP FUNCTION @iface@.stats")
    with ThreadPoolExecutor() as pool, contextlib.closing(db.another()) as report:
        report.sql("SET application_name = nightly; BEGIN; SELECT FROM @schema@.agent_runs")
        blocked = pool.submit(migrate, build, db.dsn, 2)
        waiting = "SELECT pid FROM pg_locks WHERE NOT granted AND relation = '@schema@.agent_runs'::regclass"
        wait_until(lambda: db.sql(waiting), 60, "the migration waits")
        db.submit(task="meanwhile")
        wait_until(lambda: db.sql(waiting), 60, "the migration tries again")
        output = blocked.result()
        assert f"blocked by pid {report.connection.info.backend_pid} (login postgres, nightly, idle in" in output
    assert "lock timeout" in output and "postgres.dsn" not in output


@pytest.mark.full
def test_a_statement_timeout_is_named(build: str, db: Database) -> None:
    db.sql("CREATE FUNCTION slow() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(60); END'")
    db.sql("CREATE EVENT TRIGGER slow ON ddl_command_end EXECUTE FUNCTION slow()")
    db.sql(f"ALTER DATABASE {db.connection.info.dbname} SET statement_timeout = '2s'")
    output = migrate(build, db.dsn, 2)
    assert "statement_timeout=0" in output and "postgres.dsn" not in output


@pytest.mark.full
def test_a_login_that_cannot_create_roles(build: str, postgres: Postgres, kafka: Kafka, tmp_path: Path) -> None:
    with Installation(build, postgres, kafka, tmp_path) as site:
        site.db.sql(f"CREATE ROLE lone LOGIN; GRANT CREATE ON DATABASE {site.database} TO lone")
        site.db.schema, site.db.iface, site.pod_dsn = "lone", "lone_v1", postgres.url(site.database, "lone")
        site.overrides |= {"postgres.schema": "lone", "postgres.role_prefix": "lone_"}
        site.config = site.write_config()
        assert "without roles" in site.cli("migrate")
        site.db.sql("DROP FUNCTION @iface@.stats")
        assert "without roles" in site.cli("migrate", dsn=site.db.dsn), "an administrator must not lock the login out"
        assert not site.db.one("SELECT has_function_privilege('pod', '@iface@.stats()', 'EXECUTE')")
        site.full_pod(site.config)
        site.submit("t", "plan", steps=[])
        site.await_run("t", "succeeded")
        site.cli("retention", "set", "7d")
        assert "succeeded" in site.cli("show", "t")
        [check] = [check for check in site.doctor_checks() if check["check"] == "roles.separate"]
        assert check["result"] == "warn" and "bypass fencing" in check["says"]
        site.assert_clean_exit()

        site.db.sql("CREATE ROLE lone_owner; ALTER SCHEMA lone OWNER TO lone_owner")
        assert "without roles" not in site.cli("migrate", dsn=site.db.dsn)
        site.db.sql("GRANT lone_operator TO lone")
        assert "succeeded" in site.cli("show", "t")
        assert not site.db.one("SELECT has_table_privilege('lone', '@schema@.agent_runs', 'UPDATE')")
