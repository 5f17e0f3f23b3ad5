"""Calls a function of the application once, and gives a replay a copy of its result or exception."""

import contextlib
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from typing import Any

from .._run._memo import Memo
from .._values._values import Object
from ..errors import Fail
from . import snapshot, transcript
from .task import log, task_run


class Result:
    """The result of one call. See Memo for `name` and `step`. A result that is `usual` takes no space."""

    value: Any

    def __init__(self, name: str, step: str, usual: str | None = None) -> None:
        self.memo, self._name, self._usual = Memo(task_run(), name, step), name, usual

    def load(self) -> bool:
        """Return whether it is recorded, and if so set `value`."""
        if (record := self.memo.find()) is not None and "raised" not in record:
            with contextlib.suppress(ValueError):
                self.value = snapshot.load(record["value"]) if record else self._usual
                return True
        return False

    def dump(self, value: object) -> Object:
        return {} if value is self._usual else {"value": snapshot.dump(value)}

    def save(self, value: object) -> None:
        try:
            self.memo.save(self.dump(value))
        except (TypeError, RecursionError) as error:
            log.warning("a replay will call %s again: %s", self._name, error)


@dataclass(frozen=True)
class Function:
    """A call that cannot be recorded is refused if `is_strict`, and otherwise logged, unless the function `is_pure`.

    A refusal fails a chat's turn, and makes any other run wait.
    """

    name: str
    is_pure: bool
    is_strict: bool

    def check_repeatable(self, reason: str) -> None:
        if self.is_pure:
            return
        detail = (
            f"a replay would call {self.name} again, because {reason}; move any side effect to a step or tool, and"
            f' then declare pure=["{self.name}"]'
        )
        if self.is_strict and transcript.current.get():
            raise Fail(detail, reason="invalid_use")
        if self.is_strict:
            task_run().await_other_code(detail)
        log.warning(detail)


def described(name: str, pure: Collection[str]) -> Function:
    """Outside a chat, an open run that has passed the call continues."""
    return Function(name, name in pure, transcript.current.get() is not None or not task_run().journal.replaying)


async def recorded(function: Function, result: Result, work: Callable[[], Awaitable[Any]], shared: object) -> Any:
    """Return the result of `work`. A replay must repeat a call that uses the task's context or changes `shared`."""
    if result.load():
        return result.value
    run, memo = task_run(), result.memo
    # A chat goes on after an exception. Another task may be retried, and must then be able to succeed.
    attempt = "chat" if transcript.current.get() else f"{run.context['run_id']}/{run.journal.resets}"
    if (record := memo.find()) and record.get("attempt") == attempt:
        raise snapshot.load_error(record["raised"])
    reason, error, value = "", None, None

    def on_action() -> None:
        nonlocal reason
        reason = "it uses ctx or the turn"
        if function.is_strict:
            function.check_repeatable(reason)

    def failure(error: Exception) -> Object:
        return {"raised": snapshot.dump_error(error), "attempt": attempt}

    async with memo.calling(on_action):
        with run.memos.watching(shared) as watch:
            try:
                value = await work()
            except Exception as raised:
                error = raised
            if watch.has_changed():
                reason = "it changes the agent's deps or context"
    if not reason:
        try:
            memo.save(result.dump(value) if error is None else failure(error))
        except (TypeError, RecursionError) as problem:
            reason = f"its {'result' if error is None else type(error).__name__} cannot be stored ({problem})"
    if reason:
        try:
            function.check_repeatable(reason)
        except Fail as refusal:
            memo.save(failure(refusal))
            raise refusal from error
    if error is not None:
        raise error
    return value
