"""Shared code belongs in a helper module. Importing a test module couples two tests and can collect one twice."""

import re
from pathlib import Path

from tests.lib.stack import ROOT

TEST_MODULE = r"(?:[\w.]*\.)?(?:test_\w+|\w+_test)\b"
IMPORT = re.compile(
    rf"^[ \t]*(?:(?:from|import) {TEST_MODULE}|from (?:tests[\w.]*|\.+) import (?:\w+, )*{TEST_MODULE}).*", re.M
)


def test_the_pattern_finds_each_form():
    bad = ["from test_a import x", "  from tests.b.test_a import x", "import a_test", "from tests.b import c, test_a"]
    good = ["import pytest", "from tests.lib import stack", "from tests.sdk.cluster import node_tests"]
    assert IMPORT.findall("\n".join(bad + good)) == bad


def test_no_file_imports_a_test():
    files = [file for folder in ("tests", "bench") for file in Path(ROOT, folder).rglob("*.py")]
    found = [f"{file.relative_to(ROOT)}: {line}" for file in files for line in IMPORT.findall(file.read_text())]
    assert found == []
