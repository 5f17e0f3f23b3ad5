"""A pytest plugin that applies tests/full-only.txt and records how long each test takes."""

import collections
import fnmatch
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
PATTERNS = [line for line in (TESTS / "full-only.txt").read_text().splitlines() if line and not line.startswith("#")]


def full_only(test, patterns=PATTERNS):
    """`test` is a pytest node ID or a scenario file, relative to tests/. The last matching pattern decides."""
    names = (test, test.partition("[")[0], test.partition("::")[0])
    for pattern in reversed(patterns):
        glob = pattern.removeprefix("!").replace("[", "[[]")
        if any(fnmatch.fnmatchcase(name, glob) for name in names):
            return not pattern.startswith("!")
    return False


class Durations:
    def __init__(self, path):
        self.path, self.seconds = path, collections.Counter()

    def pytest_runtest_logreport(self, report):
        self.seconds[report.nodeid.removeprefix("tests/")] += report.duration
        if report.failed:  # pytest names failures only when it ends, which can be an hour later
            print(f"\nFAILED {report.nodeid}", flush=True)

    def pytest_terminal_summary(self):
        self.path.write_text("".join(f"{seconds:.2f} {test}\n" for test, seconds in self.seconds.most_common()))


def pytest_addoption(parser):
    parser.addoption("--durations-file", type=Path, help="write each test's seconds, including fixtures, to this file")


def pytest_configure(config):
    if config.option.durations_file and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Durations(config.option.durations_file))


def pytest_itemcollected(item):
    if full_only(item.nodeid.removeprefix("tests/")):
        item.add_marker(pytest.mark.full)
