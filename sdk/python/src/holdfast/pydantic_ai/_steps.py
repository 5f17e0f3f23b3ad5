"""Model requests, read-only tools and the agent's other operations as steps."""

import copy
import dataclasses
import json
from collections.abc import Awaitable, Callable, Collection
from http import HTTPStatus
from typing import Any

import pydantic_core
from pydantic_ai import ModelResponse, RunContext, RunUsage, ToolCallPart, exceptions
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    durable_unit_scope,
    is_non_retryable,
    model_error_retry_after,
)

from .._agents import transcript
from .._agents.account import is_account_error, waits_for_account
from .._agents.read_only import ReadOnly
from .._agents.task import task_run
from .._agents.transcript import ToolCall, ToolError, watched
from .._run._actions import Retry
from .._values._values import MAX_PAYLOAD_BYTES, Duration, Object
from ..context import Context
from ..errors import Fail, ModelBusy, RetryAfter, StepFailed

_MAX_RETRY_AFTER_S = 3600
_MAX_ERROR_CHARACTERS = 20_000
_TRANSIENT = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.CONFLICT, HTTPStatus.TOO_MANY_REQUESTS)


def _is_final(error: Exception, *, waits: bool) -> bool:
    if isinstance(error, exceptions.FallbackExceptionGroup):
        return all(_is_final(each, waits=waits) for each in error.exceptions)
    if waits and (
        isinstance(error, exceptions.ModelAuthenticationError | exceptions.ModelQuotaExceededError)
        or (isinstance(error, exceptions.ModelHTTPError) and is_account_error(error.status_code, error.body))
    ):
        return False
    if isinstance(error, exceptions.ModelRequestRejectedError | exceptions.ModelQuotaExceededError):
        return True
    if isinstance(error, exceptions.ModelHTTPError):
        return error.status_code < HTTPStatus.INTERNAL_SERVER_ERROR and error.status_code not in _TRANSIENT
    # A truncated or empty response is also an UnexpectedModelBehavior, but the next one may be whole.
    return is_non_retryable(error) and not isinstance(error, exceptions.ModelAPIError)


def _stored(error: Exception) -> Object | None:
    """Return what _restored() needs, if this is one of Pydantic AI's own exceptions."""
    name = next((name for name, value in vars(exceptions).items() if value is type(error)), None)
    if name is None or isinstance(error, BaseExceptionGroup):
        return None
    fields = {key: value for key, value in vars(error).items() if not key.startswith("_") and key != "headers"}
    texts = {key: json.dumps(pydantic_core.to_jsonable_python(value, fallback=str)) for key, value in fields.items()}
    texts = {key: text if len(text) <= _MAX_ERROR_CHARACTERS else "null" for key, text in texts.items()}
    return {"class": name, "fields": texts}


def _restored(failed: StepFailed) -> Exception:
    """Return an exception that both `except ModelHTTPError` and `except StepFailed` catch."""
    stored = failed.failure.get("data")
    cls = getattr(exceptions, str(stored.get("class")), None) if isinstance(stored, dict) else None
    if not (isinstance(cls, type) and issubclass(cls, Exception)):
        return failed
    both: Any = type(cls.__name__, (cls, StepFailed), {"__module__": cls.__module__})
    error: Exception = both.__new__(both)
    error.args = failed.args
    fields = {key: json.loads(text) for key, text in stored["fields"].items()}
    vars(error).update({"message": str(failed), "headers": None} | fields | vars(failed))
    return error


async def step(
    name: str,
    body: Callable[[], Awaitable[Any]],
    retry: Retry,
    timeout: Duration | None = None,
    *,
    abortable: bool = False,
    shown: ToolCall | None = None,
) -> Any:
    """Record the JSON result of `body`. Only errors that may pass are retried."""
    run = task_run()
    limit, waits = run.attempt_limit(retry), waits_for_account()

    async def attempt():  # type: ignore[no-untyped-def]  # an annotation would convert the result
        failures = run.journal.attempts.get(handle._action.name, {}).get("failures", 0)
        transcript.begin_draft(handle._action)
        try:
            with durable_unit_scope():
                return await body()
        except Fail, RetryAfter:
            raise
        except Exception as error:
            detail = f"{type(error).__name__}: {error}"
            if _is_final(error, waits=waits) or failures + 1 >= limit:
                raise Fail(detail, reason="exception", data=_stored(error)) from error
            if (seconds := model_error_retry_after(error, maximum=_MAX_RETRY_AFTER_S)) is not None:
                raise ModelBusy(seconds, detail) from error
            raise

    handle = Context(run).step(name, attempt, retry=retry, timeout=timeout)
    handle._action.abortable = abortable
    try:
        return await watched(handle, shown)
    except StepFailed as failed:
        raise _restored(failed) from None


def separate_call_ids(result: Any) -> None:
    """Give each tool call of a response an ID of its own. Some providers repeat IDs or send none."""
    response = getattr(result, "response", result)
    if not isinstance(response, ModelResponse):
        return
    seen: set[str] = set()
    for part in response.parts:
        if isinstance(part, ToolCallPart):
            base = part.tool_call_id = part.tool_call_id or "call"
            count = 1
            while part.tool_call_id in seen:
                count += 1
                part.tool_call_id = f"{base}_{count}"
            seen.add(part.tool_call_id)


def added_usage(before: RunUsage, after: RunUsage) -> Object:
    """Return the fields of a tool's record that count the requests of the agents that it ran."""
    added = after - before
    return {"usage": JSON_CODEC.dump(RunUsage, added)} if added.has_values() else {}


def add_usage(ctx: RunContext[Any], record: Object) -> None:
    if "usage" in record:
        ctx.usage.incr(JSON_CODEC.load(RunUsage, record["usage"]))


def shown_result(record: Object) -> Any:
    """Return what a chat shows of a tool's record: without the metadata of a ToolReturn."""
    if "result" not in record["result"]:
        raise ToolError
    value = record["result"]["result"]
    return value.get("return_value") if isinstance(value, dict) and value.get("kind") == "tool-return" else value


def shown_call(agent: str, ctx: RunContext[Any], arguments: Any) -> ToolCall:
    tool = ctx.tool_manager.get_tool_def(ctx.tool_name or "") if ctx.tool_manager else None
    is_public = tool is not None and tool.ui_visibility in (None, "public")
    return ToolCall(agent, ctx.tool_name or "", arguments, shown_result, is_public=is_public)


async def tool_step(
    name: str,
    shown: ToolCall,
    ctx: RunContext[Any],
    execute: Callable[[RunContext[Any]], Awaitable[Any]],
    timeout: Duration | None = None,
    *,
    pure: Collection[str] = (),
) -> Any:
    """Record the JSON of the CallToolResult that `execute` returns, and the usage that it adds."""
    guard = ReadOnly(shown.tool, ctx.deps, pure, is_strict=transcript.current.get() is not None)

    async def body() -> Object:
        before = copy.deepcopy(ctx.usage)
        own = dataclasses.replace(ctx, usage=copy.deepcopy(before))
        return {"result": await guard.attempt(lambda: execute(own))} | added_usage(before, own.usage)

    try:
        record = await guard.result(name, step(name, body, Retry(), timeout, shown=shown))
    except StepFailed as failed:
        if failed.failure.get("reason") == "invalid_result" and "the result exceeds" in str(failed):
            raise exceptions.ToolFailed(f"The result exceeds {MAX_PAYLOAD_BYTES} bytes. Ask for less.") from None
        raise
    add_usage(ctx, record)
    return record["result"]
