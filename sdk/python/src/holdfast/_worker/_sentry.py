"""Reports failures to Sentry, if the application has initialized it."""

import contextlib
import contextvars
import logging
import sys
from collections.abc import Iterator, Mapping
from typing import Any

log = logging.getLogger("holdfast")


def isolated() -> contextlib.AbstractContextManager[None]:
    """Give the block its own user, tags and breadcrumbs."""
    sentry = sys.modules.get("sentry_sdk")
    return _own_scope(sentry) if sentry else contextlib.nullcontext()


@contextlib.contextmanager
def _own_scope(sentry: Any) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        if hasattr(sentry, "isolation_scope"):
            stack.enter_context(sentry.isolation_scope()).clear_breadcrumbs()
        elif hasattr(sentry, "Hub"):  # version 1
            stack.enter_context(sentry.Hub(sentry.Hub.current)).scope.clear_breadcrumbs()
        yield


def isolate_task() -> None:
    """Like isolated(), for the rest of the asyncio task: a failure is reported after the function has ended."""
    if "sentry_sdk" in sys.modules:
        with isolated():
            inside = contextvars.copy_context()
        for variable, value in inside.items():
            variable.set(value)


def report(error: BaseException, message: Mapping[str, Any], **more: str) -> None:
    """`message` is the run's context or a tool's invocation. Never raises."""
    if (sentry := sys.modules.get("sentry_sdk")) is None:
        return
    names = ("handler", "tenant_id", "task_id", "run_id", "operation_id")
    tags = {name: message[name] for name in names if name in message} | more
    try:
        sentry.capture_exception(error, tags={f"holdfast.{name}": value for name, value in tags.items()})
    except Exception:
        log.exception("cannot report a failure to Sentry")
