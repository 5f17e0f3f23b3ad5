"""Records the tasks that a test enqueues, and runs them in the test runner."""

import asyncio
import json
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self

from .._database.enqueue import recorders
from .._database.tool import Transactions
from .._run import _loop
from .._values._values import Object, decode, input_type
from ..app import App
lazy from ..testing import Run, Runner

_KEEP_MS = 86_400_000


@dataclass(frozen=True)
class EnqueuedTask:
    """A task that the test has enqueued and not run yet."""

    handler: str
    task_id: str
    input: Any
    """As the task function would receive it."""


def describe(app: App, values: Object) -> EnqueuedTask:
    given = decode(input_type(app.tasks.get(values["handler"], "")), json.loads(values["input"]))
    return EnqueuedTask(values["handler"], values["task_id"], given)


def start(runner: Runner, values: Object) -> Run[Any]:
    if "not_before" in values:
        runner.advance(datetime.fromisoformat(values["not_before"]) - runner.now)
    given, attempts = json.loads(values["input"]), int(values.get("max_attempts", 0)) or None
    return runner.start(str(values["handler"]), given, task_id=values["task_id"], max_attempts=attempts)


class _Markers:
    """Rows of the result table that commit or roll back with the enqueuing transaction."""

    def __init__(self, database: object) -> None:
        self._shared = Transactions(database, 1)
        self._call(self._prepare)

    def _prepare(self) -> None:
        self._shared.results.create()
        with self._shared.database.begin() as (execute, _):
            self._table = self._shared.results.locate(execute)
        self.insertion = self._shared.results.insertion(self._table, _KEEP_MS)

    def exists(self, key: str) -> bool:
        def read() -> bool:
            with self._shared.database.begin() as (execute, _):
                return bool(execute(f"SELECT 1 FROM {self._table.name} WHERE key = %(key)s", {"key": key}))

        return self._call(read)

    def _call[T](self, function: Callable[[], T]) -> T:
        if not self._shared.database.is_async:
            return function()
        from sqlalchemy.util import greenlet_spawn

        return asyncio.run_coroutine_threadsafe(greenlet_spawn(function), _loop.background()).result()


class Recorder:
    """Inside its `with` block, enqueue() on any thread only records the task, so the database needs no holdfast schema.

    `database` is what transactional_tool() takes. With it, a task counts once its transaction has committed.
    Without it, every task counts and no statement is sent.
    """

    def __init__(self, runner: Runner, database: object = None) -> None:
        self._runner, self._markers = runner, None if database is None else _Markers(database)
        self._recorded: list[tuple[str, Object]] = []
        self._run_ids: dict[tuple[str, str], str] = {}
        self._started: set[str] = set()
        runner._app.hooks.embedded = True

    def __enter__(self) -> Self:
        recorders.append(self._record)
        return self

    def __exit__(self, *_: object) -> None:
        recorders.remove(self._record)

    def enqueued(self) -> list[EnqueuedTask]:
        """Return the waiting tasks, oldest first."""
        return [describe(self._runner._app, values) for values in self._waiting()]

    def run_enqueued(self) -> list[Run[Any]]:
        """Start the waiting tasks, oldest first, and return their runs. Time skips to each `not_before`.

        Tasks that they enqueue in turn wait for the next call. Call result() on a run to finish it and see its failure.
        """
        runs = []
        for values in self._waiting():
            self._started.add(values["run_id"])
            runs.append(start(self._runner, values))
        return runs

    def _record(self, values: Object) -> tuple[str, Object] | None:
        key = str(uuid.uuid4())
        values["run_id"] = self._run_ids.setdefault((values.get("tenant_id", "default"), values["task_id"]), key)
        self._recorded.append((key, values))
        return (self._markers.insertion, {"key": key}) if self._markers else None

    def _waiting(self) -> list[Object]:
        first: dict[str, Object] = {}
        for key, values in self._recorded:
            if values["run_id"] not in self._started and (not self._markers or self._markers.exists(key)):
                first.setdefault(values["run_id"], values)
        return list(first.values())
