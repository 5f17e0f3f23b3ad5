"""Durable tasks as ordinary functions."""

from . import _recorded_names, events  # noqa: F401
from ._database.enqueue import Enqueued, EnqueueOptions, enqueue, enqueue_async
from ._run._actions import Retry
from ._run._live import Request, write_chunk
from ._run._replay import Handle
from ._tools._tools import Accepted
from ._tools._undo import Undo
from ._values._forms import register_converter
from ._values._values import Duration
from ._worker._logs import log_context
from ._worker._stack import database_url
from .api import ApiError, Approval, ResultGone, RunInfo, TaskNotFound
from .app import App, Operation, Task, Tool, UndoneCall
from .client import AsyncClient, Client, Submission
from .context import Context, SyncContext
from .errors import (
    ActionFailed,
    CallFailed,
    ChildFailed,
    Fail,
    HoldfastError,
    InvalidSignal,
    NotSent,
    Rejected,
    RetryAfter,
    SignalTimeout,
    StepFailed,
    TaskFailed,
)
from .hooks import Invocation, Middleware
from .options import FailedRun, TaskOptions, ToolOptions, TransactionalToolOptions
from .records import KafkaRecord
from .serving import Worker
from .streams import NoReply, StreamEvent

__all__ = [
    "Accepted",
    "ActionFailed",
    "ApiError",
    "App",
    "Approval",
    "AsyncClient",
    "CallFailed",
    "ChildFailed",
    "Client",
    "Context",
    "Duration",
    "EnqueueOptions",
    "Enqueued",
    "Fail",
    "FailedRun",
    "Handle",
    "HoldfastError",
    "InvalidSignal",
    "Invocation",
    "KafkaRecord",
    "Middleware",
    "NoReply",
    "NotSent",
    "Operation",
    "Rejected",
    "Request",
    "ResultGone",
    "Retry",
    "RetryAfter",
    "RunInfo",
    "SignalTimeout",
    "StepFailed",
    "StreamEvent",
    "Submission",
    "SyncContext",
    "Task",
    "TaskFailed",
    "TaskOptions",
    "TaskNotFound",
    "Tool",
    "ToolOptions",
    "TransactionalToolOptions",
    "Undo",
    "UndoneCall",
    "Worker",
    "database_url",
    "enqueue",
    "enqueue_async",
    "events",
    "log_context",
    "register_converter",
    "write_chunk",
]
