"""CPU time and memory of running processes."""

import contextlib
import os
import time
from collections import defaultdict
from pathlib import Path


def cpu_seconds(groups: dict[str, list[int]]) -> dict[str, float]:
    """CPU time of each group of process IDs, including running and ended descendants."""
    children, ended = defaultdict(list), {}
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            children[int(fields[1])].append(pid)
            ended[pid] = (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    def total(pid: int) -> float:
        try:  # Linux's clock_getcpuclockid(); the ticks in /proc are too coarse for idle processes
            return time.clock_gettime(~pid << 3 | 2) + ended[pid] + sum(map(total, children[pid]))
        except OSError:
            return 0.0

    return {name: sum(map(total, pids)) for name, pids in groups.items()}


def status(pid: int, field: str) -> int:
    """A number from /proc/PID/status. Sizes are in KiB."""
    return int(Path(f"/proc/{pid}/status").read_text().partition(f"\n{field}:")[2].split()[0])
