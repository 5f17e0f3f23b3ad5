"""An agent's tools as ledger calls: the request that the task makes, and its execution in any worker.

A request has the tool's `arguments`, its name in `tool`, and in `context` the JSON text of its RunContext. A result is
the tool's return value, or {"$agent": RECORD} if the task needs more than that.
"""

import contextlib
import contextvars
import copy
import dataclasses
import json
import logging
import math
from collections.abc import Awaitable, Callable
from typing import Any

import pydantic_core
from opentelemetry import trace
from pydantic_ai import (
    CallDeferred,
    FunctionToolset,
    ModelMessagesTypeAdapter,
    ModelRetry,
    RunContext,
    ToolCallPart,
    ToolDefinition,
    ToolFailed,
    ToolsetTool,
    UserContent,
)
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    DurabilityEngineSpec,
    DurableOperation,
    DurableRunContext,
    ToolsetCallToolParams,
    durable_unit_scope,
)
from pydantic_ai.models import Model

from .. import _json
from .._forms import Form
from .._replay import Run
from .._requests import operation_name
from .._values import Object
from ..app import App, Operation
from ..context import Context
from ..errors import CallFailed, Fail, NotSent, Rejected
from ._deps import Deps
from ._outcome import doubt_behind, is_refusal
from ._settings import ADAPTER_SETTINGS, Route, reads_messages
from ._steps import add_usage, added_usage, task_run

log = logging.getLogger("holdfast")
_RECORD = "$agent"
_DEFAULTS: Object = {"max_response_bytes": 900_000}
_DEFAULT_TIMEOUT = "1m"
_MAX_CALL_ID = 900
_PROMPT = str | list[UserContent] | None
_STAND_IN = FunctionToolset[Any]()
_STAND_IN.add_function(lambda: None, name="stand_in")

_operation: contextvars.ContextVar[Operation] = contextvars.ContextVar("holdfast_operation")
model_call: contextvars.ContextVar[ToolCallPart] = contextvars.ContextVar("holdfast_model_call")
"""The call that is executing, as the model sent it."""


def current_operation() -> Operation:
    """Return the ledger call that is executing this tool, whose `key` is an idempotency key. Raises LookupError."""
    if operation := _operation.get(None):
        return operation
    raise LookupError("current_operation() works only in an agent's tool that runs as a ledger call")


class ToolContext(DurableRunContext[Any]):
    def unavailable_field_message(self, name: str) -> str:
        fix = '; give the tool the setting "messages": True' if name in ("messages", "prompt") else ""
        return f"ctx.{name} is not available in a tool that runs as a ledger call{fix}"


def _call_name(run: Run, call_id: str | None) -> str:
    """Some providers number the calls of each response from the start."""
    name = base = (call_id or "call")[:_MAX_CALL_ID]
    count = 1
    while operation_name("a tool call ID", name) in run.actions:
        count += 1
        name = f"{base}:{count}"
    return name


def _validated(tool: ToolsetTool[Any], arguments: Object, ctx: RunContext[Any]) -> Object:
    validated: Object = tool.args_validator.validate_json(json.dumps(arguments), context=ctx.validation_context)
    return validated


def _as_sent(params: Any) -> Object | None:
    """Return the model's arguments, unless a hook or a generated default has made the validated ones differ."""
    tool = getattr(params, "tool", None)
    with contextlib.suppress(LookupError, ValueError, TypeError, AssertionError):
        sent = model_call.get().args_as_dict()
        if params.tool_args == (_validated(tool, sent, params.ctx) if tool else sent):
            return sent
    return None


def _as_validated(params: Any) -> Object:
    with contextlib.suppress(ValueError):
        arguments: Object = Form("validation", tags=False)(params.tool_args)
        tool = getattr(params, "tool", None)
        if tool is None or _validated(tool, arguments, params.ctx) == params.tool_args:
            return arguments
    raise Fail(f"the arguments of tool {params.name} would arrive changed in another process", reason="invalid_use")


def _plain_record(value: Any) -> Object:
    """Return the record of a tool that only returned this JSON value, with Pydantic AI's stored form of it."""
    no_files: Object = {"content_file_digests": []} if isinstance(value, dict | list) else {}
    return {"result": {"kind": "tool_return", "result": value} | no_files}


def _refusal(failure: Any) -> ToolFailed:
    fields = failure if isinstance(failure, dict) else {}
    if fields.get("reason") == "approval_denied":
        return ToolFailed(f"The call was denied and not executed: {fields.get('detail')}")
    if fields.get("reason") == "approval_timeout":
        return ToolFailed("The call was not approved in time and not executed.")
    return ToolFailed(str(fields.get("detail") or json.dumps(failure)))


class Ledger:
    """The ledger calls of one agent. `recorder` is the operation that calls the agent's own function tools."""

    def __init__(
        self,
        agent: AbstractAgent[Any, Any],
        name: str,
        spec: DurabilityEngineSpec,
        recorder: DurableOperation[Any, Any, Any],
    ) -> None:
        self._agent, self._spec, self._recorder = agent, spec, recorder
        self.deps = Deps(name, agent.deps_type)

    def declare(self, app: App, route: Route) -> None:
        async def execute(op: Operation, tool: str, arguments: Any, context: str) -> Any:
            return await self._execute(route, op, tool, arguments, json.loads(context))

        options: Object = _DEFAULTS | {
            key: value for key, value in route.settings.items() if key not in ADAPTER_SETTINGS
        }
        if "timeout_ms" not in options:
            options.setdefault("timeout", _DEFAULT_TIMEOUT)
        declared = app.tool(route.ledger_name, **options)(execute)
        if "lookup" in route.settings:
            declared.lookup(route.settings["lookup"])

    # In the task function.

    async def call(self, route: Route, tool: str, params: Any) -> Any:
        """Return the CallToolResult of a tool call. Waits while its outcome is unknown."""
        run, ctx = task_run(), params.ctx
        deps = self.deps.dump(ctx.deps) if route.needs_context else None
        sent = _as_sent(params)
        context = {"deps": deps} | self._context(route, ctx)  # an approver reads the start
        if sent is None:
            context["arguments"] = _as_validated(params)
        # Recorded, because trace IDs, timestamps and the list of tools may differ on replay, and the request must not.
        text = json.dumps(context, separators=(",", ":"))
        if len(text) > _json.MAX_PAYLOAD_BYTES // 2:
            limit = _json.MAX_PAYLOAD_BYTES // 2
            raise Fail(f"the deps and messages for tool {tool} exceed {limit} bytes", reason="invalid_use")
        text = run.start(run.create("value", "$agent"), text)
        arguments = json.loads(text).get("arguments", params.tool_args if sent is None else sent)
        request = {"arguments": arguments, "tool": tool, "context": text}
        try:
            handle = Context(run).call(_call_name(run, ctx.tool_call_id), route.ledger_name, request)
        except ValueError as error:  # the model chose arguments that the ledger cannot store
            raise ToolFailed(f"The call was not executed: {error}") from None
        try:
            result = await handle
        except CallFailed as failed:
            result = failed.failure.get("data") if isinstance(failed.failure, dict) else None
            if not (isinstance(result, dict) and _RECORD in result):
                raise _refusal(failed.failure) from None
        is_record = isinstance(result, dict) and result.keys() == {_RECORD}
        record: Object = result[_RECORD] if is_record else _plain_record(result)
        add_usage(ctx, record)
        if "deps" in record:
            self.deps.apply(ctx.deps, deps, json.loads(record["deps"]), tool)
        return self._recorder.result_codec.load(record["result"])

    @staticmethod
    def _context(route: Route, ctx: RunContext[Any]) -> Object:
        fields = ToolContext.serialize_run_context(ctx)
        context = {"fields": pydantic_core.to_jsonable_python(fields, fallback=str)}
        function = route.function
        if route.settings.get("messages", function and function.takes_ctx and reads_messages(function.function)):
            context["messages"] = ModelMessagesTypeAdapter.dump_python(ctx.messages, mode="json")
            context["prompt"] = JSON_CODEC.dump(_PROMPT, ctx.prompt)
        return context

    # In the worker that the pod has chosen for the call.

    def _restore(self, context: Object) -> RunContext[Any]:
        fields = context["fields"] | {"tracer": trace.get_tracer("pydantic-ai")}
        if isinstance(self._agent.model, Model):
            fields["model"] = self._agent.model
        if "messages" in context:
            fields["messages"] = ModelMessagesTypeAdapter.validate_python(context["messages"])
            fields["prompt"] = JSON_CODEC.load(_PROMPT, context["prompt"])
        deps = self.deps.load(context["deps"])
        return ToolContext.restore(fields, deps=deps, agent=self._agent, engine_spec=self._spec)

    async def _execute(self, route: Route, op: Operation, name: str, arguments: Object, context: Object) -> Any:
        _operation.set(op)
        try:
            ctx = self._restore(context)
            usage, deps = copy.deepcopy(ctx.usage), self.deps.dump(ctx.deps)
        except Exception as error:
            raise NotSent(f"this build cannot restore the call's context: {error}") from error
        called = False
        failure: Exception | None = None

        async def body(_: object, ctx: RunContext[Any]) -> Any:
            nonlocal called, failure
            stack = contextlib.AsyncExitStack()
            try:
                call = await _prepare(stack, route, name, arguments, ctx)
                called = True
                return await call()
            except Exception as error:
                failure = error
                raise
            finally:
                try:
                    await stack.aclose()
                except Exception:  # the outcome of the call stands
                    log.warning("closing the toolset of %s failed", route.ledger_name, exc_info=True)

        # Pydantic AI turns the outcome into JSON, and in doing so hides what caused a ModelRetry.
        stand_in = _STAND_IN.tool_for_tool_def(ToolDefinition(name="stand_in", timeout=math.inf), ctx=ctx)
        params = ToolsetCallToolParams(name, tool_args={}, ctx=ctx, tool=dataclasses.replace(stand_in, call_func=body))
        with durable_unit_scope():
            result: Any = self._recorder.result_codec.dump(await self._recorder.handler(params))
        trust = route.settings.get("errors_are_refusals", False)
        refused = failure is not None and (not called or is_refusal(failure, trust_error_results=trust))
        if failure is not None and not refused and not isinstance(failure, CallDeferred):
            if isinstance(failure, ModelRetry | ToolFailed):
                cause = type(doubt).__name__ if (doubt := doubt_behind(failure)) else "an MCP error result"
                raise RuntimeError(f"{failure} (caused by {cause})") from failure
            raise failure
        record = {"result": result} | added_usage(usage, ctx.usage)
        if (changed := self.deps.dump(ctx.deps)) != deps:
            record["deps"] = json.dumps(changed)
        if refused:
            raise Rejected(str(failure) or type(failure).__name__, data={_RECORD: record})
        value = result.get("result")
        is_plain = record == _plain_record(value)
        return value if is_plain and not (isinstance(value, dict) and _RECORD in value) else {_RECORD: record}


async def _prepare(
    stack: contextlib.AsyncExitStack, route: Route, name: str, arguments: Object, ctx: RunContext[Any]
) -> Callable[[], Awaitable[Any]]:
    """Connect to the toolset and validate the arguments. Nothing has had an effect if this raises."""
    toolset = route.toolset
    tool: ToolsetTool[Any] | None
    if route.function and isinstance(toolset, FunctionToolset):
        tool = toolset.tool_for_tool_def(route.function.tool_def, ctx=ctx)
    else:
        try:
            toolset = await toolset.for_run(ctx)
            await stack.enter_async_context(toolset)
            toolset = await toolset.for_run_step(ctx)
            tool = (await toolset.get_tools(ctx)).get(name)
        except Exception as error:
            raise NotSent(f"toolset {route.toolset.id} is not available: {error!r}") from error
    if tool is None:
        raise Rejected(f"The tool {name} does not exist any more.")
    validated = _validated(tool, arguments, ctx)
    return lambda: toolset.call_tool(name, validated, ctx, tool)
