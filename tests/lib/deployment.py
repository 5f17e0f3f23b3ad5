"""The base of the installations that tests and benchmarks start. installation.py adds what most tests need.

It imports only the standard library, because some runners import tests/lib as top-level modules.
"""

import os
import subprocess
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

Settings = Mapping[str, object]


def execute(command: Sequence[Any], code: int | None = 0, **options: Any) -> "subprocess.CompletedProcess[str]":
    """Runs a command and captures its output. Any exit status is accepted if `code` is None."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **{"timeout": 300, **options})
    if code not in (None, done.returncode):
        raise AssertionError(f"{command[:3]} exited with {done.returncode}, not {code}:\n{done.stdout}{done.stderr}")
    return done


class Deployment:
    """A database, topics and consumer groups on shared servers. `options` apply to every command and pod."""

    def __init__(
        self,
        binary: str | os.PathLike[str],
        dsn: str,
        bootstrap: str,
        options: Settings | None = None,
        prefix: str = "",
    ) -> None:
        self.binary, self.pod_dsn, self.bootstrap = os.fspath(binary), dsn, bootstrap
        self.prefix = prefix or f"t{uuid.uuid4().hex[:12]}."
        self.overrides = dict(options or {})

    def topic(self, name: str) -> str:
        return self.prefix + name

    def base_settings(self) -> dict[str, object]:
        return {
            "postgres.dsn": self.pod_dsn,
            "kafka.bootstrap.servers": self.bootstrap,
            "topics.prefix": self.prefix,
            # A killed pod of an earlier test would block a shared group until its session expired.
            "ingest.group": self.prefix + "pods",
            "dispatch.group": self.prefix + "dispatch",
            "pod.development": "true",  # accepts a single broker
            **self.overrides,
        }

    def as_flags(self, settings: Settings | None = None) -> list[str]:
        merged = {**self.base_settings(), **(settings or {})}
        return [word for name, value in merged.items() for word in ("--set", f"{name}={value}")]

    def argv(self, *words: str, settings: Settings | None = None) -> list[str]:
        """The command line of `holdfast WORDS`, with all settings as flags."""
        return [self.binary, *words, *self.as_flags(settings)]

    def sections(self, settings: Settings | None = None) -> dict[str, dict[str, object]]:
        """The settings by section of the configuration file. Named sections, such as tool.NAME, are not supported."""
        grouped: dict[str, dict[str, object]] = {}
        for name, value in {**self.base_settings(), **(settings or {})}.items():
            section, _, key = name.partition(".")
            grouped.setdefault(section, {})[key] = value
        return grouped

    def config_file(self, path: str | os.PathLike[str], text: str = "", settings: Settings | None = None) -> str:
        """Writes the settings, followed by `text`, which must not repeat one of them. Returns the path."""
        lines = []
        for section, rows in self.sections(settings).items():
            lines += [f"[{section}]", *(f"{key} = {value}" for key, value in rows.items())]
        Path(path).write_text("\n".join([*lines, text, ""]), encoding="utf-8")
        return os.fspath(path)

    def install(self, settings: Settings | None = None) -> None:
        """Creates the schema and the topics with the documented commands."""
        for words in (["migrate"], ["topics", "apply"]):
            execute(self.argv(*words, settings={"topics.replication_factor": 1, **(settings or {})}))
