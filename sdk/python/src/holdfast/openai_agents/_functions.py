"""Records the application's functions that the Agents SDK calls in the task function."""

import copy
import functools
import inspect
from typing import Any

from agents import AgentHooks, AgentOutputSchema, AgentOutputSchemaBase, RunContextWrapper, RunHooks

from .._agents.recorded import Result, described, recorded
from ._model import progress


def recording(name: str, function: Any) -> Any:
    """Return a function that a replay does not call again. Any other value is returned as it is."""
    if not callable(function):
        return function

    @functools.wraps(function)
    async def wrapper(first: Any, /, *args: Any, **kwargs: Any) -> Any:
        async def call() -> Any:
            result = function(first, *args, **kwargs)
            return await result if inspect.isawaitable(result) else result

        ctx, run = first if isinstance(first, RunContextWrapper) else first.context, progress.get()
        key = f"{name}:{run.id}:{run.last_step}:{getattr(ctx, 'tool_call_id', '')!a:.100}"
        own = described(name.rpartition(":")[2], run.pure)
        return await recorded(own, Result(key, run.last_step), call, ctx.context)

    return wrapper


def guardrails(owner: str, given: list[Any] | None) -> list[Any]:
    copies = [copy.copy(one) for one in given or ()]
    for one in copies:
        one.guardrail_function = recording(f"{owner}:{one.get_name()}", one.guardrail_function)
        if hasattr(one, "run_in_parallel"):  # it could trip after a tool has started, but earlier on replay
            one.run_in_parallel = False
    return copies


def hooks(owner: str, given: Any, *, of_run: bool = False) -> Any:
    if given is None:
        return None
    own: Any = RunHooks() if of_run else AgentHooks()
    for name, default in vars(type(own)).items():
        if name.startswith("on_") and getattr(getattr(given, name), "__func__", None) is not default:
            setattr(own, name, recording(f"{owner}:{name}", getattr(given, name)))
    return own


def output_type(given: Any) -> Any:
    """Return a schema whose accepted outputs stand when the type or its validators change."""
    if given is None or given is str:
        return given
    schema = given if isinstance(given, AgentOutputSchemaBase) else AgentOutputSchema(given)

    def validate(text: str) -> Any:
        step = progress.get().last_step
        if not (result := Result(f"{step}:output", step)).load():
            result.value = schema.validate_json(text)
            result.save(result.value)
        return result.value

    own = copy.copy(schema)
    vars(own)["validate_json"] = validate
    return own
