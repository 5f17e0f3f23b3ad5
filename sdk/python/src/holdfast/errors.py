"""Exceptions that application code raises or catches."""

import traceback
from pathlib import Path
from typing import Any

from ._values import Duration, Object, milliseconds, plain, without_none

_PACKAGE = str(Path(__file__).parent)


class HoldfastError(Exception):
    """Base class of the SDK's exceptions."""


class Fail(HoldfastError):
    """Raise in a task or step to fail it without further attempts."""

    def __init__(self, detail: str, *, reason: str = "failed", data: object = None) -> None:
        super().__init__(detail)
        self.reason = reason
        self.data = plain("the failure data", data)


class RetryAfter(HoldfastError):
    """Raise in a task or step to use up one attempt and choose the delay before the next."""

    def __init__(self, delay: Duration, detail: str = "retry requested") -> None:
        super().__init__(detail)
        self.delay_ms = milliseconds(delay)


class Rejected(HoldfastError):
    """Raise in a tool if the remote system definitely refused the request.

    Set `replayed` if the refusal also covers earlier attempts with this key; the tool must declare `replays_errors`.
    """

    def __init__(self, detail: str, *, data: object = None, replayed: bool = False) -> None:
        super().__init__(detail)
        self.data = plain("the rejection data", data)
        self.replayed = replayed


class NotSent(HoldfastError):
    """Raise in a tool if this attempt definitely had no effect. The call is retried."""

    def __init__(self, detail: str = "not sent", *, retry_after: Duration = 0) -> None:
        super().__init__(detail)
        self.retry_after_ms = milliseconds(retry_after)


def _summary(failure: Any) -> object:
    return failure.get("detail") or failure.get("reason") or failure if isinstance(failure, dict) else failure


class ActionFailed(HoldfastError):
    """A recorded failure, raised again on every replay. If the task does not catch it, the run fails."""

    reason = "action_failed"

    def __init__(self, name: str, failure: Any) -> None:
        super().__init__(f'"{name}": {_summary(failure)}')
        self.name = name
        self.failure = failure


class StepFailed(ActionFailed):
    """A step raised Fail or used all its attempts. `failure["type"]` names the original exception."""

    reason = "step_failed"


class CallFailed(ActionFailed):
    """A tool call had no effect, or was safe_to_repeat and used all its attempts. Never raised for an unknown outcome."""

    reason = "call_failed"


class ChildFailed(ActionFailed):
    """A child task failed or was cancelled."""

    reason = "child_failed"


class SignalTimeout(ActionFailed):
    """No signal arrived in time."""

    reason = "signal_timeout"


class TaskFailed(HoldfastError):
    """Raised to a client. `status` is "failed", "cancelled" or "rejected"."""

    def __init__(self, task_id: str, status: str, failure: Any) -> None:
        super().__init__(f'task "{task_id}" {status}: {_summary(failure)}')
        self.task_id = task_id
        self.status = status
        self.failure = failure


def _storable(text: str) -> str:
    return text.replace("\0", "?").encode(errors="replace").decode()


def describe(error: BaseException) -> Object:
    """Return the failure object that is stored for an exception."""
    detail = _storable(str(error)[:1000])
    if isinstance(error, ActionFailed):
        failure = {"reason": error.reason, "detail": detail, "step": error.name, "cause": error.failure}
        if isinstance(error.failure, dict) and "traceback" in error.failure:
            failure["cause"] = cause = dict(error.failure)
            failure["traceback"] = cause.pop("traceback")
        return failure
    if isinstance(error, Fail):
        return without_none(reason=error.reason, type=type(error).__name__, detail=detail, data=error.data)
    if isinstance(error, Rejected):
        return without_none(reason="rejected", detail=detail, data=error.data)
    trace = traceback.TracebackException.from_exception(error)
    trace.stack[:] = [frame for frame in trace.stack if not frame.filename.startswith(_PACKAGE)]
    name = type(error).__name__
    return {
        "reason": "exception",
        "type": name,
        "detail": f"{name}: {detail}",
        "traceback": _storable("".join(trace.format())[-4000:]),
    }
