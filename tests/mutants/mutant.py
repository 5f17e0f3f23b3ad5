"""What a mutant is: a guard of the protocol, the change that takes it away, and the tests that must notice.

`edits` are (file, text, replacement): the text occurs exactly once in the file, or the mutant is broken. `tests` are the
tests named for the guard; one that stays green does not kill it, one that goes red is enough. Kinds:

    sql          a test below tests/sql, by pytest's name
    unit         a program of the unit tests
    integration  a test below tests/integration, by pytest's name
    sdk          a test below tests/sdk that needs no server, by pytest's name
    scene        a scene of tests/scenario
"""
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FUNCTIONS = "schemas/sql/functions/"


@dataclass(frozen=True)
class Mutant:
    name: str
    guard: str   # what the protocol calls it
    harm: str    # what could happen without it
    edits: tuple
    tests: tuple


def sql(*names):
    return tuple(("sql", name) for name in names)


def ledger(*names):
    """Files of tests/sql/ledger."""
    return sql(*(f"ledger/test_files.py::test_file[{name}.sql]" for name in names))


def unit(*names):
    return tuple(("unit", name) for name in names)


def integration(*names):
    return tuple(("integration", name) for name in names)


def scene(*names):
    return tuple(("scene", name) for name in names)


def without(function, text, replacement=""):
    """One change of one function."""
    [path] = ROOT.glob(f"{FUNCTIONS}*/{function}.sql")
    return ((path.relative_to(ROOT).as_posix(), text, replacement),)
