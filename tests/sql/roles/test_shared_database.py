"""Installing and migrating in a database that other applications use, or on a restricted server."""

import contextlib
import hashlib
import uuid

import install
import pytest
from database import Database


@pytest.fixture
def app(server):
    name = f"app_{uuid.uuid4().hex[:12]}"
    server.admin(f"CREATE DATABASE {name}")
    server.admin(f"CREATE ROLE {name}")
    with contextlib.closing(Database(server.of(name))) as db:
        yield db, name
    server.admin(f"DROP DATABASE {name} WITH (FORCE)")
    server.admin(f"DROP ROLE {name}")


def migrate_again(db, change=""):
    roles, *rest = (path.read_text() for path in install.files() if not install.number(path))
    db.sql(install.expand("\n".join([roles, change, *rest])))


def test_privileges_and_views_of_other_roles_survive(app):
    db, role = app
    db.sql(f"GRANT CREATE ON SCHEMA public TO PUBLIC; GRANT CREATE ON DATABASE {role} TO PUBLIC")
    db.sql(install.script())
    db.sql(f"""GRANT USAGE ON SCHEMA @schema@, @iface@ TO {role}; GRANT SELECT ON ALL TABLES IN SCHEMA @schema@ TO {role};
               GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA @iface@ TO {role};
               GRANT EXECUTE ON FUNCTION @iface@.submit TO {role} WITH GRANT OPTION;
               REVOKE EXECUTE ON FUNCTION @iface@.sweep FROM {role};
               SET ROLE {role}; CREATE VIEW public.mine AS SELECT * FROM @schema@.runs_view; RESET ROLE""")
    privileges = f"""SELECT routine_name, is_grantable FROM information_schema.routine_privileges WHERE grantee = '{role}' UNION ALL
                     SELECT table_name, privilege_type FROM information_schema.table_privileges WHERE grantee = '{role}' ORDER BY 1, 2"""
    before = db.sql(privileges)
    migrate_again(db, "DROP FUNCTION @iface@.submit; ALTER VIEW @schema@.orphans RENAME TO replaced;")
    db.sql("DROP VIEW @schema@.replaced")
    assert db.sql(privileges) == before
    db.sql(f"SET ROLE {role}; CREATE TEMP TABLE a (); CREATE TABLE public.b (); CREATE SCHEMA c")
    db.submit(task="t")
    assert db.one("SELECT task_id FROM public.mine") == "t"


def shard(algorithm, task):
    return int(hashlib.new(algorithm, f"default/{task}".encode()).hexdigest()[:8], 16) % 1000


def test_the_shard_assignment_is_the_released_one(db):
    assert db.one("SELECT @schema@.shard_of('default', 'a', 1000)") == shard("md5", "a")


def test_a_server_without_md5_uses_sha256_permanently(app):
    db, _ = app
    db.sql("""ALTER FUNCTION md5(text) RENAME TO real_md5;
              CREATE FUNCTION pg_catalog.md5(text) RETURNS text LANGUAGE plpgsql
              AS $$ BEGIN RAISE internal_error USING MESSAGE = 'could not compute MD5 hash: unsupported'; END $$""")
    db.sql(install.script())
    db.submit(task="t", input={})
    db.cancel(task="t")
    assert db.events(task="t")
    assert db.one("SELECT mark FROM @iface@.sealed_values('input', NULL, 1, 'k', true)")
    db.sql("DROP FUNCTION md5(text); ALTER FUNCTION real_md5 RENAME TO md5")
    migrate_again(db)
    for task in ("a", "\\x41\\", "\\101", "任务"):
        assert db.one("SELECT @schema@.shard_of('default', %s, 1000)", task) == shard("sha256", task)
    assert "sha256" in str(
        db.sql("EXPLAIN VERBOSE SELECT @schema@.shard_of(tenant_id, task_id, 8) FROM @schema@.agent_runs")
    )
