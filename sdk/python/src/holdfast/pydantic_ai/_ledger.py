"""An agent's tools as ledger calls: the request that the task makes, and its execution in any worker.

A request has the tool's name in `tool`, its validated `arguments`, the `deps` if the tool needs them, and the rest of
its RunContext in "$agent_context". A result is the tool's return value, or {"$agent": RECORD} if the task needs more
than that. The server's masks know both names (schemas/protect/mask_agent.c).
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
    AbstractToolset,
    CallDeferred,
    FunctionToolset,
    ModelMessage,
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
from pydantic_ai.toolsets import DynamicToolset

from .._agents import files
from .._agents.deps import Deps
from .._agents.task import TOO_LARGE, call_name, fits, operation, refusal, task_run
from .._agents.transcript import ToolCall, watched, well_formed
from .._agents.transport import never_sent
from .._run._actions import Retry
from .._values import _json, _key_order
from .._values._values import Object
from ..app import App, Operation
from ..context import Context
from ..errors import CallFailed, Fail, NotSent, Rejected
from . import _arguments, _records
from ._outcome import doubt_behind, is_refusal
from ._settings import ADAPTER_SETTINGS, Route, Routes, reads_messages
from ._steps import add_usage, added_usage, shown_call, shown_result, step, tool_step

log = logging.getLogger("holdfast")
GONE = "The call was not executed, because the tool was changed or removed."
_RECORD = "$agent"
_CONTEXT = "$agent_context"
# Fields of a RunContext that are stored only if they have another value.
_USUAL_FIELDS: Object = {
    **dict.fromkeys(("metadata", "tool_call_metadata", "deadline", "capability_active", "_tool_capability_id")),
    **dict.fromkeys(("tool_call_approved", "partial_output", "trace_include_content"), False),
    **{name: [] for name in ("loaded_capability_ids", "discovered_tool_names", "_deferred_capability_ids")},
    "retries": {},
    "_tool_names_by_kind": {},
    "retry": 0,
}
_DEFAULT_TIMEOUT = "1m"
_PROMPT = str | list[UserContent] | None
_STAND_IN = FunctionToolset[Any]()
_STAND_IN.add_function(lambda: None, name="stand_in")

model_call: contextvars.ContextVar[ToolCallPart] = contextvars.ContextVar("holdfast_model_call")
"""The call that is executing, as the model sent it."""


class ToolContext(DurableRunContext[Any]):
    def unavailable_field_message(self, name: str) -> str:
        fix = '; give the tool the setting "messages": True' if name in ("messages", "prompt") else ""
        return f"ctx.{name} is not available in a tool that runs as a ledger call{fix}"


def _as_sent() -> Object:
    with contextlib.suppress(LookupError, ValueError, AssertionError):
        return model_call.get().args_as_dict()
    return {}


def _contents(messages: list[ModelMessage]) -> list[Any]:
    return [getattr(part, "content", None) for message in messages for part in message.parts]


def _history(ctx: RunContext[Any]) -> str:
    """Return text, because messages may contain characters that PostgreSQL refuses."""
    if ctx.prompt in (contents := _contents(ctx.messages)):
        prompt: Object = {"prompt_index": contents.index(ctx.prompt)}
    else:
        prompt = {"prompt": JSON_CODEC.dump(_PROMPT, ctx.prompt)}
    return json.dumps({"messages": ModelMessagesTypeAdapter.dump_python(ctx.messages, mode="json")} | prompt)


def _without_zeros(counters: Object) -> Object:
    return {name: value for name, value in counters.items() if value}


def _with_key_order(route: Route, result: Any) -> Any:
    """The effect has happened, so the order must not make the result too large or break its schema."""
    marked = _key_order.marked(result)
    if marked is result or "result_schema" in route.settings:
        return result
    if fits(marked):
        return marked
    log.warning("the result of %s is too large to keep the order of its keys", route.ledger_name)
    return result


def _plain_record(value: Any) -> Object:
    """Return the record of a tool that only returned this JSON value, with Pydantic AI's stored form of it."""
    no_files: Object = {"content_file_digests": []} if isinstance(value, dict | list) else {}
    return {"result": {"kind": "tool_return", "result": value} | no_files}


def _record_of(result: Any) -> Object:
    is_record = isinstance(result, dict) and result.keys() == {_RECORD} and isinstance(result[_RECORD], dict)
    return result[_RECORD] if is_record else _plain_record(result)


class Ledger:
    """The ledger calls of one agent. `recorder` is the operation that calls the agent's own function tools."""

    def __init__(
        self,
        agent: AbstractAgent[Any, Any],
        name: str,
        spec: DurabilityEngineSpec,
        recorder: DurableOperation[Any, Any, Any],
        routes: Routes,
        unwrap: Callable[[Any], Any],
    ) -> None:
        self.unwrap = unwrap  # returns the value of a CallToolResult, or raises its exception
        self._agent, self._name, self._spec, self._recorder, self._routes = agent, name, spec, recorder, routes
        self.deps = Deps(name, agent.deps_type)

    def declare(self, app: App, route: Route) -> None:
        async def execute(op: Operation, /, tool: str, arguments: Any, **rest: Any) -> Any:
            if "context" in rest:  # the first form of the request, whose arguments are not validated
                context = json.loads(rest["context"]) | {"sent": None}
            else:
                context = dict(rest[_CONTEXT])
                parts = [arguments, rest.get("deps"), context.get("sent", {})]
                arguments, context["deps"], context["sent"] = _key_order.in_order(parts, context.get("order", ""))
                context |= json.loads(context.get("history", "{}"))
            return await self._execute(route, op, tool, arguments, context)

        execute.takes_json = True  # type: ignore[attr-defined]
        schema = route.function.tool_def.parameters_json_schema if route.function else {}
        execute.request_fields = {"tool": {}, "arguments": schema, "deps": {}, _CONTEXT: {}}  # type: ignore[attr-defined]
        options: Object = {key: value for key, value in route.settings.items() if key not in ADAPTER_SETTINGS}
        if route.is_limited_read:
            options.setdefault("capability", "safe_to_repeat")
        if "timeout_ms" not in options:
            options.setdefault("timeout", _DEFAULT_TIMEOUT)
        declared = app.tool(route.ledger_name, **options)(execute)
        if "lookup" in route.settings:
            declared.lookup(route.settings["lookup"])

    # In the task function.

    def load(self, result: Any) -> Any:
        """Return the CallToolResult that has this JSON form."""
        return self._recorder.result_codec.load(well_formed(result))

    def shown(self, ctx: RunContext[Any]) -> ToolCall:
        return shown_call(self._name, ctx, _as_sent())

    async def call(self, route: Route, tool: str, params: Any) -> Any:
        """Return the CallToolResult of a tool call. Waits while its outcome is unknown."""
        run, ctx, sent = task_run(), params.ctx, _as_sent()
        unnamed = _records.find_unnamed()
        if unnamed and "call" not in unnamed:  # recorded before entries had names
            text = run.start(run.create("value", _records.UNNAMED))
            request = {"arguments": unnamed.get("arguments", sent), "tool": tool, "context": text}
            return await self._send(ctx, route.ledger_name, request)
        if isinstance(route.toolset, DynamicToolset):
            sent, checked = params.tool_args, await self._validate_dynamic(route, tool, params)
            if "result" in checked:
                return self.load(checked["result"])
            arguments = _arguments.patched(sent, checked[_RECORD] if isinstance(checked[_RECORD], dict) else {})
        elif route.function:
            arguments = self._validate(params, sent)
        else:  # only the MCP server knows its defaults
            arguments = sent = params.tool_args
        if unnamed and not _records.is_named(ctx):
            return await self._record_and_send(ctx, unnamed)
        entry = {"call": route.ledger_name, "tool": tool, _RECORD: self._stored(route, ctx, arguments, sent)}
        return await self._record_and_send(ctx, entry)

    async def replay(self, ctx: RunContext[Any]) -> Any:
        """Return the CallToolResult of a call that the journal has, without its tool. Otherwise return None."""

        async def gone(*_: object) -> Object:
            return {"kind": "tool_failed", "message": GONE}

        async def unfinished() -> Object:
            return {"result": await gone()}

        if entry := _records.find(ctx, ctx.tool_call_id, "arguments"):
            _records.record(ctx, "arguments", entry)
            if "result" in (checked := await step(entry["step"], unfinished, Retry())):
                return self.load(checked["result"])
        if (entry := _records.find(ctx, ctx.tool_call_id, "run")) is None:
            return None
        if "call" in entry:
            return await self._record_and_send(ctx, entry)
        _records.record(ctx, "run", entry)
        return self.load(await tool_step(entry["step"], self.shown(ctx), ctx, gone))

    @staticmethod
    def _validate(params: Any, sent: Object) -> Object:
        arguments = _arguments.as_json(params.tool, params.tool_args, sent)
        again = _arguments.restored(params.tool, arguments, sent, params.ctx)
        if again is None or not (_arguments.has_json_form(params.tool_args) or again == params.tool_args):
            problem = f"the arguments of tool {params.name} would arrive changed in another process"
            raise Fail(problem, reason="invalid_use")
        return arguments

    async def _validate_dynamic(self, route: Route, name: str, params: Any) -> Object:
        """The task function has only the schema of a dynamic tool, so a step validates its arguments."""
        sent, checked = params.tool_args, {}

        async def validate(ctx: RunContext[Any]) -> None:
            async with contextlib.AsyncExitStack() as stack:
                if (tool := (await _connect(stack, route, ctx))[1].get(name)) is None:
                    raise ToolFailed(GONE)
                arguments = _arguments.as_json(tool, _arguments.validated(tool, sent, ctx), sent)
            checked[_RECORD] = _arguments.difference(sent, arguments)

        async def body() -> Object:
            result = await self._recorded(name, params.ctx, validate)
            return checked or {"result": result}

        step_name = f"{self._name}:{name}.arguments"
        _records.record(params.ctx, "arguments", {"step": step_name})
        result: Object = await step(step_name, body, Retry())
        return result

    def _stored(self, route: Route, ctx: RunContext[Any], arguments: Object, sent: Object) -> Object:
        """Return the parts of the request that may differ on replay, as trace IDs, defaults and deps do."""
        deps = self.deps.dump(ctx.deps) if route.needs_context else None
        if not _json.is_plain(deps):
            raise Fail(f"the deps of agent {self._name} have text that cannot be stored", reason="invalid_use")
        context, original = self._context(route, ctx), _arguments.difference(arguments, sent)
        extras = {"sent": original, "order": _key_order.order_of([arguments, deps, original])}
        stored = {_CONTEXT: context | _without_zeros(extras)} | ({} if deps is None else {"deps": deps})
        if not fits(stored):
            detail = f"the deps and messages for tool {ctx.tool_name} exceed {_json.MAX_PAYLOAD_BYTES} bytes"
            raise Fail(detail, reason="invalid_use")
        if "history" in context:
            stored[_CONTEXT]["history"] = files.extracted(task_run(), context["history"])
        return {"arguments": _arguments.difference(_as_sent(), arguments), "rest": stored}

    async def _record_and_send(self, ctx: RunContext[Any], entry: Object) -> Any:
        _records.record(ctx, "run", entry)
        stored = entry[_RECORD] if isinstance(entry[_RECORD], dict) else {"arguments": {}, "rest": {}}  # masked
        if "history" in (context := stored["rest"].get(_CONTEXT, {})):
            context["history"] = files.inserted(task_run(), context["history"])
        request = {"tool": entry["tool"], "arguments": _arguments.patched(_as_sent(), stored["arguments"])}
        return await self._send(ctx, entry["call"], request | dict(sorted(stored["rest"].items(), reverse=True)))

    async def _send(self, ctx: RunContext[Any], ledger_name: str, request: Object) -> Any:
        run, deps = task_run(), None
        if "deps" in request or "context" in request:
            with contextlib.suppress(Fail):  # the deps of a later build may have no JSON form
                deps = self.deps.dump(ctx.deps)
        try:
            handle = Context(run).call(call_name(run, ctx.tool_call_id), ledger_name, request)
        except ValueError as error:  # the model chose arguments that the ledger cannot store
            raise ToolFailed(f"The call was not executed: {error}") from None
        shown = dataclasses.replace(
            shown_call(self._name, ctx, request["arguments"]),
            output=lambda result: shown_result(_record_of(_key_order.unmarked(result))),
            needs_approval=any(route.needs_approval for route in self._routes if route.ledger_name == ledger_name),
        )
        try:
            result = _key_order.unmarked(await watched(handle, shown))
        except CallFailed as failed:
            result = failed.failure.get("data") if isinstance(failed.failure, dict) else None
            if not (isinstance(result, dict) and isinstance(result.get(_RECORD), dict)):
                raise ToolFailed(refusal(failed.failure)) from None
        record = _record_of(result)
        add_usage(ctx, record)
        if "deps" in record:
            self.deps.apply(ctx.deps, deps, json.loads(record["deps"]), request["tool"])
        return self.load(record["result"])

    @staticmethod
    def _context(route: Route, ctx: RunContext[Any]) -> Object:
        fields = pydantic_core.to_jsonable_python(ToolContext.serialize_run_context(ctx), fallback=str)
        fields = {name: value for name, value in fields.items() if _USUAL_FIELDS.get(name, ...) != value}
        context: Object = {"fields": fields | {"usage": _without_zeros(fields["usage"])}}
        function = route.function
        if route.settings.get("messages", function and function.takes_ctx and reads_messages(function.function)):
            context["history"] = _history(ctx)
        return context

    async def _recorded(
        self, name: str, ctx: RunContext[Any], body: Callable[[RunContext[Any]], Awaitable[Any]]
    ) -> Any:
        """Return the JSON form that Pydantic AI gives to the outcome of `body`."""
        stand_in = _STAND_IN.tool_for_tool_def(ToolDefinition(name="stand_in", timeout=math.inf), ctx=ctx)
        tool = dataclasses.replace(stand_in, call_func=lambda _, ctx: body(ctx))
        params = ToolsetCallToolParams(name, tool_args={}, ctx=ctx, tool=tool)
        return self._recorder.result_codec.dump(await self._recorder.handler(params))

    # In the worker that the pod has chosen for the call.

    def _restore(self, context: Object) -> RunContext[Any]:
        fields = copy.deepcopy(_USUAL_FIELDS) | context["fields"] | {"tracer": trace.get_tracer("pydantic-ai")}
        if isinstance(self._agent.model, Model):
            fields["model"] = self._agent.model
        if "messages" in context:
            fields["messages"] = ModelMessagesTypeAdapter.validate_python(context["messages"])
            fields["prompt"] = JSON_CODEC.load(_PROMPT, context.get("prompt"))
        if "prompt_index" in context:
            fields["prompt"] = _contents(fields["messages"])[context["prompt_index"]]
        deps = self.deps.load(context["deps"])
        return ToolContext.restore(fields, deps=deps, agent=self._agent, engine_spec=self._spec)

    async def _execute(self, route: Route, op: Operation, name: str, arguments: Object, context: Object) -> Any:
        operation.set(op)
        try:
            ctx = self._restore(context)
            usage, deps = copy.deepcopy(ctx.usage), self.deps.dump(ctx.deps)
        except Exception as error:
            raise NotSent(f"this build cannot restore the call's context: {error}") from error
        called = False
        failure: Exception | None = None

        async def body(ctx: RunContext[Any]) -> Any:
            nonlocal called, failure
            stack = contextlib.AsyncExitStack()
            try:
                call = await self._prepare(stack, route, name, arguments, context["sent"], ctx)
                called = True
                return await call()
            except Exception as error:
                failure = error
                if route.settings.get("single_request") and never_sent(error):
                    raise NotSent(f"the tool could not connect: {error}") from error
                raise
            finally:
                try:
                    await stack.aclose()
                except Exception:  # the outcome of the call stands
                    log.warning("closing the toolset of %s failed", route.ledger_name, exc_info=True)

        with durable_unit_scope():
            result = await self._recorded(name, ctx, body)  # this hides what caused a ModelRetry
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
        if "result_schema" not in route.settings and not fits({_RECORD: record}):
            record |= _plain_record(TOO_LARGE)
        value = record["result"].get("result")
        is_plain = record == _plain_record(value)
        is_plain &= not (isinstance(value, dict) and _RECORD in value)
        return _with_key_order(route, value if is_plain else {_RECORD: record})

    async def _prepare(
        self,
        stack: contextlib.AsyncExitStack,
        route: Route,
        name: str,
        arguments: Object,
        sent: Object | None,
        ctx: RunContext[Any],
    ) -> Callable[[], Awaitable[Any]]:
        """Connect to the toolset and restore the arguments. Nothing has had an effect if this raises."""
        try:
            toolset, tools = await _connect(stack, route, ctx)
        except Exception as error:
            raise NotSent(f"toolset {route.toolset.id} is not available: {error!r}") from error
        if (tool := tools.get(name)) is None:
            raise Rejected(GONE)
        if not route.function and not route.needs_approval:  # the settings may be newer than the request
            own = self._routes.find(str(route.toolset.id), name)
            if (own and own.needs_approval) or self._routes.unmatched_approval(str(route.toolset.id), tools):
                raise Rejected("The call was not executed, because the tool may need approval now.")
            has_own_budget = own and own.has_budget and own.ledger_name != route.ledger_name
            if has_own_budget or (not route.has_budget and self._routes.unmatched_budget(str(route.toolset.id), tools)):
                raise Rejected("The call was not executed, because the tool may have a budget now.")
        if sent is None:
            values = _arguments.validated(tool, arguments, ctx)
        elif (restored := _arguments.restored(tool, arguments, _arguments.patched(arguments, sent), ctx)) is not None:
            values = restored
        else:
            raise Rejected("The call was not executed, because the tool would now get other arguments.")
        return lambda: toolset.call_tool(name, values, ctx, tool)


async def _connect(
    stack: contextlib.AsyncExitStack, route: Route, ctx: RunContext[Any]
) -> tuple[AbstractToolset[Any], dict[str, ToolsetTool[Any]]]:
    toolset = route.toolset
    if route.function and isinstance(toolset, FunctionToolset):
        return toolset, {route.function.name: toolset.tool_for_tool_def(route.function.tool_def, ctx=ctx)}
    toolset = await toolset.for_run(ctx)
    await stack.enter_async_context(toolset)
    toolset = await toolset.for_run_step(ctx)
    return toolset, await toolset.get_tools(ctx)
