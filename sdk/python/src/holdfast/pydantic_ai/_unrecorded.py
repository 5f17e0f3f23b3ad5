"""Finds the application's functions that Pydantic AI would call again on replay.

The search covers everything that the framework's objects hold, so a hook of a later release is found too.
"""

import contextvars
import functools
import sys
from collections.abc import Callable, Iterator
from typing import Any

from pydantic_ai import AbstractToolset, RunContext, Tool, ToolDefinition
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.durable_exec import BaseDurabilityCapability
from pydantic_ai.models import Model
from pydantic_ai.toolsets import DynamicToolset

_LIBRARIES = frozenset({"pydantic_ai", "pydantic", "pydantic_core", "holdfast", *sys.stdlib_module_names})
# Their functions run in steps, or belong to another agent.
_OPAQUE = (Model, DynamicToolset, BaseDurabilityCapability, AbstractAgent, RunContext, ToolDefinition, type)
# Attributes and arguments whose functions are recorded, or that hold the application's data.
_EXEMPT = frozenset(
    {
        *("output_type", "output_schema", "output_toolset", "output_validators"),
        *("deps", "deps_type", "override_deps", "user_prompt", "message_history", "conversation"),
    }
)
_RUNS = ("iter", "run", "run_stream")
_SETUP_METHODS = frozenset({"from_spec", "get_serialization_name", "get_ordering", "apply", "visit_and_replace"})


def name_of(function: Any) -> str:
    return str(getattr(getattr(function, "func", function), "__name__", type(function).__name__))


def _package(value: Any) -> str:
    return str(getattr(value, "__module__", None) or "builtins").partition(".")[0]


def is_own(value: Any) -> bool:
    """Return whether this is a function or a callable object of the application."""
    value = value.func if isinstance(value, functools.partial) else value
    return callable(value) and not isinstance(value, type) and _package(value) not in _LIBRARIES


def _overrides(owner: object, base: type) -> Iterator[str]:
    for name in vars(base).keys() - _SETUP_METHODS:
        method = getattr(type(owner), name, None)
        if name[0] != "_" and is_own(method) and not hasattr(method, "__pydantic_ai_durable_operation__"):
            yield f"{type(owner).__name__}.{name}"


def _parts(value: Any) -> Iterator[tuple[str | None, Any]]:
    """Yield what `value` holds, each with the name of its attribute if it has one."""
    if isinstance(value, contextvars.ContextVar):  # set by agent.override()
        yield None, getattr(value.get(None), "value", None)
    elif isinstance(value, dict | list | tuple):
        yield from ((None, item) for item in (value.values() if isinstance(value, dict) else value))
    elif isinstance(value, Tool):
        in_steps = () if value.durable is False else ("function", "function_schema", "args_validator")
        yield from (item for item in vars(value).items() if item[0] not in in_steps)
    elif not any(cls.__name__ == "MCPToolset" for cls in type(value).__mro__):
        # Only its own methods use the attributes of a direct subclass of an abstract class.
        bases = [cls for cls in type(value).__mro__ if cls not in (AbstractCapability, AbstractToolset)]
        if any(_package(cls) == "pydantic_ai" for cls in bases):
            yield from getattr(value, "__dict__", {}).items()


def find(fields: dict[str, Any]) -> set[str]:
    """Return the names of the functions among attributes or arguments. A lambda is named after its option."""
    names, seen, pending = set[str](), set[int](), list(fields.items())
    while pending:
        key, value = pending.pop()
        if key.lstrip("_") in _EXEMPT or isinstance(value, _OPAQUE):
            continue
        if is_own(value):
            names.add(name_of(value).replace("<lambda>", key.lstrip("_")))
        elif id(value) not in seen:
            seen.add(id(value))
            for base in (AbstractCapability, AbstractToolset):
                names.update(_overrides(value, base) if isinstance(value, base) else ())
            pending += [(name or key, part) for name, part in _parts(value)]
    return names


def check_runs(agent: Any, check: Callable[[dict[str, Any]], None]) -> None:
    """Give `check` the fields to search before each run. No hook sees a run's arguments, or precedes all other hooks."""
    cls = type(agent)

    def checked(name: str) -> Any:
        def start(*args: Any, **options: Any) -> Any:
            if name == "iter":  # which the other methods call
                check({f"_{key}": value for key, value in vars(args[0]).items() if key not in _RUNS} | options)
            else:
                partial = args[0]._output_validators if name == "run_stream" else ()
                check({"event_stream_handler": options.get("event_stream_handler"), "validator": partial})
            return getattr(cls, name)(*args, **options)

        async def run(*args: Any, **options: Any) -> Any:
            return await start(*args, **options)

        return functools.wraps(getattr(cls, name))(run if name == "run" else start)

    # Unlike attributes of the instance, a subclass follows copies of the agent and later patches of its class.
    agent.__class__ = type(
        cls.__name__, (cls,), {name: checked(name) for name in _RUNS} | {"__module__": cls.__module__}
    )
