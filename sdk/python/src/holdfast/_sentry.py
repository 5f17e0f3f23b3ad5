"""Reports failures to Sentry, if the application has initialized it."""

import logging
import sys
from collections.abc import Mapping
from typing import Any

log = logging.getLogger("holdfast")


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
