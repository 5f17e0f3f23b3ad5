"""Replays the recorded work of tools and toolsets that this build no longer has."""

import re
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from pydantic_ai import RunContext, ToolCallPart, ToolDefinition, ToolFailed, ToolsetTool, WrapperToolset
from pydantic_ai.tool_manager import ToolManager
from pydantic_ai.toolsets.external import TOOL_SCHEMA_VALIDATOR

from .._agents.task import task_run
from .._run._actions import Retry
from ..context import Context
from . import _records
from ._ledger import GONE, Ledger
from ._steps import step


async def _nothing() -> None:
    return None


def skip_listings(agent: str, toolsets: Collection[str]) -> None:
    """Start the steps in which removed toolsets listed their tools for the next model request."""
    run = task_run()
    listing = rf"({re.escape(agent)}__(?:mcp_server|dynamic_toolset)__(.+)\.get_(?:tools|instructions))(#\d+)?"
    for entry in run.journal.results:
        if entry["name"].partition("#")[0] == f"{agent}:model":
            return
        found = re.fullmatch(listing, entry["name"])
        if found and found[2] not in toolsets and entry["name"] not in run.actions:
            Context(run).step(found[1], _nothing).detach()


@dataclass
class _Replaying(WrapperToolset[Any]):
    """Answers the calls of stand-ins, which the wrapped toolset does not know."""

    ledger: Ledger

    async def call_tool(self, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: Any) -> Any:
        if tool.toolset is not self:
            return await super().call_tool(name, tool_args, ctx, tool)
        if (result := await self.ledger.replay(ctx)) is None:
            raise ToolFailed(GONE)
        return self.ledger.unwrap(result)


def add_stand_in(ledger: Ledger, manager: ToolManager[Any], ctx: RunContext[Any], call: ToolCallPart) -> None:
    """Let this turn replay a recorded call of a tool that it lacks. The model is never offered the stand-in."""
    if manager.tools is None or call.tool_name in manager.tools:
        return
    entries = (_records.find(ctx, call.tool_call_id, role) for role in ("run", "arguments", "check"))
    if (entry := next(filter(None, entries), None)) is None:
        return
    if not isinstance(manager.toolset, _Replaying):
        manager.toolset = _Replaying(manager.toolset, ledger)

    async def check(ctx: RunContext[Any], /, **_: Any) -> None:
        if recorded := _records.find(ctx, ctx.tool_call_id, "check"):
            _records.record(ctx, "check", recorded)
            if result := await step(recorded["step"], _nothing, Retry()):
                ledger.unwrap(ledger.load(result))

    manager.tools[call.tool_name] = ToolsetTool(
        toolset=manager.toolset,
        tool_def=ToolDefinition(name=call.tool_name, sequential=entry.get("sequential", False)),
        max_retries=entry["max_retries"],
        args_validator=TOOL_SCHEMA_VALIDATOR,
        args_validator_func=check,
    )
