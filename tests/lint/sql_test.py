"""The SQL lint finds errors in branches that never execute, and only in the files that it is given."""

import psycopg

from tests.lib.stack import Postgres
from tests.lint.sql import findings

FUNCTION = """CREATE OR REPLACE FUNCTION public.{name}() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    v_ids integer[] := '{{}}';
BEGIN
    IF cardinality(v_ids) > 0 THEN
        PERFORM {column} FROM pg_class;
    END IF;
END $$"""


def test_a_misspelled_column_is_found(tmp_path):
    with Postgres(in_memory=True) as server, psycopg.connect(server.url("postgres"), autocommit=True) as connection:
        connection.execute("CREATE EXTENSION plpgsql_check")
        for name, column in (("good", "relname"), ("bad", "relnam"), ("exempt", "relnam")):
            (tmp_path / name).write_text(FUNCTION.format(name=name, column=column))
            connection.execute((tmp_path / name).read_text())
        found = findings(connection, [tmp_path / "good", tmp_path / "bad"])
    assert found == [f'{tmp_path}/bad: public.bad, line 6: error: column "relnam" does not exist']
