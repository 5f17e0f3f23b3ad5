"""Counts the instructions of a process with callgrind."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

import stack as servers


def callgrind(folder: Path, *options: str) -> list[str]:
    """The prefix of a command whose counts go to `folder`."""
    return ["valgrind", "--tool=callgrind", "--quiet", f"--callgrind-out-file={folder}/%p", *options]


def last_dump(folder: Path, pid: int) -> int:
    """The instructions between the two latest dumps of a process."""
    newest = max(folder.glob(f"{pid}.*"), key=lambda path: int(path.suffix[1:]))
    return int(re.findall(r"(?m)^totals: (\d+)", newest.read_text())[0])


def control(pids: Iterable[int], *command: str) -> None:
    for pid in pids:
        subprocess.run(["vgdb", f"--pid={pid}", *command], check=True, capture_output=True, timeout=60)


class CountedPostgres(servers.Postgres):
    """If it is started with `counted`, each backend dumps its counts when it calls pg_sleep()."""

    counted = False

    def command(self) -> list[str]:
        wrapper = callgrind(Path(str(self.data)), "--dump-before=pg_sleep") if self.counted else []
        return [*wrapper, *super().command()]  # type: ignore[no-untyped-call]
