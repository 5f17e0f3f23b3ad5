"""Configures the tools of tests/integration/handlers/plugins/http_tools.c, as a plugin or as a program."""

from collections.abc import Mapping
from pathlib import Path

FORMS = "plugin", "program"


def worker_section(build: str | Path, form: str) -> str:
    if form == "plugin":
        return f"[worker.plugin]\nlibrary = {build}/tests/libhttp_tools_plugin.so\n"
    return f"[worker.program]\ncommand = {build}/tests/http_tools_program\nenv = PROGRAM_TOOLS\n"


def environment(form: str, urls: Mapping[str, tuple[str, ...]]) -> dict[str, str]:
    """`urls` has each tool's URL, which may be followed by that of its lookups."""
    return {f"{form.upper()}_TOOLS": " ".join("=".join([name, *own]) for name, own in urls.items())}
