"""A pytest plugin that marks the cases of the default check and of --full, and records how long each test takes."""

import collections
import contextlib
import gc
import os
from pathlib import Path

import pytest

from tests.lib.main_paths import is_main, main_tests


def is_full_scenario(path):
    return "# check: full" in Path(path).read_text(encoding="utf-8").splitlines()


def case_names(item):
    """A case is named by its ID, or by any of its string parameters."""
    spec = getattr(item, "callspec", None)
    return {spec.id, *(value for value in spec.params.values() if isinstance(value, str))} if spec else set()


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """Applies `only`, `full_cases` and `full_except`. This hook sees all cases of a function, selected or not."""
    made = yield
    cases = [item for item in made if isinstance(item, pytest.Function)] if isinstance(made, list) else []
    if cases and (marker := cases[0].get_closest_marker("only")):
        made = [case for case in cases if case_names(case) & set(marker.args)]
        if not made:
            raise pytest.Collector.CollectError(f"{cases[0].originalname}: only names no case: {marker.args}")
    for name, named_are_full in (("full_cases", True), ("full_except", False)):
        if cases and (marker := cases[0].get_closest_marker(name)):
            if unknown := set(marker.args).difference(*map(case_names, cases)):
                raise pytest.Collector.CollectError(f"{cases[0].originalname}: {name} names no case: {sorted(unknown)}")
            for case in cases:
                if bool(case_names(case) & set(marker.args)) == named_are_full:
                    case.add_marker(pytest.mark.full)
    return made


@pytest.hookimpl(tryfirst=True)  # before -m deselects
def pytest_collection_modifyitems(items):
    tests = main_tests()
    for item in items:
        if is_main(item.nodeid, case_names(item), tests):
            item.add_marker(pytest.mark.main)


@pytest.fixture(scope="session")
def _servers(pytestconfig):
    """A dependency of every server's fixture. A marker would miss the tests that request one while they run."""
    if pytestconfig.option.no_servers:
        pytest.skip("needs a server")


def cpu_seconds(pid: int | str) -> float:
    """Of a process and its descendants, including those that have exited and been waited for."""
    seconds = 0.0
    with contextlib.suppress(OSError):  # it has just exited
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        seconds = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            seconds += cpu_seconds(child)
    return seconds


class CpuMeter:
    def pytest_collection_finish(self):
        self.before = cpu_seconds(os.getpid())

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call):
        report = yield
        if call.when == "teardown":
            now = cpu_seconds(os.getpid())
            report.cpu, self.before = max(0, now - self.before), now
        return report


class Durations:
    def __init__(self, path):
        self.path, self.seconds = path, collections.Counter()
        self.cpu = {}

    def pytest_runtest_logreport(self, report):
        self.seconds[report.nodeid.removeprefix("tests/")] += report.duration
        self.cpu[report.nodeid.removeprefix("tests/")] = getattr(report, "cpu", 0)
        if report.failed:  # pytest names failures only when it ends, which can be an hour later
            print(f"\nFAILED {report.nodeid}\n{report.longreprtext[-3000:]}", flush=True)

    def pytest_terminal_summary(self):
        self.path.write_text(
            "".join(f"{seconds:.2f} {test}  cpu={self.cpu[test]:.2f}\n" for test, seconds in self.seconds.most_common())
        )


def pytest_addoption(parser):
    parser.addoption("--no-servers", action="store_true", help="skip the tests that need the binary or a server")
    parser.addoption("--durations-file", type=Path, help="write each test's seconds, including fixtures, to this file")


def pytest_configure(config):
    gc.set_threshold(50_000)  # by default, importing the frameworks spends much of its time in collections
    if config.option.durations_file:
        config.pluginmanager.register(CpuMeter())
    if config.option.durations_file and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Durations(config.option.durations_file))
