"""The database's cost of one signal at a fixed length of the mailbox, for bench/run scale."""

import importlib
import sys
import uuid
from pathlib import Path

import systems

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/sql"))
database = importlib.import_module("database")
calls = importlib.import_module("mailbox_calls")

HANDLER = "entity"  # no pod has it, so only this module takes its runs
WINDOW = 100  # as the SDKs declare it


def cpu_ms(system: systems.System, depth: int, count: int) -> float:
    """Stores `count` signals one by one behind `depth` others, and after each takes the run and consumes the oldest."""
    db, task = database.Database(None, connection=system.db), uuid.uuid4().hex

    def send(n: int) -> None:
        calls.send(db, *(uuid.uuid4().hex for _ in range(n)), task=task, handler=HANDLER)

    def turn() -> None:
        send(1)
        [run] = db.claim("pod", handlers=[HANDLER])
        calls.step(db, run, signals=calls.shown(run)[:1], wait_signal="item")

    system.run("plan", 1)  # waits for the failover gate
    importlib.import_module("workflow_calls").declare(db, HANDLER, signal_window=WINDOW)
    for sent in range(0, depth, 500):
        send(min(500, depth - sent))
    for _ in range(20):
        turn()
    with system.measured() as used:
        for _ in range(count):
            turn()
    db.cancel(task=task)
    return 1000 * used.cpu["PostgreSQL"] / count
