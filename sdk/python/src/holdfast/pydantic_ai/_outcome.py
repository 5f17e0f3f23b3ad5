"""Tells a tool's refusal from an error after which its effect may exist."""

import traceback
from collections.abc import Iterator
from http import HTTPStatus

from pydantic_ai import ApprovalRequired, ModelRetry, ToolFailed

# By name, because the libraries are optional: httpx, requests, aiohttp, http.client, anyio and the OpenAI-style SDKs.
_TRANSPORT_ERRORS = frozenset(
    {
        *("TimeoutError", "ConnectionError", "TransportError", "Timeout", "ChunkedEncodingError", "IncompleteRead"),
        *("ClientConnectionError", "ClientPayloadError", "APIConnectionError", "SSLError"),
        *("BrokenResourceError", "ClosedResourceError", "EndOfStream"),
    }
)
_MCP_REFUSALS = (-32700, -32600, -32601, -32602)  # the JSON-RPC errors that precede execution


def _chain(error: BaseException) -> Iterator[BaseException]:
    """Includes suppressed contexts: Pydantic AI reports a tool's timeout as `raise ModelRetry from None`."""
    found = [error]
    for member in found:
        yield member
        inner = (member.__cause__, member.__context__, *getattr(member, "exceptions", ()))
        found += [other for other in inner if isinstance(other, BaseException) and all(other is not e for e in found)]


def _is_protocol_error(error: BaseException) -> bool:
    return any(cls.__name__ in ("McpError", "MCPError") for cls in type(error).__mro__)


def _leaves_doubt(error: BaseException) -> bool:
    names = {cls.__name__ for cls in type(error).__mro__}
    if _is_protocol_error(error):
        return getattr(getattr(error, "error", None), "code", None) not in _MCP_REFUSALS
    holders = (error, getattr(error, "response", None))
    statuses = [getattr(holder, name, None) for holder in holders for name in ("status_code", "status")]
    server_error = any(isinstance(status, int) and status >= HTTPStatus.INTERNAL_SERVER_ERROR for status in statuses)
    return server_error or bool(names & _TRANSPORT_ERRORS)


def doubt_behind(error: BaseException) -> BaseException | None:
    """Return the timeout, lost connection or server error that caused `error`, if any."""
    chain = list(_chain(error))
    if isinstance(chain[-1], ConnectionRefusedError):
        return None
    return next(filter(_leaves_doubt, chain), None)


def is_error_result(error: BaseException) -> bool:
    """Return whether `error` reports an MCP result with isError, which a server also sends for an uncaught exception."""
    modules = [frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)]
    return modules[-1:] == ["pydantic_ai.mcp"] and not any(map(_is_protocol_error, _chain(error)))


def is_refusal(error: BaseException, *, trust_error_results: bool) -> bool:
    """Return whether the tool reports that it did nothing, and can know that."""
    if is_error_result(error) and not trust_error_results:
        return False
    return isinstance(error, ModelRetry | ToolFailed | ApprovalRequired) and doubt_behind(error) is None
