"""The capability that connects Pydantic AI's durable-execution interface to a task's context."""

import dataclasses
import functools
import logging
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from datetime import datetime
from typing import Any, Literal

from pydantic import TypeAdapter
from pydantic_ai import (
    AbstractToolset,
    AgentRunResult,
    AgentStreamEvent,
    CallToolsNode,
    FunctionToolset,
    PartDeltaEvent,
    PartStartEvent,
    RunContext,
    TextPart,
    TextPartDelta,
    ThinkingPart,
    ThinkingPartDelta,
    ToolCallPart,
    ToolDefinition,
)
from pydantic_ai import durable_exec as durable
from pydantic_ai.agent import AbstractAgent, EventStreamHandler
from pydantic_ai.models import Model
from pydantic_ai.tools import AgentDepsT

from .._agents import transcript
from .._agents.recorded import Function, described
from .._agents.task import MODEL_RETRY, task_run, unrecorded, write_text
from .._run import _foreign
from .._run._actions import Retry
from .._run._replay import current_run
from .._values._values import Duration
from ..app import App
from ..context import Context
from ..errors import Fail
from . import _functions, _records, _removed, _unrecorded
from ._ledger import Ledger, model_call
from ._models import Attempt
from ._settings import AGENT_TOOLSET, Route, Routes, ToolSettings
from ._steps import separate_call_ids, step, tool_step

log = logging.getLogger("holdfast")
_REFUSED = "$refused"  # marks recorded arguments that this build does not accept
_Operation = durable.DurableOperation[Any, Any, Any]

# The agent loop waits for its own tasks through futures, which would otherwise keep the run from parking.
_foreign.self_contained |= {"pydantic_ai": True, "pydantic_graph": True, "pydantic_ai.concurrency": False}


def _write(agent: str, event: AgentStreamEvent) -> None:
    match event:
        case PartStartEvent(part=TextPart(content=text)) | PartDeltaEvent(delta=TextPartDelta(content_delta=text)):
            kind = "text"
        case PartStartEvent(part=ThinkingPart(content=text)):
            kind = "reasoning"
        case PartDeltaEvent(delta=ThinkingPartDelta(content_delta=str() as text)):
            kind = "reasoning"
        case _:
            return
    write_text(agent, kind, text)


def _own_name(tool: Any, name: str) -> str:
    """A `prepare` function may rename a tool. Its settings must still apply."""
    return getattr(tool, "original_name", None) or name


class _Codec:
    """JSON_CODEC drops the aliases of a tool's result, which the model would see without durability."""

    _results: TypeAdapter[Any] = TypeAdapter(durable.CallToolResult)

    def dump(self, tp: Any, value: Any) -> Any:
        if tp is durable.CallToolResult:
            return self._results.dump_python(value, mode="json", by_alias=True)
        return durable.JSON_CODEC.dump(tp, value)

    def load(self, tp: Any, payload: Any) -> Any:
        return durable.JSON_CODEC.load(tp, payload)


class _Unchanged:
    def dump(self, params: Any) -> Any:
        return params

    def load(self, payload: Any, *, runtime: object) -> Any:
        return payload


class _Transports(durable.ParameterTransports):
    def dynamic_call(self, toolset: Any) -> Any:
        """With the default transport, Pydantic AI would call the factory of a dynamic toolset outside a step."""
        return _Unchanged()


@dataclasses.dataclass(frozen=True)
class _Bound:
    operation: _Operation
    dispatch: Callable[[_Operation, Any], Awaitable[Any]]

    async def __call__(self, params: Any, *, config: object | None = None) -> Any:
        return await self.dispatch(self.operation, params)


class _Backend(durable.DurableOperationBackend[dict[str, Any]]):
    """Executes the operations of one agent."""

    parameter_transports = _Transports()
    toolset_ids: set[str]
    routes: Routes
    ledger: Ledger
    pure: set[str]
    recorder: _Operation

    def __init__(self, agent: str, retry: Retry, timeout: Duration | None) -> None:
        self._agent, self._retry, self._timeout = agent, retry, timeout
        self._warned: set[str] = set()

    def bind(self, operation: _Operation) -> _Bound:
        if operation.operation_id == durable.ToolsetCallToolId("function", toolset_id=AGENT_TOOLSET):
            self.recorder = operation
        return _Bound(operation, self._dispatch)

    def registrations(self) -> Sequence[Callable[..., object]]:
        return ()

    def config_for_tool(
        self, operation: _Operation, *, tool: object | None, tool_name: str
    ) -> dict[str, Any] | Literal[False]:
        id = operation.operation_id
        if isinstance(id, durable.ToolsetCallToolId):
            return False if self._route(id.toolset_id, _own_name(tool, tool_name)).mode(None) == "inline" else {}
        return {}

    def _route(self, toolset_id: str, name: str) -> Route:
        if route := self.routes.find(toolset_id, name):
            return route
        raise Fail(f"tool {name} was added to agent {self._agent} after the worker had started", reason="invalid_use")

    async def _call_tool(self, operation: _Operation, toolset_id: str, params: Any) -> Any:
        async def execute(ctx: RunContext[Any]) -> object:
            return operation.result_codec.dump(await operation.handler(dataclasses.replace(params, ctx=ctx)))

        ctx, tool = params.ctx, getattr(params, "tool", None)
        name = _own_name(tool, params.name)
        route = self._route(toolset_id, name)
        is_call = route.mode(tool.tool_def if tool else params.tool_def) == "call"
        entry = _records.find(ctx, ctx.tool_call_id, "run")
        # The tool must not execute in a step that this build would not start.
        if entry and ("call" in entry or is_call or params.tool_args.get(_REFUSED) is ...):
            return await self.ledger.replay(ctx)
        if is_call:
            return await self.ledger.call(route, name, params)
        entry = entry or {"step": f"{self._agent}:{name}"}
        _records.record(ctx, "run", entry)
        shown, timeout = self.ledger.shown(ctx), route.settings.get("timeout")
        return self.ledger.load(await tool_step(entry["step"], shown, ctx, execute, timeout, pure=self.pure))

    async def _dispatch(self, operation: _Operation, params: Any) -> Any:
        id = operation.operation_id
        if isinstance(id, durable.ToolsetCallToolId):
            return await self._call_tool(operation, id.toolset_id, params)

        async def body() -> object:
            result = await operation.handler(params)
            if isinstance(id, durable.ModelRequestId):
                separate_call_ids(result)
                return transcript.well_formed(operation.result_codec.dump(result))
            if isinstance(id, durable.ToolsetGetToolsId) and id.toolset_kind == "mcp":
                self._check_names(id.toolset_id, result)
            elif isinstance(result, durable.DynamicToolsResult) and isinstance(id, durable.ToolsetGetToolsId):
                if problem := self.routes.unmatched_guard(id.toolset_id, result.tools):
                    raise Fail(problem, reason="invalid_use")
                self._warn_of_names(id.toolset_id, result.tools)
            return operation.result_codec.dump(result)

        _removed.skip_listings(self._agent, self.toolset_ids)
        if isinstance(id, durable.ModelRequestId):
            name = f"{self._agent}:model"
        else:
            name = durable.JournalOperationNamer(self._agent).operation_name(id)
        if isinstance(id, durable.ToolsetValidateToolArgumentsId):
            _records.record(params.ctx, "check", {"step": name})
        numbered = task_run().next_name(name)
        is_request = isinstance(id, durable.ModelRequestId)
        stored = await step(name, body, self._retry, self._timeout, abortable=is_request)
        if isinstance(id, durable.ModelRequestId) and not id.streaming:
            stored = stored.get("response", stored)  # an earlier build may have streamed it
        result = operation.result_codec.load(stored)
        if is_request:
            response: Any = getattr(result, "response", result)
            _records.note_response(params.run_context, numbered, response)
            await transcript.responded(self._agent, numbered, response.text or "", response.thinking or "")
        return result

    def _warn_of_names(self, toolset_id: str, tools: Mapping[str, object]) -> None:
        """Unlike an MCP server, a dynamic toolset may leave out a tool on purpose."""
        for name in sorted(self.routes.configured_tools(toolset_id) - tools.keys()):
            if (key := f"{toolset_id}.{name}") not in self._warned:
                self._warned.add(key)
                message = 'agent %s: the settings for "%s" apply to none of the tools that the toolset lists now: %s'
                log.warning(message, self._agent, key, ", ".join(tools))

    def _check_names(self, toolset_id: str, tools: Mapping[str, object]) -> None:
        """A misspelled name must not leave the intended tool without its approval or budget."""
        if missing := sorted(self.routes.configured_tools(toolset_id) - tools.keys()):
            detail = f'agent {self._agent} has settings for "{toolset_id}.{missing[0]}", which the server does not list'
            raise Fail(detail, reason="invalid_use")


class HoldfastDurability(durable.BaseDurabilityCapability[AgentDepsT]):
    """Makes an agent durable: `Agent(model, name="support", capabilities=[HoldfastDurability(app)])`.

    Model requests and read-only tools become steps, and other tools become ledger calls. Create the agent when the
    application is imported, and await it in an `async def` task. Anywhere else it raises Fail.

    `tools` has settings by tool name, by toolset ID, or by "TOOLSET.TOOL". `stream` makes agent.run() stream its model
    requests too. `retry` and `timeout` apply to each model request. `pure` names the hooks that may be called again on
    replay. `require_finish_reason` decides whether a stream without one is requested again.
    The others are Pydantic AI's.
    """

    engine_spec = durable.DurabilityEngineSpec(
        engine_name="holdfast",
        durable_unit_noun="step",
        durable_container_noun="task",
        codec=_Codec(),
        serialization_failure=lambda error: Fail(str(error), reason="invalid_result"),
        toolset_lifecycles={"function": "enter-always", "mcp": "enter-outside-durable", "dynamic": "enter-never"},
    )

    def __init__(
        self,
        app: App,
        *,
        tools: Mapping[str, ToolSettings] | None = None,
        stream: bool = False,
        retry: Retry = MODEL_RETRY,
        timeout: Duration | None = None,
        pure: Collection[str] = (),
        require_finish_reason: bool = True,
        name: str | None = None,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: EventStreamHandler[AgentDepsT] | None = None,
    ) -> None:
        if not isinstance(app, App):
            raise TypeError("HoldfastDurability takes the holdfast.App whose tasks run the agent")
        handler = functools.partial(self._handle_events, event_stream_handler)
        super().__init__(models=models, event_stream_handler=handler, name=name)
        self._app, self._settings, self._retry, self._timeout = app, dict(tools or {}), retry, timeout
        self._stream, self._has_handler = stream, event_stream_handler is not None
        self._pure, self._require_finish_reason = set(pure), require_finish_reason is not False
        self._warned: set[str] = set()

    # Registration.

    def _bind_to_agent(self, agent: AbstractAgent[AgentDepsT, Any]) -> None:
        if current_run.get():
            raise Fail("create a durable agent when the application is imported, not in a task", reason="invalid_use")
        self._backend = _Backend(self.name, self._retry, self._timeout)
        super()._bind_to_agent(agent)
        self._app.hooks.late.append(functools.partial(self._declare, agent))
        _unrecorded.check_runs(agent, self._before_run)

    def _declare(self, agent: AbstractAgent[AgentDepsT, Any]) -> None:
        """Runs once decorators such as @agent.tool and @agent.toolset have been applied."""
        super()._bind_to_agent(agent)
        backend = self._backend
        backend.pure = self._pure
        backend.routes = Routes(self.name, [t.wrapped for t in self._toolsets_by_id.values()], self._settings)
        backend.ledger = Ledger(
            agent, self.name, self.engine_spec, backend.recorder, backend.routes, self._unwrap_tool_result
        )
        _functions.record_prompts(self.name, agent, self._pure)
        backend.toolset_ids = set(self._toolsets_by_id)
        for route in backend.routes:
            if route.function is None or route.mode(None) == "call":
                backend.ledger.declare(self._app, route)

    def get_durable_operation_backend(self) -> _Backend:
        return self._backend

    def get_wrapper_toolset(self, toolset: AbstractToolset[AgentDepsT]) -> AbstractToolset[AgentDepsT] | None:
        def refuse(leaf: AbstractToolset[AgentDepsT]) -> AbstractToolset[AgentDepsT]:
            opted_out = isinstance(leaf, FunctionToolset) and all(t.durable is False for t in leaf.tools.values())
            if leaf._executes_tools and not opted_out:
                raise Fail(
                    f"the tools of {leaf.label} would not be durable; give the agent a DynamicToolset with an id that"
                    " returns this toolset",
                    reason="invalid_use",
                )
            return leaf

        wrapped = super().get_wrapper_toolset(toolset) or toolset
        wrapped.visit_and_replace(refuse)  # does not enter durable toolsets
        return wrapped

    # The run.

    @property
    def in_durable_context(self) -> bool:
        return True  # there is no other mode: outside a task, the first operation raises

    def get_default_run_id(self) -> str:
        return Context(task_run()).uuid()

    def get_default_conversation_id(self, run_id: str) -> str:
        return durable.conversation_id_from_run_id(run_id)

    async def get_run_start_time(self, run_id: str) -> datetime:
        return Context(task_run()).now()

    async def durable_sleep(self, seconds: float) -> None:
        await Context(task_run()).sleep(seconds)

    async def wrap_run(self, ctx: RunContext[AgentDepsT], *, handler: Any) -> AgentRunResult[Any]:
        run = task_run()
        self._app.hooks.finish_registration()  # a replay check has neither a worker nor a runner
        if ctx.deadline is not None:
            raise Fail(
                "the timeout of an agent's run would count waits for approval and start again on replay; use"
                " HoldfastDurability(timeout=...) for each model request, or ctx.race() for the whole run",
                reason="invalid_use",
            )
        if any(route.needs_context and route.mode(None) == "call" for route in self._backend.routes):
            self._backend.ledger.deps.dump(ctx.deps)  # fails now, not when the model first picks such a tool
        self._check_functions(_unrecorded.find({"capabilities": ctx.root_capability}))  # for_run() may have added some
        with durable.replay_scope(is_replaying=run.is_repeating):
            return await super().wrap_run(ctx, handler=handler)

    def _before_run(self, functions: dict[str, Any]) -> None:
        if _records.in_task():
            self._app.hooks.finish_registration()  # which replaces the functions that can be recorded
            self._check_functions(_unrecorded.find(functions))

    def _check_functions(self, found: set[str]) -> None:
        names = found - self._pure
        if names and transcript.current.get():
            raise Fail(unrecorded(self.name, names), reason="invalid_use")
        if names and not (run := task_run()).journal.replaying:
            run.await_other_code(unrecorded(self.name, names))
        if names - self._warned:  # an open run that has passed this point continues
            self._warned |= names
            log.warning(unrecorded(self.name, names))

    def get_wrapper_model(self, model: Model) -> Model | None:
        return Attempt(model, self._require_finish_reason) if self.in_durable_unit else None

    async def wrap_output_validate(self, ctx: RunContext[AgentDepsT], *, output: Any, handler: Any, **_: Any) -> Any:
        function = Function("output", "output" in self._pure, is_strict=False)  # partial outputs repeat a schema anyway
        return await _functions.output(function, "validate", ctx, output, handler)

    async def wrap_output_process(self, ctx: RunContext[AgentDepsT], *, output: Any, handler: Any, **more: Any) -> Any:
        has_function = more["output_context"].has_function or getattr(ctx.agent, "_output_validators", True)
        function = described("output", self._pure if has_function else {"output"})
        return await _functions.output(function, "process", ctx, output, handler)

    async def before_node_run(self, ctx: RunContext[AgentDepsT], *, node: Any) -> Any:
        if isinstance(node, CallToolsNode) and ctx.tool_manager:
            for call in node.model_response.tool_calls:
                _removed.add_stand_in(self._backend.ledger, ctx.tool_manager, ctx, call)
                _functions.record_validators(ctx.tool_manager, call.tool_name)
        return await super().before_node_run(ctx, node=node)

    async def wrap_tool_validate(self, ctx: RunContext[AgentDepsT], **more: Any) -> Any:
        token = _functions.validating.set(ctx)
        try:
            return await super().wrap_tool_validate(ctx, **more)
        finally:
            _functions.validating.reset(token)

    async def on_tool_validate_error(
        self, ctx: RunContext[AgentDepsT], *, call: ToolCallPart, tool_def: ToolDefinition, args: Any, error: Exception
    ) -> dict[str, Any]:
        if _records.was_accepted(ctx, call.tool_call_id):
            return {_REFUSED: ...}
        raise error

    async def wrap_tool_execute(self, ctx: RunContext[AgentDepsT], *, call: ToolCallPart, **more: Any) -> Any:
        token = model_call.set(call)
        try:
            return await super().wrap_tool_execute(ctx, call=call, **more)
        finally:
            model_call.reset(token)

    # Streaming.

    @property
    def has_wrap_run_event_stream(self) -> bool:
        return self._stream or self._has_handler or transcript.current.get() is not None

    def wrap_run_event_stream(
        self, ctx: RunContext[AgentDepsT], *, stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterable[AgentStreamEvent]:
        # The base class records a step for each tool event, which only a handler of the application needs.
        return super().wrap_run_event_stream(ctx, stream=stream) if self._has_handler else stream

    @staticmethod
    async def _handle_events(
        handler: EventStreamHandler[Any] | None, ctx: RunContext[Any], events: AsyncIterable[AgentStreamEvent]
    ) -> None:
        durability = HoldfastDurability.from_run_context(ctx)

        async def written() -> AsyncIterator[AgentStreamEvent]:
            async for event in events:
                _write(durability.name if durability else "", event)
                yield event

        stream = written()
        if handler:
            await handler(ctx, stream)
        async for _ in stream:
            pass
