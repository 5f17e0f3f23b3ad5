"""Turns what an application prints or logs into records for the pod (sdk/worker-protocol.md, "Logs")."""

import contextvars
import io
import json
import logging
import sys
import threading
from collections.abc import Callable, Mapping
from typing import Any, TextIO

_MAX_CHARACTERS = 80_000  # of a text or traceback; with escapes, both fit the pod's limit of 1 MiB
_TRACEBACK = "Traceback (most recent call last):\n"
_lock = threading.RLock()


def _emit(fields: Mapping[str, str], **record: str | None) -> None:
    for name, text in record.items():
        if text and len(text) > _MAX_CHARACTERS:
            half = _MAX_CHARACTERS // 2
            record[name] = f"{text[:half]}[{len(text) - 2 * half} characters omitted]{text[-half:]}"
    cleaned = {name: text.replace("\0", "\ufffd") for name, text in {**fields, **record}.items() if text is not None}
    with _lock, open(2, "wb", closefd=False) as output:
        output.write(f"\x1e{json.dumps(cleaned, ensure_ascii=False)}\n".encode(errors="replace"))


class _Origin:
    """The task, step or tool call that is executing."""

    def __init__(self, fields: dict[str, str], replaying: Callable[[], bool] = bool) -> None:
        self.fields, self.replaying = fields, replaying
        self._pending = ""

    def write(self, text: str) -> None:
        if self.replaying():
            return
        with _lock:
            self._pending += text
            last = self._pending.removesuffix("\n").rpartition("\n")[2]
            # traceback.print_exc() writes one frame at a time.
            in_traceback = self._pending == _TRACEBACK or (self._pending.startswith(_TRACEBACK) and last[:1] == " ")
            if (text.endswith("\n") and not in_traceback) or len(self._pending) > _MAX_CHARACTERS:
                self.flush()

    def flush(self) -> None:
        if self._pending:
            text, self._pending = self._pending, ""
            _emit(self.fields, text=text.removesuffix("\n"))

    __del__ = flush


_origin: contextvars.ContextVar[_Origin | None] = contextvars.ContextVar("holdfast_log_origin", default=None)


def _identify(message: Mapping[str, Any]) -> dict[str, str]:
    fields = {name: message[name] for name in ("tenant_id", "task_id", "run_id")}
    if traceparent := message.get("traceparent"):
        fields["trace_id"] = traceparent[3:35]
    return fields


def enter_task(context: Mapping[str, Any], replaying: Callable[[], bool]) -> None:
    _origin.set(_Origin(_identify(context), replaying))


def enter_step(name: str) -> None:
    if task := _origin.get():
        _origin.set(_Origin(task.fields | {"step": name}))


def enter_tool(call: Mapping[str, Any]) -> None:
    operation_id = call["operation_id"]
    step = operation_id.partition(f"/{call['run_id']}/")[2].rpartition("/")[0]
    _origin.set(_Origin(_identify(call) | {"step": step, "operation_id": operation_id}))


def log_context() -> dict[str, str | bool]:
    """Return the IDs of the calling task, step or tool, for a logger that does not write to stdout or stderr.

    The keys are tenant_id, task_id, run_id and replaying, and where they apply step, operation_id and trace_id. While
    `replaying` is true, the task has logged the same lines before. Elsewhere the result is empty.
    """
    origin = _origin.get()
    return {**origin.fields, "replaying": origin.replaying()} if origin else {}


class _Stream(io.TextIOWrapper):
    def write(self, text: str, /) -> int:
        origin = _origin.get()
        if origin is None or not isinstance(text, str):
            return super().write(text)
        origin.write(text)
        return len(text)

    def flush(self) -> None:
        if origin := _origin.get():
            origin.flush()
        super().flush()


def _log(record: logging.LogRecord, text: str, traceback: str | None = None) -> None:
    origin, number = _origin.get(), record.levelno
    if origin and origin.replaying() and record.name != "holdfast":
        return
    levels = (("error", logging.ERROR), ("warn", logging.WARNING))
    level = next((name for name, least in levels if number >= least), "info")  # the logger's level has let it pass
    _emit(origin.fields if origin else {}, text=text, level=level, logger=record.name, traceback=traceback)


class _Handler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        try:
            failed = record.exc_info and record.exc_info[0]
            traceback = logging.Formatter().formatException(record.exc_info) if record.exc_info and failed else None
            _log(record, record.getMessage(), traceback or record.stack_info)
        except Exception:
            self.handleError(record)


def _replace(stream: TextIO) -> TextIO:
    stream.flush()
    raw = open(stream.fileno(), "wb", closefd=False)  # noqa: SIM115
    return _Stream(raw, stream.encoding, stream.errors, line_buffering=True)


def capture() -> None:
    """Call before the application is imported, so that its handlers bind to these streams."""
    sys.stdout, sys.stderr = _replace(sys.stdout), _replace(sys.stderr)
    logging.lastResort = _Handler()


def keep_levels() -> None:
    """Let the handler of logging.basicConfig() report each record's level. Its format stays."""
    for handler in logging.root.handlers:
        if type(handler) is logging.StreamHandler and isinstance(handler.stream, _Stream):

            def emit(record: logging.LogRecord, handler: logging.Handler = handler) -> None:
                try:
                    _log(record, handler.format(record))
                except Exception:
                    handler.handleError(record)

            handler.emit = emit  # type: ignore[method-assign]
