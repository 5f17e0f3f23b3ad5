"""The application's functions that Pydantic AI calls in the task function. Each is recorded, or else named."""

import asyncio
import dataclasses
import functools
import inspect
import json
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any

from pydantic import ValidationError
from pydantic_ai import ModelRetry, RunContext
from pydantic_ai.capabilities import AbstractCapability, Hooks
from pydantic_core import PydanticCustomError

from .._agents.recorded import recorded
from .._agents.task import task_run
from . import _records

_HOOK = re.compile(r"(before|after|wrap|on|prepare|process|compact|handle)_\w+|for_run")
# These run in steps.
_IN_STEPS = frozenset({"toolset_func", "process_tool_call"})


@dataclasses.dataclass
class Rejection:
    """A recorded ModelRetry, or with `errors` a ValidationError. Journals have the name of this class."""

    message: str
    errors: str | None = None

    def exception(self) -> Exception:
        if self.errors is None:
            return ModelRetry(self.message)
        lines: list[Any] = [
            {"type": PydanticCustomError(e["type"], e["msg"]), "loc": tuple(e["loc"]), "input": e["input"]}
            for e in json.loads(self.errors)
        ]
        return ValidationError.from_exception_data(self.message, lines)


async def output(stage: str, ctx: RunContext[Any], value: Any, handler: Callable[[Any], Awaitable[Any]]) -> Any:
    """Validate or process an output once, so that the verdict stands when the schema or a validator changes."""
    step = _records.last_step(ctx)
    if ctx.partial_output or not step:
        return await handler(value)
    raised: Exception | None = None

    async def work() -> Any:
        nonlocal raised
        try:
            return await handler(value)
        except ModelRetry as error:
            raised = error
            return Rejection(error.message)
        except ValidationError as error:
            raised = error
            return Rejection(error.title, error.json(include_url=False, include_context=False))

    name = f"{step}:{stage}:{ascii(ctx.tool_call_id or ''):.100}"
    result = await recorded(name, step, work, ctx.deps, value if isinstance(value, str) else None)
    if isinstance(result, Rejection):
        raise raised or result.exception()
    return result


def _recorded_prompt(agent: str, function: Any) -> Any:
    takes_ctx = bool(inspect.signature(function).parameters)

    async def call(*args: Any) -> Any:
        result = function(*args) if inspect.iscoroutinefunction(function) else await asyncio.to_thread(function, *args)
        return await result if inspect.isawaitable(result) else result

    @functools.wraps(function, assigned=("__name__", "__qualname__"))
    async def prompt(ctx: RunContext[Any]) -> Any:
        work = functools.partial(call, *([ctx] if takes_ctx else []))
        if not _records.in_task():
            return await work()
        name = f"{agent}:{_name(function)}:{ctx.run_id}:{ctx.run_step}"
        return await recorded(name, task_run().next_name(f"{agent}:model"), work, ctx.deps)

    del prompt.__wrapped__  # Pydantic AI reads the signature
    return prompt


def record_prompts(name: str, agent: Any) -> None:
    """Pydantic AI has no hook around instruction and system prompt functions, so they are replaced in the agent."""
    agent._instructions[:] = [
        dataclasses.replace(one, instruction=_recorded_prompt(name, one.instruction))
        if _is_own(one.instruction)
        else one
        for one in agent._instructions
    ]
    for runner in agent._system_prompt_functions:
        vars(runner).update(vars(dataclasses.replace(runner, function=_recorded_prompt(name, runner.function))))


def _name(function: Any) -> str:
    return str(getattr(getattr(function, "func", function), "__name__", type(function).__name__))


def _is_own(value: Any) -> bool:
    value = value.func if isinstance(value, functools.partial) else value
    package = str(getattr(value, "__module__", "")).partition(".")[0]
    return (inspect.isfunction(value) or inspect.ismethod(value)) and package not in ("pydantic_ai", "holdfast")


def _of_object(owner: Any) -> Iterator[str]:
    cls = type(owner)
    if isinstance(owner, Hooks):
        yield from (_name(entry.func) for entries in owner._registry.values() for entry in entries)
    if cls.__module__.startswith("pydantic_ai."):
        yield from (_name(value) for key, value in vars(owner).items() if key not in _IN_STEPS and _is_own(value))
    for hook in filter(_HOOK.fullmatch, vars(AbstractCapability)):
        method = getattr(cls, hook, None)
        if _is_own(method) and not hasattr(method, "__pydantic_ai_durable_operation__"):
            yield f"{cls.__name__}.{hook}"


def unrecorded(ctx: RunContext[Any], others: Iterable[object]) -> set[str]:
    """Return the names of the run's hooks, and of those `others` that are functions of the application."""
    owners: list[Any] = []
    if ctx.root_capability:
        ctx.root_capability.apply(owners.append)
    for toolset in ctx.agent.toolsets if ctx.agent else ():
        while hasattr(toolset, "wrapped"):  # such as filtered() and prepared()
            owners.append(toolset)
            toolset = toolset.wrapped  # noqa: PLW2901
    return {name for owner in owners for name in _of_object(owner)} | {_name(one) for one in others if _is_own(one)}
