"""The upgrade test runs on the services and pods of the scenario tests."""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests/scenario"), str(ROOT / "tests/lib"), str(ROOT)]
