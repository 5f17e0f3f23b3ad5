"""Which tests each level of the check runs. The default leaves out none that proves a guarantee."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lib.main_paths import citations, is_main, main_tests
from tests.lib.selection import is_full_scenario

ROOT = Path(__file__).resolve().parents[2]
SAMPLE = """
import pytest

@pytest.mark.{marker}
@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("language", ["go", "java"])
def test_sample(language, size):
    pass
"""


def collect_full(*paths):
    command = [sys.executable, "-m", "pytest", "-c", "pytest.ini", "--collect-only", "-q", "-m", "full", *paths]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize(
    ("marker", "expected"),
    [('full_cases("go-1", "java")', ["go-1", "java-1", "java-2"]), ('full_except("go-1", "java")', ["go-2"])],
)
def test_markers_name_cases_by_id_or_parameter(tmp_path, marker, expected):
    (tmp_path / "test_sample.py").write_text(SAMPLE.format(marker=marker))
    assert re.findall(r"test_sample\[(.*)\]", collect_full(tmp_path).stdout) == expected


def test_only_drops_the_other_cases(tmp_path):
    (tmp_path / "test_sample.py").write_text(SAMPLE.format(marker='full\n@pytest.mark.only("go")'))
    assert re.findall(r"test_sample\[(.*)\]", collect_full(tmp_path).stdout) == ["go-1", "go-2"]


def test_a_stale_case_name_is_an_error(tmp_path):
    (tmp_path / "test_sample.py").write_text(SAMPLE.format(marker='full_except("go-3")'))
    done = collect_full(tmp_path)
    assert done.returncode == pytest.ExitCode.INTERRUPTED
    assert "test_sample: full_except names no case: ['go-3']" in done.stdout


@pytest.fixture(scope="module")
def cited():
    """The scenario names, paths and pytest node IDs in the last column of "What is guaranteed"."""
    rows = citations()
    assert rows
    assert [row for row, tests in rows.items() if not tests] == [], "these guarantees cite no test"
    return {test for tests in rows.values() for test in tests}


def test_the_default_check_runs_every_suite_that_the_guarantees_cite(cited):
    assert {name.split("/")[1] for name in cited if "/" in name} <= {"sql", "unit", "integration", "sdk"}
    assert [name for name in main_tests() if not (ROOT / name.partition("::")[0]).is_file()] == []


@pytest.mark.parametrize(
    ("node_id", "names", "expected"),
    [
        ("a.py::test_x[python]", {"python"}, True),
        ("a.py::test_x[typescript]", {"typescript"}, False),
        ("b.py::test_y[1]", {"1"}, True),
        ("b.py::test_yz", set(), False),
    ],
)
def test_a_main_path_is_a_file_or_a_test_without_the_other_sdks(node_id, names, expected):
    assert is_main(node_id, names, ["a.py", "b.py::test_y"]) == expected


def test_the_scenarios_of_the_guarantees_run_by_default(cited):
    scenarios = [name for name in cited if "/" not in name]
    assert scenarios
    assert [name for name in scenarios if is_full_scenario(ROOT / f"tests/scenario/{name}.scn")] == []


def test_the_scenarios_of_the_guarantees_use_the_shipped_leases(cited):
    texts = {name: (ROOT / f"tests/scenario/{name}.scn").read_text() for name in cited if "/" not in name}
    assert [name for name, text in texts.items() if re.search(r"shorten leases|ttl_ms|undo_delay_ms", text)] == []


def test_the_other_tests_of_the_guarantees_run_by_default(cited):
    """Suites are collected separately, because their modules have the same names."""
    paths = sorted(name for name in cited if "/" in name)
    for suite in {path.split("/")[1] for path in paths}:
        done = collect_full(*(path for path in paths if path.split("/")[1] == suite))
        assert done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED, (
            f"cite only default tests:\n{done.stdout}{done.stderr}"
        )
        assert "deselected" in done.stdout, f"no test in {suite}"
