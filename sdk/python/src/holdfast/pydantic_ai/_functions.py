"""Records the application's functions that Pydantic AI calls in the task function."""

import asyncio
import contextvars
import copy
import dataclasses
import functools
import inspect
import json
import zlib
from collections.abc import Awaitable, Callable
from typing import Any

from pydantic import ValidationError
from pydantic_ai import ModelRetry, RunContext, ToolsetTool
from pydantic_ai.tool_manager import ToolManager
from pydantic_core import PydanticCustomError, SchemaValidator

from .._agents.recorded import Function, Result, described, recorded
from .._agents.task import task_run
from .._values import _annotations
from . import _records
from ._unrecorded import is_own, name_of

validating: contextvars.ContextVar[RunContext[Any] | None] = contextvars.ContextVar("holdfast_call", default=None)
"""The tool call whose arguments are being validated."""


@dataclasses.dataclass
class Rejection:
    """A recorded ModelRetry, or with `errors` a ValidationError. Journals have the name of this class."""

    message: str
    errors: str | None = None

    @classmethod
    def of(cls, error: ModelRetry | ValidationError) -> Rejection:
        if isinstance(error, ModelRetry):
            return cls(error.message)
        return cls(error.title, error.json(include_url=False, include_context=False))

    def exception(self) -> Exception:
        if self.errors is None:
            return ModelRetry(self.message)
        lines: list[Any] = [
            {"type": PydanticCustomError(e["type"], e["msg"]), "loc": tuple(e["loc"]), "input": e["input"]}
            for e in json.loads(self.errors)
        ]
        return ValidationError.from_exception_data(self.message, lines)


async def output(
    function: Function, stage: str, ctx: RunContext[Any], value: Any, handler: Callable[[Any], Awaitable[Any]]
) -> Any:
    """Validate or process an output once, so that the verdict stands when the schema or a validator changes."""
    step = _records.last_step(ctx)
    if ctx.partial_output or not step:
        return await handler(value)
    raised: Exception | None = None

    async def work() -> Any:
        nonlocal raised
        try:
            return await handler(value)
        except (ModelRetry, ValidationError) as error:
            raised = error
            return Rejection.of(error)

    name = f"{step}:{stage}:{ascii(ctx.tool_call_id or ''):.100}"
    result = await recorded(function, Result(name, step, value if isinstance(value, str) else None), work, ctx.deps)
    if isinstance(result, Rejection):
        raise raised or result.exception()
    return result


def _recorded_prompt(agent: str, function: Any, pure: set[str]) -> Any:
    takes_ctx = bool(_annotations.signature(function).parameters)

    async def call(*args: Any) -> Any:
        result = function(*args) if inspect.iscoroutinefunction(function) else await asyncio.to_thread(function, *args)
        return await result if inspect.isawaitable(result) else result

    @functools.wraps(function, assigned=("__name__", "__qualname__"))
    async def prompt(ctx: RunContext[Any]) -> Any:
        work = functools.partial(call, *([ctx] if takes_ctx else []))
        if not _records.in_task():
            return await work()
        name = f"{agent}:{name_of(function)}:{ctx.run_id}:{ctx.run_step}"
        result = Result(name, task_run().next_name(f"{agent}:model"))
        return await recorded(
            described(name_of(function).replace("<lambda>", "instructions"), pure), result, work, ctx.deps
        )

    del prompt.__wrapped__  # Pydantic AI reads the signature
    return prompt


def record_prompts(name: str, agent: Any, pure: set[str]) -> None:
    """Pydantic AI has no hook around instruction and system prompt functions, so they are replaced in the agent."""
    agent._instructions[:] = [
        dataclasses.replace(one, instruction=_recorded_prompt(name, one.instruction, pure))
        if is_own(one.instruction)
        else one
        for one in agent._instructions
    ]
    for runner in agent._system_prompt_functions:
        vars(runner).update(vars(dataclasses.replace(runner, function=_recorded_prompt(name, runner.function, pure))))


def _has_own_code(schema: Any) -> bool:
    if isinstance(schema, dict):
        return bool(schema.get("post_init") or schema.get("custom_init")) or _has_own_code([*schema.values()])
    return any(map(_has_own_code, schema)) if isinstance(schema, list | tuple) else is_own(schema)


class _Validator:
    """Validates the model's arguments for a tool once. A rejection stands, and so do values until the schema changes."""

    def __init__(self, tool: ToolsetTool[Any]) -> None:
        self._tool = tool
        self.validate_json = functools.partial(self._validate, tool.args_validator.validate_json)
        self.validate_python = functools.partial(self._validate, tool.args_validator.validate_python)

    def _validate(self, validate: Callable[..., Any], *args: Any, **options: Any) -> Any:
        ctx = validating.get()
        if ctx is None or not _records.in_task() or not (step := _records.last_step(ctx)):
            return validate(*args, **options)
        name = f"{step}:{ctx.tool_name}:arguments:{ctx.tool_call_id!a:.100}"
        version = zlib.crc32(repr(self._tool.tool_def.parameters_json_schema).encode())
        rejection, values = Result(f"{name}:rejected", step), Result(f"{name}:{version}", step)
        if rejection.load():
            raise rejection.value.exception()
        if values.load():
            return values.value
        try:
            result = validate(*args, **options)
        except (ModelRetry, ValidationError) as error:
            rejection.save(Rejection.of(error))
            raise
        validator = getattr(self._tool.args_validator, "_schema_validator", self._tool.args_validator)  # with plugins
        if not isinstance(validator, SchemaValidator) or _has_own_code(validator.__reduce__()[1]):
            values.save(result)
        return result


def record_validators(manager: ToolManager[Any], name: str) -> None:
    """Record the validators in the schema of a tool's arguments, for the calls of this response."""
    if manager.tools and (tool := manager.tools.get(name)) and not isinstance(tool.args_validator, _Validator):
        own: Any = copy.copy(tool)
        own.args_validator = _Validator(tool)
        manager.tools[name] = tool if tool.tool_def.kind == "output" else own
