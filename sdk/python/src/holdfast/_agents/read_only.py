"""Notices that a read-only tool changes its deps or context, which a replay would not do."""

import contextlib
from collections.abc import Awaitable, Callable, Collection
from typing import Any

from .._run._memo import Watch
from .._worker import _lingering
from ..context import Context
from ..errors import Fail, StepFailed
from .task import log, task_run


class ReadOnly:
    """Guards one step. A change is refused if `is_strict`, and otherwise logged, unless the tool is in `pure`."""

    def __init__(self, tool: str, deps: object, pure: Collection[str], *, is_strict: bool) -> None:
        self._run, self._tool, self._is_strict = task_run(), tool, is_strict
        self._deps = None if tool in pure else deps
        self._watch: Watch | None = None
        self._watching = contextlib.ExitStack()

    async def _check(self) -> None:
        watch, self._watch = self._watch, None
        self._watching.close()
        if watch and watch.has_changed():
            detail = (
                f"a replay would lose the change that read-only tool {self._tool} made to its deps or context; return"
                f' the value, turn off read_only, or declare pure=["{self._tool}"] if the change may be lost'
            )
            if self._is_strict:
                raise Fail(detail, reason="invalid_use")
            log.warning(detail)

    async def attempt(self, execute: Callable[[], Awaitable[Any]]) -> Any:
        await self._check()
        self._watch = self._watching.enter_context(self._run.memos.watching(self._deps))
        try:
            return await execute()
        finally:
            # After a timeout, nothing records the error and a thread may go on, so the next step checks instead.
            if not _lingering.is_abandoned():
                await self._check()

    async def result(self, name: str, step: Awaitable[Any]) -> Any:
        with self._watching:
            try:
                return await step
            except StepFailed as failed:
                if not self._is_strict:
                    await self._check()
                elif failed.failure.get("type") == "TimeoutError":
                    await Context(self._run).step(f"{name}:check", self._check)
                raise
