"""Registration of tasks and tools."""

import inspect
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Concatenate, Generic, Literal, ParamSpec, Protocol, TypeVar, overload

from ._values import Duration, Object, dumps, milliseconds, without_none
from .context import Context, SyncContext

In = TypeVar("In")
Out = TypeVar("Out")
P = ParamSpec("P")
Capability = Literal["none", "idempotency_key", "safe_to_repeat", "query", "deterministic_id"]


@dataclass(frozen=True)
class Operation:
    """The first argument of a tool function."""

    id: str
    key: str
    """The same in every attempt. Pass it to the remote system as the idempotency key."""
    attempt: int
    tenant_id: str
    task_id: str
    run_id: str
    traceparent: str | None = None


class _Registered:
    def __init__(self, name: str | None, function: Callable[..., Any], options: Object) -> None:
        self.name = name or function.__name__
        self.function = function
        self.options = options
        if not re.fullmatch(r"[A-Za-z0-9_-]{1,40}", self.name):
            raise ValueError(f"name {self.name!r} must be 1 to 40 letters, digits, - and _")
        parameters = list(inspect.signature(function).parameters.values())
        if not parameters:
            raise TypeError(f"{self.name} needs a first parameter: ctx for a task, op for a tool")
        self.signature = inspect.Signature(parameters[1:])


class Task(_Registered, Generic[In, Out]):
    """A registered task. Pass it to Client.submit(), ctx.child() or Runner.start()."""


class Tool(_Registered, Generic[P, Out]):
    """A registered side effect. Pass it to ctx.call()."""

    def request(self, /, *args: P.args, **kwargs: P.kwargs) -> Object:
        """Return the request that the ledger stores for these arguments."""
        self.signature.bind(*args, **kwargs)
        return dict(zip(self.signature.parameters, args, strict=False)) | kwargs


class _TaskDecorator(Protocol):
    @overload
    def __call__(self, function: Callable[[Context, In], Awaitable[Out]], /) -> Task[In, Out]: ...
    @overload
    def __call__(self, function: Callable[[Context], Awaitable[Out]], /) -> Task[None, Out]: ...
    @overload
    def __call__(self, function: Callable[[SyncContext, In], Out], /) -> Task[In, Out]: ...
    @overload
    def __call__(self, function: Callable[[SyncContext], Out], /) -> Task[None, Out]: ...


class _ToolDecorator(Protocol):
    @overload
    def __call__(self, function: Callable[Concatenate[Operation, P], Awaitable[Out]], /) -> Tool[P, Out]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Operation, P], Out], /) -> Tool[P, Out]: ...


def _optional_ms(duration: Duration | None) -> int | None:
    return None if duration is None else milliseconds(duration)


def _add(registry: dict[str, Any], item: _Registered) -> Any:
    if registry.setdefault(item.name, item) is not item:
        raise ValueError(f'"{item.name}" is registered twice')
    return item


class App:
    """The tasks and tools that one worker serves."""

    def __init__(self) -> None:
        self.tasks: dict[str, Task[Any, Any]] = {}
        self.tools: dict[str, Tool[..., Any]] = {}

    @overload
    def task(self, function: Callable[[Context, In], Awaitable[Out]], /) -> Task[In, Out]: ...
    @overload
    def task(self, function: Callable[[Context], Awaitable[Out]], /) -> Task[None, Out]: ...
    @overload
    def task(self, function: Callable[[SyncContext, In], Out], /) -> Task[In, Out]: ...
    @overload
    def task(self, function: Callable[[SyncContext], Out], /) -> Task[None, Out]: ...
    @overload
    def task(
        self, /, name: str | None = None, *, timeout: Duration | None = None, **options: str | float
    ) -> _TaskDecorator: ...
    def task(self, /, name: Any = None, *, timeout: Duration | None = None, **options: str | float) -> Any:
        """Register `function(ctx)` or `function(ctx, input)` as a handler, by default under its own name.

        `timeout` limits how long it may execute without recording anything. `options` are those of [handler.NAME].
        """

        def register(function: Callable[..., Any]) -> Any:
            task = Task[Any, Any](
                None if callable(name) else name, function, without_none(timeout_ms=_optional_ms(timeout)) | options
            )
            if len(task.signature.parameters) > 1:
                raise TypeError(
                    f"task {task.name} must take (ctx) or (ctx, input); group several values in a dataclass or dict"
                )
            return _add(self.tasks, task)

        return register(name) if callable(name) else register

    @overload
    def tool(self, function: Callable[Concatenate[Operation, P], Awaitable[Out]], /) -> Tool[P, Out]: ...
    @overload
    def tool(self, function: Callable[Concatenate[Operation, P], Out], /) -> Tool[P, Out]: ...
    @overload
    def tool(
        self,
        /,
        name: str | None = None,
        *,
        capability: Capability = "none",
        retention: Duration | None = None,
        timeout: Duration | None = None,
        compensate: Tool[..., Any] | None = None,
        **options: str | float,
    ) -> _ToolDecorator: ...
    def tool(
        self,
        /,
        name: Any = None,
        *,
        capability: Capability = "none",
        retention: Duration | None = None,
        timeout: Duration | None = None,
        compensate: Tool[..., Any] | None = None,
        **options: str | float,
    ) -> Any:
        """Register `function(op, ...)` as a tool, by default under its own name.

        `capability` says what makes a second attempt safe, and `retention` how long the remote system remembers `op.key`.
        `compensate(op, request, result)` undoes a call that succeeds after its run was cancelled.
        `options` are those of [tool.NAME].
        """
        declared = without_none(
            capability=capability, retention_ms=_optional_ms(retention), timeout_ms=_optional_ms(timeout)
        )
        if compensate is not None:
            wanted = compensate.signature.parameters.keys()
            if not wanted <= {"request", "result"}:
                raise TypeError(f'the parameters of {compensate.name} after op must be named "request" or "result"')
            template = dumps({part: {"$ref": f"/{part}"} for part in wanted})
            declared |= {"on_cancel": "compensate", "compensate_tool": compensate.name, "compensate_request": template}

        def register(function: Callable[..., Any]) -> Any:
            tool = Tool[..., Any](None if callable(name) else name, function, declared | options)
            if any(p.kind in (p.POSITIONAL_ONLY, p.VAR_POSITIONAL) for p in tool.signature.parameters.values()):
                raise TypeError(f"tool {tool.name} must accept its arguments by keyword")
            return _add(self.tools, tool)

        return register(name) if callable(name) else register
