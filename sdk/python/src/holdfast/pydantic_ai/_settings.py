"""Decides how each tool of an agent is executed, and under which name the ledger knows it."""

import contextlib
import inspect
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Literal, cast

from pydantic_ai import AbstractToolset, FunctionToolset, Tool, ToolDefinition
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.durable_exec import BaseDurabilityCapability
from pydantic_ai.toolsets import DynamicToolset

from .. import app
from .._agents.task import ledger_name
from .._tools._pointers import BUDGETS
from .._values import _annotations
from .._values._values import Duration
from ..options import ToolOptions

AGENT_TOOLSET = "<agent>"
"""The ID of the toolset that holds the agent's own functions."""

Mode = Literal["call", "step", "inline"]


class ToolSettings(ToolOptions, total=False):
    """How to execute a tool. Besides the first six, these are the arguments of @app.tool."""

    read_only: bool
    """Execute it as a step. The default is the tool's own annotation."""
    delegates: bool
    """Execute it in the task function, because all it does is to run other durable agents."""
    messages: bool
    """Store ctx.messages and ctx.prompt with each call. The default is whether the tool's source mentions them."""
    errors_are_refusals: bool
    """An MCP result with isError means that the tool did nothing. By default its outcome is unknown."""
    single_request: bool
    """The tool's only effect is one request without retries. If it cannot connect, the call is sent again."""
    lookup: Callable[..., Any]
    """`function(op, arguments)`; see Tool.lookup()."""
    capability: app.Capability
    retention: Duration
    timeout: Duration
    approval_timeout: Duration
    compensate: app.Tool[..., Any]


ADAPTER_SETTINGS = frozenset({"read_only", "delegates", "messages", "errors_are_refusals", "single_request", "lookup"})
_LIMITS = (*BUDGETS, "rate_per_s", "key_rate_limit", "max_in_flight", "max_in_flight_total")


@dataclass(frozen=True)
class Route:
    """The settings of one tool, or of those tools of an MCP or dynamic toolset that have none of their own."""

    key: str
    ledger_name: str
    toolset: AbstractToolset[Any]
    settings: ToolSettings
    function: Tool[Any] | None = None

    @property
    def needs_approval(self) -> bool:
        return self.settings.get("approval") == "required"

    @property
    def has_budget(self) -> bool:
        return any(self.settings.get(name) for name in BUDGETS)

    @property
    def limit(self) -> str | None:
        """A setting that limits the tool's calls. Only the ledger can enforce it."""
        return next((name for name in _LIMITS if self.settings.get(name)), None)

    @property
    def needs_ledger(self) -> bool:
        return self.needs_approval or "compensate" in self.settings or self.limit is not None

    @property
    def is_limited_read(self) -> bool:
        """Whether the tool would be a step without its limit, so that a call of it is safe to repeat."""
        annotations = self.function and self.function.annotations
        marked = bool(annotations and annotations.read_only) and "read_only" not in self.settings
        return marked and not self.needs_approval and "compensate" not in self.settings

    def mode(self, definition: ToolDefinition | None) -> Mode:
        """`definition` is that of an MCP or dynamic tool, once it is known."""
        annotations = self.function.annotations if self.function else definition and definition.annotations
        if self.settings.get("delegates") or (self.function and self.function.durable is False):
            return "inline"
        marked = bool(annotations and annotations.read_only) and not self.needs_ledger
        return "step" if self.settings.get("read_only", marked) else "call"

    @property
    def needs_context(self) -> bool:
        """Whether code of the application receives the RunContext when the tool is called, or a budget reads its deps."""
        pointers = (self.settings.get("key_by", ""), self.settings.get("budget_of", ""))
        if self.has_budget and any(pointer.startswith("/deps") for pointer in pointers):
            return True
        if self.function:
            return self.function.takes_ctx
        if isinstance(self.toolset, DynamicToolset):
            return True
        return any(getattr(self.toolset, name, True) for name in ("process_tool_call", "_resolves_per_run"))


def reads_messages(function: Callable[..., Any]) -> bool:
    with contextlib.suppress(OSError, TypeError, StopIteration):
        ctx = next(iter(_annotations.signature(function).parameters))
        return bool(re.search(rf"\b{ctx}\.(messages|prompt)\b", inspect.getsource(function)))
    return False


def _durable_agent_in(function: Callable[..., Any]) -> str | None:
    with contextlib.suppress(TypeError, ValueError):
        variables = inspect.getclosurevars(inspect.unwrap(function))
        for name, value in {**variables.globals, **variables.nonlocals}.items():
            if isinstance(value, AbstractAgent) and BaseDurabilityCapability.from_agent(value):
                return name
    return None


class Routes:
    """The routes of one agent. Raises ValueError for settings that name no tool or contradict each other."""

    def __init__(self, agent: str, toolsets: list[AbstractToolset[Any]], settings: Mapping[str, ToolSettings]) -> None:
        self._agent, self._settings = agent, settings
        self._routes: dict[tuple[str, str | None], Route] = {}
        for toolset in toolsets:
            self._add_toolset(cast(str, toolset.id), toolset)
        known = {route.key for route in self} | {id for id, _ in self._routes if id != AGENT_TOOLSET}
        if unknown := sorted(settings.keys() - known):
            raise ValueError(f'agent {agent} has no tool or toolset "{unknown[0]}"; it has {", ".join(sorted(known))}')

    def _add_toolset(self, id: str, toolset: AbstractToolset[Any]) -> None:
        prefix = "" if id == AGENT_TOOLSET else f"{id}."
        if isinstance(toolset, FunctionToolset):
            for name, tool in toolset.tools.items():
                self._add(toolset, name, prefix + name, tool)
            return
        self._add(toolset, None, id)
        for key in self._settings:
            if key.startswith(prefix):
                self._add(toolset, key.removeprefix(prefix), key)

    def _add(self, toolset: AbstractToolset[Any], name: str | None, key: str, tool: Tool[Any] | None = None) -> None:
        id = cast(str, toolset.id)
        settings = self._settings.get(id, ToolSettings()) | self._settings.get(key, ToolSettings())
        route = self._routes[id, name] = Route(key, ledger_name(self._agent, key), toolset, settings, tool)
        what = f'tool "{key}" of agent {self._agent}'
        if unknown := sorted(settings.keys() - ToolSettings.__annotations__.keys()):
            raise ValueError(f'{what} has the unknown setting "{unknown[0]}"')
        if settings.get("approval", "none") not in ("none", "required"):
            raise ValueError(f'the approval of {what} must be "none" or "required"')
        if route.limit and route.mode(None) != "call":
            raise ValueError(
                f'{what} has the setting "{route.limit}", so it must be a ledger call; remove read_only, delegates or'
                " durable=False"
            )
        if route.needs_ledger and route.mode(None) != "call":
            raise ValueError(f"{what} needs approval or compensation, so it must be a ledger call")
        if settings.get("delegates") and not tool:
            raise ValueError(f"{what} is not a function tool, so it cannot have the setting delegates")
        if tool and route.mode(None) != "inline" and (agent := _durable_agent_in(tool.function)):
            raise ValueError(f'{what} uses the durable agent {agent}; set tools={{"{key}": {{"delegates": True}}}}')

    def __iter__(self) -> Iterator[Route]:
        return iter(self._routes.values())

    def find(self, toolset_id: str, tool: str) -> Route | None:
        return self._routes.get((toolset_id, tool)) or self._routes.get((toolset_id, None))

    def configured_tools(self, toolset_id: str) -> set[str]:
        return {name for id, name in self._routes if id == toolset_id and name is not None}

    def unmatched_approval(self, toolset_id: str, tools: Collection[str]) -> str | None:
        """Return an error if an approval setting names none of the listed tools, one of which it may be meant for."""
        if all(self._needs_approval(toolset_id, name) for name in tools):
            return None
        for name in sorted(self.configured_tools(toolset_id) - set(tools)):
            if self._settings[f"{toolset_id}.{name}"].get("approval") == "required":
                return (
                    f'agent {self._agent} requires approval for "{toolset_id}.{name}", but the toolset lists only'
                    f' {", ".join(tools)}; correct the name, or require approval for "{toolset_id}" and give its other'
                    ' tools the approval "none"'
                )
        return None

    def unmatched_budget(self, toolset_id: str, tools: Collection[str]) -> str | None:
        """As unmatched_approval(), for a budget."""
        routes = [self.find(toolset_id, name) for name in tools]
        if all(route and (route.has_budget or route.needs_approval) for route in routes):
            return None
        for name in sorted(self.configured_tools(toolset_id) - set(tools)):
            if any(self._settings[f"{toolset_id}.{name}"].get(option) for option in BUDGETS):
                return (
                    f'agent {self._agent} has a budget for "{toolset_id}.{name}", but the toolset lists only'
                    f' {", ".join(tools)}; correct the name, or also give "{toolset_id}" a budget'
                )
        return None

    def unmatched_guard(self, toolset_id: str, tools: Collection[str]) -> str | None:
        return self.unmatched_approval(toolset_id, tools) or self.unmatched_budget(toolset_id, tools)

    def _needs_approval(self, toolset_id: str, tool: str) -> bool:
        route = self.find(toolset_id, tool)
        return route is not None and route.needs_approval
