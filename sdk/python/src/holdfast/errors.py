"""Exceptions that application code raises or catches."""

import enum
import logging
import traceback
from pathlib import Path
from types import TracebackType
from typing import Any

from ._values._values import Duration, Object, plain, retry_delay_ms, tool_delay_ms, without_none

_PACKAGE = str(Path(__file__).parent)
_CALLERS = ("holdfast", "asyncio", "concurrent", "contextlib", "threading")


class HoldfastError(Exception):
    """Base class of the SDK's exceptions."""


class Fail(HoldfastError):
    """Raise in a task or step to fail it without further attempts."""

    def __init__(self, detail: str, *, reason: str = "failed", data: object = None) -> None:
        super().__init__(detail)
        self.reason = reason
        self.data = plain("the failure data", data)


class RetryAfter(HoldfastError):
    """Raise in a task or step to choose the delay before the next attempt, of up to 366 days.

    It counts towards an attempt limit, except during a shutdown.
    """

    def __init__(self, delay: Duration, detail: str = "retry requested") -> None:
        super().__init__(detail)
        self.delay_ms = retry_delay_ms(delay)


class ModelBusy(RetryAfter):
    """A model's error with a Retry-After header. It uses an attempt, so that a chat's turn still ends."""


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
        self.retry_after_ms = tool_delay_ms(retry_after)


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
    """A step raised Fail or used all its attempts. `failure` has the exception's type, code, cause and traceback."""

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


class InvalidSignal(ActionFailed):
    """A signal's payload does not match the expected type. The signal is consumed."""

    reason = "invalid_signal"


class TaskFailed(HoldfastError):
    """Raised to a client. `status` is "failed", "cancelled" or "rejected".

    `calls` lists the task's calls, each with an "outcome": "succeeded", "in_doubt", "refused", "not_sent" or "undone".
    It is None if they are not known, as in a test runner. With `calls_truncated`, there are more.
    """

    def __init__(
        self,
        task_id: str,
        status: str,
        failure: Any,
        calls: list[dict[str, str]] | None = None,
        calls_truncated: bool = False,
    ) -> None:
        super().__init__(f'task "{task_id}" {status}: {_summary(failure)}')
        self.task_id = task_id
        self.status = status
        self.failure = failure
        self.calls = calls
        self.calls_truncated = calls_truncated


def _storable(text: str) -> str:
    return text.replace("\0", "?").encode(errors="replace").decode()


def _attribute(error: BaseException, name: str) -> Any:
    try:
        return getattr(error, name)
    except Exception:
        return None


def _message(error: BaseException) -> str:
    try:
        return _storable(str(error)[:1000])
    except Exception:
        return _storable(", ".join(arg[:1000] for arg in error.args if isinstance(arg, str))[:1000])


def _code(error: BaseException) -> str | int | None:
    for name in ("code", "errno", "status_code", "sqlstate"):
        code = _attribute(error, name)
        code = code.value if isinstance(code, enum.Enum) else code
        if isinstance(code, str):
            return _storable(code[:100])
        if isinstance(code, int) and abs(code) < 2**53:
            return int(code)
    return None


def _user_traceback(whole: TracebackType | None) -> TracebackType | None:
    """Skip the frames through which the SDK has called the application. Without others, they all stay."""
    rest = whole
    while rest and str(rest.tb_frame.f_globals.get("__name__")).partition(".")[0] in _CALLERS:
        rest = rest.tb_next
    return rest or whole


def _shorten_traceback(record: logging.LogRecord) -> bool:
    if isinstance(record.exc_info, tuple) and record.exc_info[1] is not None:
        record.exc_info = record.exc_info[0], record.exc_info[1], _user_traceback(record.exc_info[2])
    return True


logging.getLogger("holdfast").addFilter(_shorten_traceback)


def _traceback(error: BaseException, last_line: str) -> str | None:
    stack = traceback.extract_tb(_user_traceback(error.__traceback__))
    frames = [frame for frame in stack if not frame.filename.startswith(_PACKAGE)]
    if not frames:
        return None
    text = "".join(traceback.format_list(frames))
    if len(text) > 3400:  # the outer frames are the application's, and the inner ones show where it happened
        text = f"{text[:1700]}\n  ...\n{text[-1700:]}"
    return _storable(f"Traceback (most recent call last):\n{text}{last_line[:500]}\n")


def cause(error: BaseException) -> BaseException | None:
    """Return the exception that `error` wraps."""
    if isinstance(error, BaseExceptionGroup):
        return error.exceptions[0]
    if error.__cause__ is not None or error.__suppress_context__:
        return error.__cause__
    return error.__context__


def unwrap(error: BaseException) -> BaseException:
    """Return the member that stands for an exception group, such as TaskGroup raises: a final failure, or the first."""
    if not isinstance(error, BaseExceptionGroup):
        return error
    members = [unwrap(member) for member in error.exceptions]
    return next((member for member in members if isinstance(member, Fail | ActionFailed)), members[0])


def describe(error: BaseException, causes: int = 4) -> Object:
    """Return the failure object that is stored for an exception. Never raises."""
    error = unwrap(error)
    name, detail = type(error).__name__, _message(error)
    if isinstance(error, ActionFailed):
        failure = {"reason": error.reason, "detail": detail, "step": error.name, "cause": error.failure}
        if isinstance(error.failure, dict) and "traceback" in error.failure:
            failure["cause"] = inner = dict(error.failure)
            failure["traceback"] = inner.pop("traceback")
        elif frames := _traceback(error, f"{name}: {detail}"):
            failure["traceback"] = frames
        return failure
    wrapped = cause(error)
    common = {
        "code": _code(error),
        "cause": describe(wrapped, causes - 1) if wrapped is not None and causes else None,
    }
    if isinstance(error, Rejected):
        subclass = None if type(error) is Rejected else name
        return without_none(reason="rejected", type=subclass, detail=detail, data=_attribute(error, "data"), **common)
    common["traceback"] = _traceback(error, f"{name}: {detail}")
    if isinstance(error, Fail):
        reason = _storable(str(_attribute(error, "reason") or "failed"))
        return without_none(reason=reason, type=name, detail=detail, data=_attribute(error, "data"), **common)
    return without_none(reason="exception", type=name, detail=f"{name}: {detail}", **common)
