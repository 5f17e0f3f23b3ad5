"""Worker start and stop hooks, and middleware."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from ._worker import _service_loop
lazy from ._worker._slots import Slots
lazy from .app import Operation

log = logging.getLogger("holdfast")


@dataclass(frozen=True)
class Invocation:
    """The function that a middleware is wrapping."""

    kind: Literal["task", "step", "tool", "lookup"]
    name: str
    tenant_id: str
    task_id: str
    run_id: str
    traceparent: str | None = None
    operation: Operation | None = None
    """Set for a tool or lookup."""


Proceed = Callable[[], Awaitable[Any]]
Middleware = Callable[[Invocation, Proceed], Awaitable[Any]]
"""`async def middleware(invocation, proceed)`; see App.middleware()."""
ThreadMiddleware = Callable[[Invocation, Callable[[], Any]], Any]


async def _call(hook: Callable[[], object]) -> None:
    if inspect.isawaitable(result := hook()):
        await result


@dataclass
class Hooks:
    """What an App has registered."""

    start: list[Callable[[], object]] = field(default_factory=list)
    stop: list[Callable[[], object]] = field(default_factory=list)
    middleware: list[Middleware] = field(default_factory=list)
    late: list[Callable[[], object]] = field(default_factory=list)
    """Registrations that must wait until the application is loaded, such as the tools of an agent."""
    thread_middleware: list[ThreadMiddleware] = field(default_factory=list)
    slots: Slots | None = None
    preserve_types: bool = False
    tools: Mapping[str, Any] = frozendict()
    embedded: bool = False
    """The app has been served in the background, so the process may have another event loop."""
    service_loop: asyncio.AbstractEventLoop | None = None
    """Set inside App.connect_async()."""

    def finish_registration(self) -> None:
        while self.late:
            self.late[0]()
            del self.late[0]  # only now, so that an error is raised every time

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the start hooks on entry and the stop hooks on exit."""
        for hook in self.start:
            await _call(hook)
        try:
            yield
        finally:
            for hook in reversed(self.stop):
                try:
                    await _call(hook)
                except Exception:
                    log.exception("a stop hook failed")

    def around(self, invocation: Invocation, proceed: Proceed) -> Awaitable[Any]:
        executing.set((self, invocation))
        for middleware in reversed(self.middleware):
            proceed = functools.partial(middleware, invocation, proceed)
        if self.service_loop and invocation.kind != "task":
            return _service_loop.enter(self.service_loop, proceed)
        return proceed()


executing: contextvars.ContextVar[tuple[Hooks, Invocation]] = contextvars.ContextVar("holdfast_executing")
_task: contextvars.ContextVar[tuple[Hooks, dict[str, Any]]] = contextvars.ContextVar("holdfast_hooks")


def around_task(hooks: Hooks, name: str, context: dict[str, Any], proceed: Proceed) -> Awaitable[Any]:
    """Apply the middleware to a task function, and remember it for the task's steps."""
    run = {key: context.get(key) for key in ("tenant_id", "task_id", "run_id", "traceparent")}
    _task.set((hooks, run))
    return hooks.around(Invocation("task", name, **run), proceed)  # type: ignore[arg-type]


def around_step(name: str, proceed: Proceed) -> Awaitable[Any]:
    hooks, run = _task.get()
    return hooks.around(Invocation("step", name, **run), proceed)
