"""An application's role in the pods' database, and a way to stop its transactions at a chosen point."""

import contextlib

import psycopg


def application_url(cluster):
    role = f"shop_{cluster.database}"
    grants = f"CREATE ROLE {role} LOGIN CREATEDB IN ROLE holdfast_submitter; GRANT CREATE ON SCHEMA public TO {role}"
    cluster.postgres.psql(grants, cluster.database)
    return cluster.postgres.url(cluster.database, role)


@contextlib.contextmanager
def held_commit(url, table, when="DEFERRED"):
    """Holds a transaction that writes to the table inside its COMMIT, or with "IMMEDIATE" before it.

    Yields a function that says whether one is being held. A held COMMIT completes even if its client has died.
    """
    with psycopg.connect(url, autocommit=True) as db:
        db.execute(f"""
            CREATE OR REPLACE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(40); RETURN NULL; END';
            DROP TRIGGER IF EXISTS hold ON {table};
            CREATE CONSTRAINT TRIGGER hold AFTER INSERT OR UPDATE ON {table} DEFERRABLE INITIALLY {when}
                FOR EACH ROW EXECUTE FUNCTION hold();
            SELECT pg_advisory_lock(40)""")
        yield lambda: db.execute("SELECT 1 FROM pg_locks WHERE objid = 40 AND NOT granted").fetchone()
