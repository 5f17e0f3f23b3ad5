"""Runs plpgsql_check on the PL/pgSQL functions that the given files define, in a new installation."""

import re
import sys
from pathlib import Path

import psycopg

from tests.lib import install
from tests.lib.stack import Postgres

DEFINITION = re.compile(r"CREATE (?:OR REPLACE )?FUNCTION ([\w.]+)\(")
# A trigger function is checked once for each table that uses it.
FINDINGS = """
    SELECT DISTINCT f.name, c.lineno, c.level, concat_ws(': ', c.message, c.detail)
      FROM unnest(%s::text[]) f(name)
      JOIN pg_proc p ON p.pronamespace::regnamespace || '.' || p.proname = f.name
      JOIN pg_language l ON l.oid = p.prolang AND l.lanname = 'plpgsql'
      LEFT JOIN pg_trigger t ON t.tgfoid = p.oid,
           plpgsql_check_function_tb(p.oid, coalesce(t.tgrelid, 0), fatal_errors => false, extra_warnings => false,
                                     oldtable => t.tgoldtable, newtable => t.tgnewtable) c
     -- Assignments from text are allowed, because the extension also takes a literal such as '{}' for text.
     WHERE NOT (c.level = 'warning' AND coalesce(c.detail, '') ^@ 'cast "text" value to ')
     ORDER BY 1, 2"""


def findings(connection, files):
    owners = {name: path for path in files for name in DEFINITION.findall(install.expand(Path(path).read_text()))}
    rows = connection.execute(FINDINGS, [list(owners)])
    return [f"{owners[name]}: {name}, line {line or 1}: {level}: {message}" for name, line, level, message in rows]


def main():
    with Postgres(in_memory=True) as server, psycopg.connect(server.url("postgres"), autocommit=True) as connection:
        connection.execute("CREATE EXTENSION plpgsql_check")
        server.psql(install.script(), "postgres", extra=("--single-transaction",))
        found = findings(connection, sys.argv[1:])
    print(*found, sep="\n")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
