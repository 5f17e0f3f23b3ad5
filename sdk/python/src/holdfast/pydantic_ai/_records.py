"""Journal entries that say what each tool call became, so that a later build replays it without the tool.

An entry is named after the model's step and the call's ID. Its role is "check" for the step of an `args_validator`,
"arguments" for the step that validates the arguments of a dynamic tool, and "run" for the tool's own step or call.
"""

import json
import weakref
from dataclasses import dataclass, field
from typing import Any, Literal

from pydantic_ai import ModelResponse, RunContext

from .._agents.task import MAX_CALL_ID, task_run
from .._run._replay import Run
from .._tools._requests import operation_name
from .._values._values import Object
from ..errors import Fail

Role = Literal["check", "arguments", "run"]
UNNAMED = "$agent"
"""The entry of a ledger call that is not in the model's last response, such as a deferred one."""


@dataclass
class _Response:
    step: str
    calls: set[str]
    refused: set[str] = field(default_factory=set)  # calls whose arguments were invalid


_responses: weakref.WeakKeyDictionary[Run, dict[str | None, _Response]] = weakref.WeakKeyDictionary()


def note_response(ctx: RunContext[Any], step: str, response: ModelResponse) -> None:
    calls = {call.tool_call_id for call in response.tool_calls}
    _responses.setdefault(task_run(), {})[ctx.run_id] = _Response(step, calls)


def _last_response(ctx: RunContext[Any]) -> _Response:
    return _responses.get(task_run(), {}).get(ctx.run_id) or _Response("", set())


def last_step(ctx: RunContext[Any]) -> str:
    return _last_response(ctx).step


def in_task() -> bool:
    try:
        task_run()
    except Fail:
        return False
    return True


def was_accepted(ctx: RunContext[Any], call_id: str) -> bool:
    """For invalid arguments, return whether an earlier build executed the call without a hook's repair."""
    if entry := find(ctx, call_id, "run"):
        return not entry.get("repaired")
    _last_response(ctx).refused.add(call_id)
    return False


def _name(ctx: RunContext[Any], call_id: str | None, role: Role) -> str | None:
    response = _last_response(ctx)
    if not call_id or call_id not in response.calls:
        return None
    return f"$agent:{response.step}:{operation_name('a tool call ID', call_id[:MAX_CALL_ID])}:{role}"


def find(ctx: RunContext[Any], call_id: str | None, role: Role) -> Object | None:
    """Return the entry that an earlier execution recorded, unless it has been replayed."""
    entry = task_run().journal.starts.get(_name(ctx, call_id, role) or "")
    return json.loads(entry["value"]) if entry else None


def find_unnamed() -> Object | None:
    run = task_run()
    entry = run.journal.starts.get(run.next_name(UNNAMED))
    return json.loads(entry["value"]) if entry else None


def is_named(ctx: RunContext[Any]) -> bool:
    return _name(ctx, ctx.tool_call_id, "run") is not None


def record(ctx: RunContext[Any], role: Role, entry: Object) -> None:
    """Record or replay the entry of the call that `ctx` belongs to."""
    run, name = task_run(), _name(ctx, ctx.tool_call_id, role)
    if name or "call" in entry:
        tool = ctx.tool_manager and ctx.tool_manager.get_tool_def(ctx.tool_name or "")
        flags = {"sequential": tool and tool.sequential, "repaired": ctx.tool_call_id in _last_response(ctx).refused}
        entry = entry | {"max_retries": ctx.max_retries} | {flag: True for flag, value in flags.items() if value}
        run.start(run.create("value", name or UNNAMED), json.dumps(entry, separators=(",", ":")))
