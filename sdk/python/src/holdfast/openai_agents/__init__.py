"""Runs agents of the OpenAI Agents SDK inside tasks. Install the extra `openai-agents`; see docs/guides/agents.md."""

try:
    import agents  # noqa: F401
except ImportError as error:
    raise ImportError("holdfast.openai_agents needs that SDK; install holdfast-sdk[openai-agents]") from error

from .._agents.task import current_operation
from ._agent import DurableAgent
from ._tools import FunctionSettings

__all__ = ["DurableAgent", "FunctionSettings", "current_operation"]
