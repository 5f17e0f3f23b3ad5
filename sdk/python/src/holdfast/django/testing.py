"""Runs the tasks that a Django test has enqueued.

A test database has no holdfast schema. There, enqueue() writes a row of holdfast_tool_results instead, which rolls back
and is flushed with the test's other rows.
"""

import itertools
import json
import uuid
from typing import Any

from django.db import DEFAULT_DB_ALIAS
from django.utils import timezone

from .._testing._testing_recorder import EnqueuedTask as EnqueuedTask
from .._testing._testing_recorder import describe, start
from .._values._values import Object
from ..testing import Run, Runner
from ._project import load
from .models import ToolResult

_sequence = itertools.count()


def _record(using: str, values: Object) -> str:
    key = f"enqueued {values.get('tenant_id', 'default')} {values['task_id']}"
    text = json.dumps(values | {"key": key, "run_id": str(uuid.uuid4()), "position": next(_sequence)})
    fields = {"outcome": "enqueued", "result": text, "expires_at": timezone.now().replace(year=9996)}
    row, _ = ToolResult._default_manager.using(using).get_or_create(key=key, defaults=fields)
    return str(json.loads(row.result or "")["run_id"])


def _waiting(using: str) -> list[Object]:
    texts = ToolResult._default_manager.using(using).filter(outcome="enqueued").values_list("result", flat=True)
    return sorted(map(json.loads, texts), key=lambda values: values["position"])


def enqueued(*, using: str = DEFAULT_DB_ALIAS) -> list[EnqueuedTask]:
    """Return the waiting tasks, oldest first. Those of a transaction that rolled back are not among them."""
    app = load()
    return [describe(app, it) for it in _waiting(using)]


def run_enqueued(runner: Runner | None = None, *, using: str = DEFAULT_DB_ALIAS) -> list[Run[Any]]:
    """Start the waiting tasks in a test runner, oldest first, and return their runs. Time skips to each `not_before`.

    Tasks that they enqueue in turn wait for the next call. Call result() on a run to finish it and see its failure.
    """
    runner, runs = runner or Runner(load()), []
    for it in _waiting(using):
        ToolResult._default_manager.using(using).filter(key=it["key"]).update(outcome="started")
        runs.append(start(runner, it))
    return runs
