"""The base of the installations that tests and benchmarks start. installation.py adds what most tests need.

It imports only the standard library, because some runners import tests/lib as top-level modules.
"""

import contextlib
import os
import subprocess
import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

Settings = Mapping[str, object]
Sections = Mapping[str, Settings]
# Most tests send their events while the first pod is still starting. Its sources must not take them for history.
SOURCES_READ_EVERYTHING = "ALTER TABLE IF EXISTS holdfast.source_topics ALTER declared_at SET DEFAULT 'epoch';"
NAMED_SECTIONS = ("handler", "key", "source", "tool", "worker")


def execute(command: Sequence[Any], code: int | None = 0, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a command and captures its output. Any exit status is accepted if `code` is None."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **{"timeout": 300, **options})
    if code not in (None, done.returncode):
        raise AssertionError(f"{command[:3]} exited with {done.returncode}, not {code}:\n{done.stdout}{done.stderr}")
    return done


def flatten(sections: Sections) -> dict[str, object]:
    """The settings of a configuration file, by the names that --set takes."""
    return {f"{section}.{key}": value for section, rows in sections.items() for key, value in rows.items()}


def write_sections(path: str | os.PathLike[str], sections: Sections, text: str = "") -> str:
    """Writes a configuration file that ends with `text`. Returns the path."""
    lines = []
    for section, rows in sections.items():
        lines += [f"[{section}]", *(f"{key} = {value}" for key, value in rows.items())]
    Path(path).write_text("\n".join([*lines, text, ""]), encoding="utf-8")
    return os.fspath(path)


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
        """The settings by section of the configuration file."""
        grouped: dict[str, dict[str, object]] = {}
        for name, value in {**self.base_settings(), **(settings or {})}.items():
            *parts, key = name.split(".", 2 if name.partition(".")[0] in NAMED_SECTIONS else 1)
            section = ".".join(parts)
            grouped.setdefault(section, {})[key] = value
        return grouped

    def config_file(self, path: str | os.PathLike[str], text: str = "", settings: Settings | None = None) -> str:
        """Writes the settings, followed by `text`, which must not repeat one of them. Returns the path."""
        return write_sections(path, self.sections(settings), text)

    def as_environment(self, settings: Settings | None = None) -> dict[str, str]:
        merged = {**self.base_settings(), **(settings or {})}
        return {"HOLDFAST_" + name.upper().replace(".", "_"): str(value) for name, value in merged.items()}

    def install(self, settings: Settings | None = None, shards: int | None = None) -> None:
        """Creates the schema and the topics with the documented commands."""
        for words in (["migrate", *(["--shards", str(shards)] if shards else [])], ["topics", "apply"]):
            execute(self.argv(*words, settings={"topics.replication_factor": 1, **(settings or {})}))

    @contextlib.contextmanager
    def running(self, log: Path, settings: Settings | None = None) -> Iterator[subprocess.Popen[bytes]]:
        """Starts a pod without waiting for readiness, and kills it when the block ends."""
        command = self.argv("run", settings=settings)
        with log.open("wb") as out, subprocess.Popen(command, stdout=out, stderr=out) as process:
            try:
                yield process
            finally:
                process.kill()
