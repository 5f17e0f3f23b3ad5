"""Replays a recorded run against an application, without executing a step or tool and without writing anything."""

import asyncio
import functools

from .._tools import _tools
from .._values._values import Object
from .._worker import _worker
from ..app import App
from . import _entity, _loop
from ._actions import Action
from ._replay import Run

_TIMEOUT_SECONDS = 30


class _DryRun(Run):
    """Stops where a real run would start new work or commit."""

    def _work(self) -> None:
        self._decide({"decision": "continue"})

    def _end(self, ending: Object) -> None:
        self._work()

    def _note_mismatch(self, entry: Object, problem: str) -> None:
        """The code that would fail on the plain JSON may lie beyond the last recorded step."""
        super()._note_mismatch(entry, problem)
        if self.mismatch and not self.context.get("masked"):
            self.diverge(*self.mismatch)

    def _complete_one(self) -> bool:
        return False

    def _adopt(self, action: Action) -> None:
        for earlier in reversed(self.context.get("earlier") or ()):
            for operation in earlier.get("operations", ()):
                if operation["step_id"] == action.name and operation["status"] == "succeeded":
                    self._operations[action.name] = operation
                    self.activity.touch()
                    return
        self._work()


def _failure(step: str | None, detail: str) -> Object:
    return {"reason": "replay_diverged", "step": step, "detail": detail}


def _refused_undo(app: App, context: Object) -> Object | None:
    for undo in context.get("undos", ()):
        try:
            if undo["tool"] in app.tools:
                _tools.check_undo(app.tools[undo["tool"]], undo["undo_request"])
        except Exception as error:  # a validator may raise anything
            return _failure(undo["name"], f'its tool no longer accepts the stored undo "{undo["name"]}": {error}')
    return None


async def check_async(app: App, context: Object) -> Object | None:
    """Like check(), for callers on a `_loop.Loop`."""
    if context["handler"] not in app.tasks:
        return _failure(None, f'the application has no task "{context["handler"]}"')
    if context.get("state_only"):
        try:
            _entity.read_whole(app.tasks[context["handler"]], context["entity"])
        except Exception as error:  # a validator may raise anything
            return _failure("$state", str(error))
    if not any(row["entries"] for row in context.get("journal") or ()):
        return None  # nothing can diverge, and a task that never uses ctx must not execute
    context = {"epoch": 0, "revision": 0, "failures": 0, "now": "1970-01-01T00:00:00Z", **context}
    context.pop("since_epoch", None)
    stopped = asyncio.Event()
    run = _DryRun(context, functools.partial(_worker.run_task, app.tasks[context["handler"]]))
    run.resume(context, lambda verb, body: stopped.set())
    try:
        await asyncio.wait_for(stopped.wait(), _TIMEOUT_SECONDS)
    except TimeoutError:
        return _failure(None, f"the replay did not finish within {_TIMEOUT_SECONDS} s")
    finally:
        run.close()
    return run.divergence or _refused_undo(app, context)


def check(app: App, context: Object) -> Object | None:
    """Return None if the app can replay the run, otherwise the `replay_diverged` failure.

    `context` is a complete step context. With `"masked": true`, requests are not compared. Blocks; thread-safe.
    """
    return asyncio.run_coroutine_threadsafe(check_async(app, context), _loop.background()).result()
