"""Which tests the default check leaves to --full."""

import fnmatch
import re

from tests.lib.selection import PATTERNS, TESTS, full_only


def test_patterns_name_files_functions_or_cases():
    patterns = ["a.py", "b.py::test_slow", "!b.py::test_slow[one]", "H_*.scn"]
    listed = ["a.py::test_any[1]", "b.py::test_slow", "b.py::test_slow[two]", "b.py::test_slow[o]", "H_restore.scn"]
    unlisted = ["b.py::test_slow[one]", "b.py::test_slower", "new.py::test_slow", "I_stall.scn"]
    assert [test for test in listed + unlisted if full_only(test, patterns)] == listed


def test_no_pattern_is_stale():
    for pattern in PATTERNS:
        path, _, function = pattern.removeprefix("!").partition("[")[0].partition("::")
        text = "".join(file.read_text() for file in TESTS.glob(path))
        assert text, f"{pattern} matches no file"
        assert not function or fnmatch.filter(re.findall(r"^def (test_\w+)", text, re.M), function), pattern
