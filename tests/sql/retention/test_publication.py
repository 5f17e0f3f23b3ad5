"""Change data capture in the same database, and the report of disk use."""

import psycopg
from retention_calls import call

TABLES = """
SELECT c.oid::regclass::text AS name,
       (SELECT min(quote_ident(a.attname)) FROM pg_attribute a
         WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attidentity = '' AND a.attgenerated = '') AS field
  FROM pg_class c WHERE c.relnamespace IN ('@schema@'::regnamespace, '@iface@'::regnamespace) AND c.relkind IN ('r', 'p')
"""


def unwritable(db):
    refused = set()
    for table in db.sql(TABLES):
        name, field = table.name, table.field
        for statement in (f"UPDATE {name} SET {field} = {field} WHERE false", f"DELETE FROM {name} WHERE false"):
            try:
                with db.connection.transaction():
                    db.connection.execute(statement)
            except psycopg.errors.ObjectNotInPrerequisiteState, psycopg.errors.InvalidColumnReference:
                refused.add(name)
    return refused


def test_every_table_can_be_changed_while_all_tables_are_published(db):
    """If a new table fails this, give it a primary key or REPLICA IDENTITY FULL."""
    with db.connection.transaction(force_rollback=True):
        db.sql("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        assert unwritable(db) == set()
        db.sql("CREATE TABLE @schema@.added_later (n integer)")
        assert unwritable(db) == {"holdfast.added_later"}


def test_disk_use_lists_every_table_largest_first(db):
    report = call(db, "admin_disk_use")
    sizes = [table["data_bytes"] + table["index_bytes"] for table in report["tables"]]
    assert {f"holdfast.{table['name']}" for table in report["tables"]} == {t.name for t in db.sql(TABLES)}
    assert sizes == sorted(sizes, reverse=True) and report["total_bytes"] == sum(sizes) > 0
