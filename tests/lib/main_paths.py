"""The tests of tests/integration and tests/sdk that the default check runs. CI runs the others afterwards."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Files, or single tests. They may use only what scripts/deps --core installs.
MAIN_PATHS = (
    "tests/integration/intake/test_intake.py",
    "tests/integration/intake/test_pool.py",
    "tests/integration/intake/test_resend.py",
    "tests/integration/relay/test_relay.py",
    "tests/integration/handlers/test_handler_kinds.py",
    "tests/integration/handlers/test_flow_header.py::test_an_approved_order_is_shipped_once",
    "tests/integration/handlers/test_workflow.py",
    "tests/integration/tools/test_http_tools.py",
    "tests/integration/manual/test_guides.py",
    "tests/sdk/run/test_conformance.py",
    "tests/sdk/tools/test_sagas.py",
)
OTHER_SDKS = {"typescript", "go", "java"}


def citations() -> dict[str, list[str]]:
    """For each row of "What is guaranteed", the scenario names, paths and pytest node IDs in its last column."""
    page = (ROOT / "docs/reference/guarantees.md").read_text(encoding="utf-8")
    section = page.split("## What is guaranteed\n")[1].split("\n## ")[0]
    rows = [line for line in section.splitlines() if line.startswith("|")][2:]
    return {row: re.findall(r"`([^`]+)`", row.split("|")[-2]) for row in rows}


def main_tests() -> list[str]:
    cited = {name for names in citations().values() for name in names}
    return sorted({*MAIN_PATHS, *(name for name in cited if name.startswith(("tests/integration/", "tests/sdk/")))})


def main_files(suite: str) -> list[str]:
    return sorted({name.partition("::")[0] for name in main_tests() if name.startswith(f"{suite}/")})


def is_main(node_id: str, case_names: set[str], tests: list[str]) -> bool:
    named = any(node_id == name or node_id.startswith((f"{name}::", f"{name}[")) for name in tests)
    return named and not case_names & OTHER_SDKS
