"""Execution of tool functions (docs/WORKER-PROTOCOL.md, "Tool calls")."""

import inspect
import logging
import time
from typing import Any

import pydantic

from . import _loop, errors
from ._values import Object, convert, plain, problems
from .app import Operation, Tool

log = logging.getLogger("holdfast")
VERBS = ("invoke",)


def _arguments(tool: Tool[..., Any], request: Any) -> Object:
    try:
        tool.signature.bind(**request)
        return {name: convert(tool.function, name, value) for name, value in request.items()}
    except TypeError as error:
        raise errors.Rejected(f"invalid request: {error}") from None
    except pydantic.ValidationError as error:
        raise errors.Rejected(f"invalid request: {problems(error)}") from None


async def run_tool(tool: Tool[..., Any], call: Object) -> tuple[str, Any]:
    """Return the verb and body that report the outcome."""
    op = Operation(
        call["operation_id"],
        call["key"],
        call["attempt"],
        call["tenant_id"],
        call["task_id"],
        call["run_id"],
        call.get("traceparent"),
    )

    def enter() -> Any:
        arguments = _arguments(tool, call["request"])
        if time.time() * 1000 >= call["start_before_ms"]:
            raise errors.NotSent("the call reached the function after its deadline")
        return tool.function(op, **arguments)

    try:
        result = await (enter() if inspect.iscoroutinefunction(tool.function) else _loop.invoke(enter))
        return "succeeded", plain(f"the result of {tool.name}", result)
    except errors.Rejected as error:
        return "rejected_again" if error.replayed else "rejected", errors.describe(error)
    except errors.NotSent as error:
        return "not_sent", {"detail": errors.describe(error)["detail"], "retry_after_ms": error.retry_after_ms}
    except BaseException as error:
        log.warning("tool %s raised an exception, so the outcome of %s is unknown", tool.name, op.id, exc_info=error)
        return "unknown", {"detail": errors.describe(error)["detail"]}


async def answer(tool: Tool[..., Any], verb: str, call: Object) -> tuple[str, Any]:
    """Return the reply to one of VERBS."""
    return await run_tool(tool, call)
