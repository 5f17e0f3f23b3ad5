"""Work goes on when PostgreSQL's system views are revoked from PUBLIC."""

import json

import psycopg

from tests.lib.stack import wait_until

VIEWS = """SELECT string_agg(oid::regclass::text, ', ') FROM pg_class
           WHERE relkind = 'v' AND relnamespace IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)"""
USE_TRANSACTIONS = "DO $$ BEGIN FOR n IN 1..1100 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
OBSERVED = ("pg_stat_activity", "pg_stat_progress_vacuum", "pg_prepared_xacts", "pg_replication_slots", "pg_locks")


def test_a_pod_works_and_says_once_what_is_refused(new_site, tmp_path):
    with new_site(tmp_path) as site, psycopg.connect(site.db.dsn) as long_transaction:
        site.db.sql(f"REVOKE ALL ON {site.db.one(VIEWS)} FROM PUBLIC")
        long_transaction.execute("SELECT pg_current_xact_id()")  # after 1,000 others, the relay looks at the locks
        site.db.sql(USE_TRANSACTIONS)
        site.start_pod(site.admin_section() + "[sweep]\ninterval_ms = 100\n")
        site.submit("t", "plan", steps=[])
        site.await_run("t", "succeeded")
        site.until("NOT EXISTS (SELECT FROM @schema@.outbox_events)")
        site.until("EXISTS (SELECT FROM @schema@.horizon_notes)")  # a sweep has ended
        wait_until(lambda: "holdfast_gauges_missing 0" in site.get("/metrics"), 60, "the gauges")
        assert json.loads(site.cli("status", "--json", dsn=site.boss_dsn))
        assert site.db.one("SELECT spare FROM @iface@.retention_sweep(10)") == 0

        checks = site.doctor_checks()
        refused = [check["says"] for check in checks if check["check"] == "postgres.statistics"]
        assert [view in says for view, says in zip((*OBSERVED, "pg_roles"), refused, strict=True)] == [True] * 6
        assert {check["check"] for check in checks if "permission denied" in check["says"]} == {
            "postgres.statistics",
            "roles.direct_writes",
        }
        site.assert_clean_exit()
        assert site.logs().count("pod.statistics_refused") == 1 and "permission denied" not in site.logs()
