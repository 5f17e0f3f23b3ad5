"""Reads config/defaults.tbl.h, for the tests and the generators."""

import json
import re
from pathlib import Path
from typing import NamedTuple


class Setting(NamedTuple):
    subject: str
    on: str
    off: str
    versions: list[str]


def _setting(row: str) -> Setting:
    subject, on, off, *flags = json.loads(f"[{row}]")
    return Setting(subject, on, off, [version for version, flag in zip(VERSIONS, flags, strict=True) if flag])


_TABLE = (Path(__file__).resolve().parents[2] / "config/defaults.tbl.h").read_text(encoding="utf-8")
VERSIONS: list[str] = re.findall(r'VERSIONS "(.*)"', _TABLE)[0].split("|")
SETTINGS = {name: _setting(row) for name, row in re.findall(r"(?m)^SETTING\((\w+), (.*)\)$", _TABLE)}
