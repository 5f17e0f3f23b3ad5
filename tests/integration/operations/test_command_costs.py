"""Commands on long runs, on many runs, and with many handlers."""

import contextlib
import json
import re
from pathlib import Path

from tests.lib.stack import wait_until

FUNCTIONS = Path(__file__).parents[3] / "schemas/sql/functions"
SLOW_LOOKUP = """
CREATE OR REPLACE FUNCTION @iface@.admin_lookup(p_query jsonb) RETURNS TABLE (document jsonb)
LANGUAGE sql AS $$ SELECT '{}'::jsonb FROM pg_sleep(600) $$"""

COUNT_SORTS = """
CREATE SEQUENCE @schema@.sorts;
GRANT USAGE ON SEQUENCE @schema@.sorts TO PUBLIC;
ALTER FUNCTION @schema@.run_candidates RENAME TO counted_candidates;
CREATE FUNCTION @schema@.run_candidates(jsonb, timestamptz, uuid, integer) RETURNS TABLE (at timestamptz, run_id uuid)
LANGUAGE sql AS $$ SELECT nextval('@schema@.sorts'); SELECT * FROM @schema@.counted_candidates($1, $2, $3, $4) $$;
GRANT EXECUTE ON FUNCTION @schema@.run_candidates TO PUBLIC"""


def fail_runs(site, count):
    site.db.sql("SELECT @iface@.register('{handler}', '{plan}', '{d}', '{NULL}', 'pod')")
    site.db.submit(*({"task": f"t{n}"} for n in range(count)))
    runs = site.db.claim("pod", limit=count)
    fences = ({"run_id": r.run_id, "owner": "pod", "epoch": r.epoch, "revision": r.revision} for r in runs)
    site.db.commit(*(fence | {"finish": "failed"} for fence in fences))


def retry_transactions(site):
    return site.db.one("SELECT count(DISTINCT created_at) FROM @schema@.agent_runs WHERE prev_run_id IS NOT NULL")


def test_a_bulk_retry_shares_transactions(new_site, tmp_path):
    with new_site(tmp_path) as site:
        site.config = site.write_config("")
        fail_runs(site, 120)
        lines = site.cli("bulk", "retry", "--handler", "plan", "--limit", "110", "--reason", "r", "--json").splitlines()
        assert [json.loads(line)["outcome"] for line in lines] == ["created"] * 110
        assert retry_transactions(site) == 3

        site.db.sql("UPDATE @schema@.control SET max_batch = 5")
        site.cli("bulk", "retry", "--handler", "plan", "--reason", "r")
        assert retry_transactions(site) == 13, "a batch that is refused is sent run by run"


def test_a_bulk_cancel_shares_transactions(new_site, tmp_path):
    transactions = "SELECT count(DISTINCT updated_at) FROM @schema@.agent_runs WHERE status = 'cancelled'"
    with new_site(tmp_path) as site:
        site.config = site.write_config("")
        site.db.submit(*({"task": f"t{n}"} for n in range(120)))
        lines = site.cli("bulk", "cancel", "--all", "--limit", "110", "--reason", "r", "--json").splitlines()
        assert [json.loads(line)["outcome"] for line in lines] == ["cancelled"] * 110
        assert site.db.one(transactions) == 3

        site.db.sql("UPDATE @schema@.control SET max_batch = 5")
        site.cli("bulk", "cancel", "--all", "--reason", "r")
        assert site.db.one(transactions) == 13, "a batch that is refused is sent run by run"


def test_a_bulk_action_sorts_its_matches_once(new_site, tmp_path):
    with new_site(tmp_path) as site:
        site.config = site.write_config("")
        for first in range(0, 2100, 700):
            site.db.submit(*({"task": f"t{n}"} for n in range(first, first + 700)))
        site.db.sql(COUNT_SORTS)
        lines = site.cli("bulk", "cancel", "--all", "--dry-run", "--json").splitlines()
        assert sorted(json.loads(line)["task_id"] for line in lines) == sorted(f"t{n}" for n in range(2100))
        assert site.db.one("SELECT last_value FROM @schema@.sorts") == 1


def test_a_timeout_is_reported_as_one_and_ends_the_statement(new_site, tmp_path):
    with new_site(tmp_path) as site, contextlib.closing(site.db.another()) as db:
        site.config = site.write_config("")
        db.sql(SLOW_LOOKUP)
        name = db.one("SELECT current_database()")
        db.sql(f'ALTER DATABASE "{name}" SET client_connection_check_interval = 0')
        for role in db.one("SELECT array_agg(rolname::text) FROM pg_roles WHERE rolcanlogin"):
            db.sql(f'ALTER ROLE "{role}" IN DATABASE "{name}" SET client_connection_check_interval = 0')
        said = site.cli("steps", "t", "--set", "postgres.call_timeout_ms=3000", code=2)
        assert "the statement admin_lookup timed out" in said
        assert "postgres.dsn" not in said
        sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()"
        wait_until(lambda: db.one(sleeping) == 0, 60, "the backend stops")


def test_no_function_appends_a_subquery_to_an_array():
    """PL/pgSQL would copy the array for each element, which made `holdfast steps` quadratic."""
    appends = re.compile(r"\b(v_\w+) := \1 \|\| \(\s*SELECT")
    sources = {path.name: path.read_text() for path in FUNCTIONS.rglob("*.sql")}
    assert "journal.sql" in sources
    assert [name for name, source in sources.items() if appends.search(source)] == []
