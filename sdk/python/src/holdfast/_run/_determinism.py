"""Reports random values, clocks and HTTP requests in a task function, with the application's line.

It uses a profile function, because datetime.now and names that are already imported cannot be patched.
"""

import contextlib
import datetime
import os
import random
import sys
import sysconfig
import time
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

from ._awaits import line_of, warn_once

_MAX_CALLS = 200_000  # watched for each task function in a process, because profiling is slow
_LIBRARIES = (sysconfig.get_path("stdlib") + os.sep, os.path.dirname(os.path.dirname(__file__)) + os.sep, "<")
# These modules call task functions and branches.
_ENTRIES = {"holdfast._worker._jobs", "holdfast._run._race", "holdfast.context", __name__}
_BUILTINS = {"random", "getrandbits", "urandom", "time", "time_ns", "now", "utcnow", "today"}
_REQUESTS = {
    "HTTPConnection.putrequest": "http.client",
    "Client.send": "httpx",
    "AsyncClient.send": "httpx",
    "ClientSession._request": "aiohttp",
}
_budgets: dict[object, list[int]] = {}


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _source(builtin: Any) -> str | None:
    owner = builtin.__self__
    if builtin is os.urandom or owner is vars(random)["_inst"]:  # another Random may have a recorded seed
        return "a random value"
    return "the clock" if owner is time or owner is datetime.datetime or owner is datetime.date else None


class Watch:
    """Observes one execution of a task function."""

    def __init__(self, handler: str, function: Callable[..., Any], *, development: bool, embedded: bool) -> None:
        self._handler, self._development, self._embedded = handler, development, embedded
        self._home = getattr(function, "__module__", None)
        self._budget = _budgets.setdefault(getattr(function, "__code__", handler), [_MAX_CALLS])
        self._found: dict[str, str] = {}

    def call(self, function: Callable[..., Any], /, *args: Any) -> Any:
        if self._budget[0] <= 0 or sys.getprofile():
            return function(*args)
        sys.setprofile(self._observe)
        try:
            return function(*args)
        finally:
            if sys.getprofile() == self._observe:
                sys.setprofile(None)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Keep the SDK's own work from using up the calls that are watched."""
        if active := sys.getprofile() == self._observe:
            sys.setprofile(None)
        try:
            yield
        finally:
            if active:
                sys.setprofile(self._observe)

    def report(self) -> None:
        """Call it when the task starts durable work. Only then is the code before it known to be replayed."""
        while self._found:
            line, what = self._found.popitem()
            problem = f"{what} is used outside a step, so a replay can get another result; move it into ctx.step()"
            warn_once(self._handler, f"{line}: {problem}")

    def _observe(self, frame: FrameType, event: str, argument: Any) -> None:
        if event == "call":
            self._budget[0] -= 1
            if (package := _REQUESTS.get(frame.f_code.co_qualname)) and _module(frame).startswith(package):
                self._note_request(frame)
        elif event == "c_call":
            self._budget[0] -= 1
            if argument.__name__ in _BUILTINS and self._development and (what := _source(argument)):
                while frame.f_back and _module(frame) in ("random", "secrets", "uuid", "django.utils.timezone"):
                    frame = frame.f_back
                if self._is_task_code(frame):
                    self._found[line_of(frame)] = what
        elif self._budget[0] <= 0:
            sys.setprofile(None)

    def _note_request(self, frame: FrameType) -> None:
        is_async = frame.f_code.co_qualname.startswith(("AsyncClient", "ClientSession"))
        while frame.f_back and not self._is_own(frame) and not _module(frame).startswith(("logging", "holdfast.")):
            frame = frame.f_back
        if not self._is_task_code(frame):
            return
        if self._embedded and is_async:
            warn_once(
                self._handler,
                f"{line_of(frame)}: this request is outside a step, on an event loop where the service's clients "
                "break; move it into ctx.step(), or declare the task with plain=True",
            )
        elif self._development:
            self._found[line_of(frame)] = "an HTTP request"

    def _is_own(self, frame: FrameType) -> bool:
        file = frame.f_code.co_filename
        if _module(frame) == self._home and not file.startswith(_LIBRARIES[1:]):
            return True  # even if the application is installed as a package
        return not file.startswith(_LIBRARIES) and "site-packages" not in file and "dist-packages" not in file

    def _is_task_code(self, frame: FrameType) -> bool:
        """False for code that a library calls, such as a log formatter, a field's default or an agent's prompt."""
        if not self._is_own(frame):
            return False
        while frame.f_back and self._is_own(frame):
            frame = frame.f_back
        return _module(frame) in _ENTRIES
