"""Durable tasks as ordinary functions."""

from . import events
from ._replay import Handle, Retry
from ._values import Duration
from .app import App, Operation, Task, Tool
from .client import AsyncClient, Client, Submission
from .context import Context, SyncContext
from .errors import (
    ActionFailed,
    CallFailed,
    ChildFailed,
    Fail,
    HoldfastError,
    NotSent,
    Rejected,
    RetryAfter,
    SignalTimeout,
    StepFailed,
    TaskFailed,
)

__all__ = [
    "ActionFailed",
    "App",
    "AsyncClient",
    "CallFailed",
    "ChildFailed",
    "Client",
    "Context",
    "Duration",
    "Fail",
    "Handle",
    "HoldfastError",
    "NotSent",
    "Operation",
    "Rejected",
    "Retry",
    "RetryAfter",
    "SignalTimeout",
    "StepFailed",
    "Submission",
    "SyncContext",
    "Task",
    "TaskFailed",
    "Tool",
    "events",
]
