"""Function tools as steps and ledger calls. A request has the model's `arguments`, and the run's context in `deps`."""

import contextlib
import copy
import json
import traceback
from collections.abc import Callable
from typing import Any

import pydantic_core
from agents import FunctionTool, ModelBehaviorError
from agents.tool import set_function_tool_failure_error_function
from agents.tool_context import ToolContext

from .._agents.deps import Deps
from .._agents.read_only import ReadOnly
from .._agents.recorded import Result
from .._agents.task import TOO_LARGE, call_name, fits, ledger_name, operation, refusal, task_run
from .._agents.transcript import ToolCall, watched, well_formed
from .._agents.transport import never_sent
from .._run._actions import Retry
from .._values._values import Duration, Object
from ..app import App, Capability, Operation, Tool
from ..context import Context
from ..errors import CallFailed, NotSent, Rejected, StepFailed
from ..options import ToolOptions
from ._model import progress

_RECORD = "$agent"  # masks know both names
_CONTEXT = "$agent_context"
_OWN_SETTINGS = ("read_only", "single_request", "lookup")
_INVALID = "The call was not executed, because its arguments are invalid: {}"


class FunctionSettings(ToolOptions, total=False):
    """How to execute a function tool. Besides the first three, these are the arguments of @app.tool."""

    read_only: bool
    """Execute it as a step."""
    single_request: bool
    """The tool's only effect is one request without retries. If it cannot connect, the call is sent again."""
    lookup: Callable[..., Any]
    """`function(op, arguments)`; see Tool.lookup()."""
    capability: Capability
    retention: Duration
    timeout: Duration
    approval_timeout: Duration
    compensate: Tool[..., Any]


def _json(result: object) -> Any:
    return pydantic_core.to_jsonable_python(result, fallback=str, bytes_mode="base64", inf_nan_mode="strings")


def _record(result: Any) -> Object:
    is_record = isinstance(result, dict) and isinstance(result.get(_RECORD), dict)
    return result[_RECORD] if is_record else {"result": result}


def _refuses_arguments(error: Exception, tool: FunctionTool) -> bool:
    """The same error from an agent inside the tool has the tool's function in its traceback."""
    modules = {frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)}
    is_invalid = isinstance(error, ModelBehaviorError) and f"Invalid JSON input for tool {tool.name}" in str(error)
    return is_invalid and modules <= {__name__, "agents.tool", "agents.agent"}


class DurableTool:
    def __init__(self, app: App, agent: str, tool: FunctionTool, settings: FunctionSettings, deps: Deps) -> None:
        self._agent, self._tool, self._settings, self._deps = agent, tool, settings, deps
        self._name = ledger_name(agent, tool.qualified_name)
        what = f'tool "{tool.name}" of agent {agent}'
        allowed = {"read_only", "timeout"} if settings.get("read_only") else FunctionSettings.__annotations__.keys()
        if unknown := sorted(settings.keys() - allowed):
            raise ValueError(f'{what} cannot have the setting "{unknown[0]}"')
        if tool.timeout_seconds is not None:
            raise ValueError(f'the timeout of {what} would count waits for approval; use the setting "timeout"')
        if tool.needs_approval:
            raise ValueError(f'replace needs_approval of {what} with the setting "approval": "required"')
        if not settings.get("read_only"):
            self._declare(app)

    def _declare(self, app: App) -> None:
        # By default the SDK shows an exception to the model, which might then repeat the effect.
        raising = set_function_tool_failure_error_function(copy.copy(self._tool), None)

        async def execute(op: Operation, /, arguments: Any, deps: Any = None, **rest: Any) -> Any:
            operation.set(op)
            return await self._execute(raising, json.dumps(arguments), deps, rest[_CONTEXT]["id"])

        execute.takes_json = True  # type: ignore[attr-defined]
        execute.request_fields = {"arguments": self._tool.params_json_schema, "deps": {}, _CONTEXT: {}}  # type: ignore[attr-defined]
        options: Object = {key: value for key, value in self._settings.items() if key not in _OWN_SETTINGS}
        defaults: Object = {} if "timeout_ms" in options else {"timeout": "1m"}
        declared = app.tool(self._name, **defaults | options)(execute)
        if "lookup" in self._settings:
            declared.lookup(self._settings["lookup"])

    async def _execute(self, tool: FunctionTool, text: str, deps: Any, call_id: str) -> Any:
        try:
            ctx = ToolContext(self._deps.load(deps), tool_name=tool.name, tool_call_id=call_id, tool_arguments=text)
            before = self._deps.dump(ctx.context)
        except Exception as error:
            raise NotSent(f"this build cannot restore the call's context: {error}") from error
        try:
            result = _json(await tool.on_invoke_tool(ctx, text))
        except Exception as error:
            if _refuses_arguments(error, tool):
                raise Rejected(_INVALID.format(error)) from None
            if self._settings.get("single_request") and never_sent(error):
                raise NotSent(f"the tool could not connect: {error}") from error
            raise
        record = {"result": result, "deps": json.dumps(after := self._deps.dump(ctx.context))}
        if "result_schema" not in self._settings and not fits({_RECORD: record}):
            record["result"] = result = TOO_LARGE
        return {_RECORD: record} if after != before or (isinstance(result, dict) and _RECORD in result) else result

    async def invoke(self, ctx: ToolContext[Any], text: str) -> Any:
        """Replaces the tool's on_invoke_tool. Waits while the outcome is unknown."""
        run = task_run()
        try:
            arguments = {} if not text or (text == "[masked]" and run.context.get("masked")) else json.loads(text)
        except ValueError as error:
            return _INVALID.format(error)
        try:
            if self._settings.get("read_only"):
                return well_formed(await self._step(ctx, text, arguments))
            if problem := self._validate(ctx, text):
                return _INVALID.format(problem)
            return well_formed(await self._call(ctx, arguments))
        except (CallFailed, StepFailed) as failed:
            if isinstance(failed, StepFailed) and failed.failure.get("reason") == "invalid_use":
                raise
            return refusal(failed.failure)

    def _validate(self, ctx: ToolContext[Any], text: str) -> str | None:
        """Return why the arguments are invalid. The verdict is recorded, because a later build's schema may differ."""
        step, name = progress.get().last_step, self._tool.name
        if not (verdict := Result(f"{step}:arguments:{ctx.tool_call_id!a:.100}", step)).load():
            verdict.value = None
            invoker: Any = self._tool.on_invoke_tool
            # Only @function_tool exposes its validator. The call itself reports any other exception of a validator.
            with contextlib.suppress(Exception):
                try:
                    invoker.prepare_arguments(text, name).owner(text, name)
                except ModelBehaviorError as error:
                    verdict.value = str(error)
            verdict.save(verdict.value)
        return verdict.value  # type: ignore[no-any-return]

    async def _step(self, ctx: ToolContext[Any], text: str, arguments: Any) -> Any:
        run, guard = task_run(), ReadOnly(self._tool.name, ctx.context, progress.get().pure, is_strict=True)

        async def attempt():  # type: ignore[no-untyped-def]  # an annotation would convert the result
            return _json(await guard.attempt(lambda: self._tool.on_invoke_tool(ctx, text)))

        name = f"{self._agent}:{self._tool.name}:{ascii(ctx.tool_call_id)[1:-1]:.100}"
        # The model gets the error and can work around it, so the attempts are limited.
        handle = Context(run).step(name, attempt, retry=Retry(attempts=3), timeout=self._settings.get("timeout"))
        return await guard.result(name, watched(handle, ToolCall(self._agent, self._tool.name, arguments)))

    async def _call(self, ctx: ToolContext[Any], arguments: Any) -> Any:
        run, deps = task_run(), self._deps.dump(ctx.context)
        name = call_name(run, ctx.tool_call_id)
        # The context of a later build may differ, and the request must not.
        stored = json.loads(run.start(run.create("value", f"$agent:{name!a}"), json.dumps({_RECORD: deps})))[_RECORD]
        request = {"arguments": arguments, "deps": stored, _CONTEXT: {"id": ctx.tool_call_id}}
        try:
            handle = Context(run).call(name, self._name, request)
        except ValueError as error:  # the ledger cannot store them
            return _INVALID.format(error)
        needs_approval = self._settings.get("approval") == "required"
        shown = ToolCall(self._agent, self._tool.name, arguments, lambda one: _record(one)["result"], needs_approval)
        record = _record(await watched(handle, shown))
        if "deps" in record:
            self._deps.apply(ctx.context, deps, json.loads(record["deps"]), self._tool.name)
        return record["result"]
