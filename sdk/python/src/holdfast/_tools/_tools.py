"""Execution of tool functions (sdk/worker-protocol.md, "Tool calls")."""

import copy
import inspect
import logging
import math
import time
from collections.abc import Awaitable, Callable
from typing import Any, Literal

from .. import errors
from .._database.tool import Attempt
from .._run import _live
from .._values import _annotations, _forms, _key_order
from .._values._values import Duration, Object, TooLarge, decode, plain_reply, problems, tool_delay_ms
from .._worker import _jobs, _sentry
from ..app import Operation, Tool, UndoneCall
from ..hooks import Invocation
from . import _dropped

log = logging.getLogger("holdfast")
VERBS = ("invoke", "lookup")
OMITTED = {"$result_too_large": True}  # reports a success without its result
_MAX_REMOTE_ID = 1000
_MAX_QUEUED_SECONDS = 30


class Accepted(errors.HoldfastError):
    """Raise in a tool or lookup if the remote system has the request and has not finished it.

    The call stays unknown until a lookup, a completion or an operator settles it. `remote_id`, of up to 1,000
    characters, is stored and given to later lookups. `retry_after` is the least time until the next one.
    """

    def __init__(self, remote_id: str | int | None = None, *, retry_after: Duration = 0) -> None:
        self.remote_id = None if remote_id is None else str(remote_id)
        if self.remote_id is not None and len(self.remote_id) > _MAX_REMOTE_ID:
            raise ValueError(f"remote_id exceeds {_MAX_REMOTE_ID} characters")
        super().__init__("accepted")
        self.retry_after_ms = tool_delay_ms(retry_after)


class _InvalidArguments(Exception):
    """The function was not entered, because it cannot accept the request."""


class _Deferred(_InvalidArguments):
    """The function can accept the request, but only by ignoring a part of it."""


def _check_dropped(tool: Tool[..., Any], call: Object, arguments: Object) -> None:
    if arguments and call.get("can_defer") and (field := _dropped.dropped_field(call["request"], arguments)):
        if _dropped.defer_once(call["operation_id"]):
            raise _Deferred(f"this build does not know the field {field}")
        log.warning(
            "tool %s ignores the field %s of %s: no live build knows it", tool.name, field, call["operation_id"]
        )


def _arguments(tool: Tool[..., Any], request: Any) -> Object:
    function, signature, name = tool.function, tool.signature, None
    try:
        if not isinstance(request, dict):  # a caller that has only the tool's name cannot name the parameter
            request = dict(signature.bind(request).arguments)
        tool._check_arguments((), request)
        if getattr(function, "takes_json", False):  # an agent adapter decodes the request itself
            return dict(request)
        arguments = {}
        for name, value in request.items():
            # "result" is that of a call to compensate.
            given = _forms.unmarked(_key_order.unmarked(value), omit=False) if name == "result" else value
            arguments[name] = decode(_annotations.of_argument(function, signature, name), given, escaped=True)
        return arguments
    except (TypeError, ValueError) as error:
        raise _InvalidArguments(f"invalid request: {f'{name}: ' if name else ''}{problems(error)}") from None


def check_undo(tool: Tool[..., Any], request: Object) -> None:
    """Raise TypeError if the tool would refuse the request. A rollback would find that out only after the effect."""
    try:
        _arguments(tool, copy.deepcopy(request))  # a validator may change its input
    except _InvalidArguments as error:
        raise TypeError(f"the undo {tool.name} has an {error}") from None


def _refuse(error: _InvalidArguments) -> tuple[str, Any]:
    """Return the reply to a call whose arguments the function cannot accept."""
    failure = errors.describe(errors.Rejected(str(error)))
    return "incompatible", failure | ({"deferred": True} if isinstance(error, _Deferred) else {})


def _restored(value: Any) -> Any:
    try:
        return decode(None, _forms.unmarked(_key_order.unmarked(value), omit=False), escaped=True)
    except ValueError:  # data that only resembles a type's tag must not keep an undo from being sent
        return value


def _undone(call: Object) -> UndoneCall:
    return UndoneCall(_restored(call["request"]), _restored(call["result"]), call["key"], call["remote_id"])


def _operation(call: Object) -> Operation:
    return Operation(
        call["operation_id"],
        call["key"],
        call["attempt"],
        call["tenant_id"],
        call["task_id"],
        call["run_id"],
        call.get("traceparent"),
        call.get("epoch", 0),
        call.get("request_digest", ""),
        call.get("remote_id"),
        _undone(call["undone"]) if call.get("undone") else None,
    )


async def _execute(
    tool: Tool[..., Any],
    kind: Literal["tool", "lookup"],
    op: Operation,
    enter: Callable[[], Any],
    is_async: bool,
    call: Object,
) -> Any:
    # The pod's timeout is running, so most of it is kept for the function.
    patience = min(call.get("start_before_ms", math.inf) / 1000 - time.time(), _MAX_QUEUED_SECONDS * 4) / 4
    give_up_at = time.monotonic() + patience

    def check_patience() -> None:
        if time.monotonic() >= give_up_at:
            raise errors.NotSent("all of the worker's threads are busy; see max_threads")

    async def enter_async() -> Any:
        return await enter()

    def proceed() -> Awaitable[Any]:
        return _jobs.invoke(enter_async if is_async else enter)

    _jobs.while_queued.set((check_patience, patience))
    with _live.in_tool(tool.name):
        invocation = Invocation(kind, tool.name, op.tenant_id, op.task_id, op.run_id, op.traceparent, op)
        result = await tool.hooks.around(invocation, proceed)
    if isinstance(result, Accepted):
        raise result
    return result


def _result(tool: Tool[..., Any], value: object) -> Any:
    try:
        return plain_reply(f"the result of {tool.name}", value, tool.function, preserve=tool.hooks.preserve_types)
    except TooLarge:
        return OMITTED


def _accepted(error: Accepted) -> tuple[str, Any]:
    return "accepted", {"remote_id": error.remote_id, "retry_after_ms": error.retry_after_ms}


async def run_tool(tool: Tool[..., Any], call: Object) -> tuple[str, Any]:
    """Return the verb and body that report the outcome."""
    with _sentry.isolated():
        return await _run_tool(tool, call)


async def _run_tool(tool: Tool[..., Any], call: Object) -> tuple[str, Any]:
    op, entered = _operation(call), False
    attempt = Attempt(tool, tool._transactions, call) if tool._transactions else None

    def enter() -> Any:
        nonlocal entered
        if entered:
            raise RuntimeError("a middleware called proceed() twice; only the ledger may repeat a tool")
        arguments = _arguments(tool, call["request"])
        _check_dropped(tool, call, arguments)
        if time.time() * 1000 >= call["start_before_ms"]:
            raise errors.NotSent("the call reached the function after its deadline")
        entered = True
        if attempt:
            return attempt.start(lambda transaction: tool.function(op, transaction, **arguments))
        return tool.function(op, **arguments)

    try:
        try:
            result = await _execute(tool, "tool", op, enter, tool._is_async, call)
        except BaseException:
            if not (attempt and entered):
                raise
        return attempt.reply if attempt and entered else ("succeeded", _result(tool, result))
    except _InvalidArguments as error:
        return _refuse(error)
    except Accepted as error:
        return _accepted(error)
    except errors.Rejected as error:
        return "rejected_again" if error.replayed else "rejected", errors.describe(error)
    except errors.NotSent as error:
        return "not_sent", {"detail": errors.describe(error)["detail"], "retry_after_ms": error.retry_after_ms}
    except BaseException as error:
        if not entered:
            log.warning("tool %s was not entered, so %s will be sent again", tool.name, op.id, exc_info=error)
            return "not_sent", {"detail": errors.describe(error)["detail"], "retry_after_ms": 0}
        log.warning("tool %s raised an exception, so the outcome of %s is unknown", tool.name, op.id, exc_info=error)
        _sentry.report(error, call, tool=tool.name)
        return "unknown", {"detail": errors.describe(error)["detail"]}


async def run_lookup(tool: Tool[..., Any], call: Object) -> tuple[str, Any]:
    """Return the verb and body that report what the remote system knows about an earlier call."""
    op, function = _operation(call), tool.lookup_function
    if function is None:
        return "unknown", {"detail": "the tool has no lookup function"}
    signature = inspect.Signature(list(_annotations.signature(function).parameters.values())[1:])
    takes_all = any(p.kind is p.VAR_KEYWORD for p in signature.parameters.values())

    def enter() -> Any:
        arguments = _arguments(tool, call["request"])
        defaults = {p.name: p.default for p in tool.signature.parameters.values() if p.default is not p.empty}
        return function(
            op, **{k: v for k, v in (defaults | arguments).items() if takes_all or k in signature.parameters}
        )

    try:
        with _sentry.isolated():
            result = await _execute(tool, "lookup", op, enter, inspect.iscoroutinefunction(function), call)
        if result is None:
            return "absent", {}
        return "found", _result(tool, result)
    except Accepted as error:
        return _accepted(error)
    except errors.Rejected as error:
        return "rejected", errors.describe(error)
    except BaseException as error:
        log.warning("the lookup of %s failed for %s", tool.name, op.id, exc_info=error)
        return "unknown", {"detail": errors.describe(error)["detail"]}


async def answer(tool: Tool[..., Any], verb: str, call: Object) -> tuple[str, Any]:
    """Return the reply to one of VERBS."""
    return await (run_lookup if verb == "lookup" else run_tool)(tool, call)
