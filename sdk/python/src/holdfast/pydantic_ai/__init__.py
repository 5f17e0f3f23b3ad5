"""Runs Pydantic AI agents inside tasks. Install the extra `pydantic-ai`; docs/guides/agents.md is the manual."""

try:
    import pydantic_ai.durable_exec  # noqa: F401
except ImportError as error:
    raise ImportError("holdfast.pydantic_ai needs Pydantic AI; install holdfast-sdk[pydantic-ai]") from error

from .._agents.task import current_operation
from ._capability import HoldfastDurability
from ._chat import respond
from ._settings import ToolSettings

__all__ = ["HoldfastDurability", "ToolSettings", "current_operation", "respond"]
