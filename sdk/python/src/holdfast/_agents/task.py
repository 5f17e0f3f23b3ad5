"""The task that an agent runs in: its run, the names of its calls, and its chunks."""

import contextvars
import functools
import hashlib
import json
import logging
import re
import threading
from collections.abc import Callable, Collection
from typing import Any

from .._run import _loop
from .._run._actions import Retry
from .._run._live import write_chunk
from .._run._replay import Run, current_run
from .._tools._requests import operation_name
from .._values import _json
from ..app import Operation
from ..errors import Fail

log = logging.getLogger("holdfast")
MODEL_RETRY = Retry(delay="2s")
MAX_CALL_ID = 900
TOO_LARGE = "The call succeeded, but its result is too large to show. Do not repeat it."
NO_FINISH_REASON = (
    "the model's stream ended without a finish reason;"
    " if this provider never sends one, set require_finish_reason=False"
)
_MAX_NAME = 40
_CHUNK_CHARACTERS = 20_000  # fits the limit of a chunk even if every character is escaped
operation: contextvars.ContextVar[Operation] = contextvars.ContextVar("holdfast_operation")
on_text: contextvars.ContextVar[Callable[[str, str, str], None]] = contextvars.ContextVar("holdfast_on_text")
"""Receives the arguments of write_text() within one attempt of a step."""


def current_operation() -> Operation:
    """Return the ledger call that is executing this tool, whose `key` is an idempotency key. Raises LookupError."""
    if executing := operation.get(None):
        return executing
    raise LookupError("current_operation() works only in an agent's tool that runs as a ledger call")


def task_run() -> Run:
    """Return the run whose task function is calling. Raises Fail anywhere else."""
    run = current_run.get()
    if run is None or _loop.current.get() is not run.activity or run.activity.thread != threading.get_ident():
        raise Fail(
            "a durable agent must be awaited in the function of an `async def` task, not outside a task or in a step"
            ' or tool; for a tool that runs another durable agent, set "delegates"',
            reason="invalid_use",
        )
    return run


def ledger_name(agent: str, key: str) -> str:
    name = f"{agent}-{key.replace('.', '-')}"
    valid = re.sub(r"[^A-Za-z0-9_-]", "_", name)
    if valid == name and len(name) <= _MAX_NAME:
        return name
    return f"{valid[: _MAX_NAME - 9]}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def call_name(run: Run, call_id: str | None) -> str:
    """Some providers number the calls of each response from the start."""
    name = base = (call_id or "call")[:MAX_CALL_ID]
    count = 1
    while operation_name("a tool call ID", name) in run.actions:
        count += 1
        name = f"{base}:{count}"
    return name


def refusal(failure: Any) -> str:
    """Return what the model is told about a failed call."""
    fields = failure if isinstance(failure, dict) else {}
    if fields.get("reason") == "approval_denied":
        return f"The call was denied and not executed: {fields.get('detail')}"
    if fields.get("reason") == "approval_timeout":
        return "The call was not approved in time and not executed."
    return str(fields.get("detail") or json.dumps(failure))


def fits(result: object) -> bool:
    """Return whether the ledger can store this JSON value. A larger result would fail the run, and with it a chat."""
    text = json.dumps(result, ensure_ascii=False, separators=(",", ":"))
    return len(text.encode(errors="backslashreplace")) <= _json.MAX_PAYLOAD_BYTES


def write_text(agent: str, kind: str, text: str) -> None:
    if text and (listener := on_text.get(None)):
        listener(agent, kind, text)
    for start in range(0, len(text), _CHUNK_CHARACTERS):
        write_chunk({"type": kind, "text": text[start : start + _CHUNK_CHARACTERS], "agent": agent})


@functools.cache
def warn_of_retries(client: type) -> None:
    """Logs once for each class."""
    log.warning(
        "cannot turn off the retries of %s.%s; if it has any, turn them off, or they multiply a model step's attempts",
        client.__module__,
        client.__name__,
    )


def unrecorded(agent: str, names: Collection[str]) -> str:
    """Return the error for functions that a framework calls again on replay."""
    return (
        f"agent {agent} calls {', '.join(sorted(names))} again on every replay; move any side effect to a step or"
        f" tool, and then declare pure={json.dumps(sorted(names))}"
    )
