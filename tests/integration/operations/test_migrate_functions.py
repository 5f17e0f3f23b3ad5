"""The migrator replaces functions whose signatures have changed, and calls of the latest release still resolve."""

import contextlib
import sys
import uuid

import pytest

from tests.lib.deployment import execute
from tests.lib.installation import Database
from tests.upgrade.intended_breaks import BREAKS
from tests.upgrade.release import COMMITS, LATEST, extract

FUNCTIONS = """
    SELECT pronamespace::regnamespace || '.' || proname AS name, pg_get_function_arguments(oid) AS arguments,
           pg_get_function_result(oid) AS result, md5(pg_get_functiondef(oid)) AS definition
    FROM pg_proc WHERE prokind = 'f' AND pronamespace IN ('@schema@'::regnamespace, '@iface@'::regnamespace)"""
# Each interface function by position and by name, with and without its optional arguments.
CALLS = """
    SELECT DISTINCT '@iface@.' || proname AS name, 'SELECT FROM @iface@.' || proname || '(' || array_to_string(ARRAY(
        SELECT CASE WHEN named THEN proargnames[i] || ' => ' ELSE '' END || 'NULL::' || proargtypes[i - 1]::regtype
        FROM generate_series(1, n) i), ', ') || ')' AS text
    FROM pg_proc, unnest(ARRAY[pronargs - pronargdefaults, pronargs]) n, unnest(ARRAY[false, true]) named
    WHERE pronamespace = '@iface@'::regnamespace"""


def database(postgres):
    return contextlib.closing(Database(postgres.create_database(f"f{uuid.uuid4().hex}")))


def migrate(build, db, code=0):
    settings = ("--set", f"postgres.dsn={db.dsn}", "--set", "relay.enabled=false")
    done = execute([f"{build}/cli/holdfast", "migrate", *settings], code)
    return done.stdout + done.stderr


def functions(db):
    return {(f.name, f.arguments, f.result, f.definition) for f in db.sql(FUNCTIONS)}


@pytest.fixture(scope="module")
def current(build, postgres):
    with database(postgres) as db:
        migrate(build, db)
        return functions(db)


@pytest.mark.full_except(LATEST)
@pytest.mark.parametrize("release", COMMITS)
def test_an_upgrade_leaves_the_functions_of_a_new_installation(build, postgres, current, tmp_path, release):
    extract(release, tmp_path, "schemas/sql", "tests/lib", "config")
    [installer] = tmp_path.rglob("install.py")
    with database(postgres) as db:
        db.connection.execute(execute([sys.executable, installer]).stdout)
        calls = [call.text for call in db.sql(CALLS) if call.name not in BREAKS["sql"]]
        migrate(build, db)
        different = sorted(name for name, *_ in functions(db) ^ current)
        assert not different, f"list removed functions in common/signatures.sql: {different}"
        if release == LATEST:
            assert len(calls) > 100
            for call in calls:
                db.sql(f"PREPARE released AS {call}; DEALLOCATE released")


def test_a_changed_signature_is_replaced_but_no_object_of_a_user_is_dropped(build, postgres, current):
    with database(postgres) as db:
        migrate(build, db)
        db.sql("""
            DROP FUNCTION @iface@.stats, @iface@.known, @schema@.default_attempts, @schema@.may_have_own_cleanup;
            CREATE FUNCTION @iface@.stats() RETURNS integer RETURN 1;
            CREATE FUNCTION @iface@.known() RETURNS integer RETURN @iface@.stats();
            CREATE FUNCTION @schema@.default_attempts(p_other text) RETURNS integer RETURN 1;
            CREATE FUNCTION @schema@.may_have_own_cleanup(p_run_id uuid DEFAULT NULL) RETURNS boolean RETURN true;
            GRANT EXECUTE ON FUNCTION @iface@.known TO pg_monitor;
            CREATE FUNCTION @schema@.mine() RETURNS integer RETURN 1;
            CREATE VIEW public.unaffected AS SELECT * FROM @iface@.gate_status();
            CREATE VIEW public.report AS SELECT @iface@.stats()""")
        before = functions(db)
        output = migrate(build, db, 2)
        assert "view report" in output and "nothing was changed" in output
        assert functions(db) == before
        db.sql("DROP VIEW public.report")
        migrate(build, db)
        assert [name for name, *_ in functions(db) ^ current] == ["holdfast.mine"]
        assert db.one("SELECT has_function_privilege('pg_monitor', '@iface@.known'::regproc, 'EXECUTE')")
        assert db.sql("SELECT * FROM public.unaffected")
