#!/usr/bin/env python3
"""Installs the schema and runs every SQL test and isolation spec; the last line is `N passed, N failed`.

    tests/sql/run.py                    with a private PostgreSQL
    tests/sql/run.py --postgres 18      with a private PostgreSQL of that version, from scripts/deps --full
    tests/sql/run.py --dsn URL          on that server, as a superuser: each test makes and drops a database of its own
    tests/sql/run.py --processes 1      one test at a time; by default several, each process with a database of its own
    tests/sql/run.py -- -k commit -x    what follows -- goes to pytest

Exit 0: all passed; 1: something failed; 2: could not run.
"""
import argparse
import os
import pathlib
import sys

import pytest

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "lib")]

from parallel import Parallel  # noqa: E402
from stack import DEPS  # noqa: E402

# The tests wait for each other's locks, for isolationtester, for starts of servers: more than the machine has cores.
PROCESSES = 4


class Count:
    """Counts tests as people do: one that fails in its setup or its end has failed, once."""

    def __init__(self):
        self.passed, self.failed = set(), set()

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self.failed.add(report.nodeid)
        elif report.when == "call" and report.passed:
            self.passed.add(report.nodeid)

    def pytest_collectreport(self, report):
        if report.failed:
            self.failed.add(report.nodeid)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dsn", help="URL of a server, e.g. postgresql://postgres@127.0.0.1:5432/postgres")
    parser.add_argument("--postgres", type=int, metavar="VERSION")
    parser.add_argument("--processes", type=int, default=PROCESSES, metavar="N")
    parser.add_argument("rest", nargs="*")
    args = parser.parse_args()
    if args.postgres:
        home = pathlib.Path(DEPS, f"postgresql-{args.postgres}").resolve()
        if not (home / "installed").exists():
            parser.error(f"{home} is not installed; scripts/deps --full installs 16 to 18 with micromamba")
        os.environ["HOLDFAST_PG_BIN"] = str(home / "bin")
    if args.dsn:
        os.environ["HOLDFAST_TEST_PG"] = args.dsn
    sys.dont_write_bytecode = False  # or pytest rewrites the assertions of every file on every run
    count = Count()
    named = any(pathlib.Path(word.split("::")[0]).exists() for word in args.rest)
    everything = [] if named else [str(HERE), str(HERE / "random_verbs.py")]
    code = pytest.main(["-q", "-p", "no:cacheprovider", "--timeout=120", *args.rest, *everything], 
                       plugins=[count, Parallel(args.processes)])
    passed, failed = len(count.passed - count.failed), len(count.failed) or int(code == pytest.ExitCode.TESTS_FAILED)
    print(f"{passed} passed, {failed} failed")
    if code not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
        return 2
    return 0 if not failed and passed else 1


if __name__ == "__main__":
    sys.exit(main())
