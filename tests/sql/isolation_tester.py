"""Finds PostgreSQL's isolationtester."""

import pathlib
import subprocess

from stack import Postgres


def isolationtester():
    bindir = pathlib.Path(Postgres.bindir())
    for pkglibdir in (
        subprocess.run(
            [bindir / "pg_config", "--pkglibdir"], capture_output=True, text=True, check=False
        ).stdout.strip(),
        str(bindir.parent / "lib"),
    ):
        path = pathlib.Path(pkglibdir) / "pgxs/src/test/isolation/isolationtester"
        if path.exists():
            return path
    raise AssertionError("isolationtester is missing: it is in postgresql-client-15, under $(pg_config --pkglibdir)")
