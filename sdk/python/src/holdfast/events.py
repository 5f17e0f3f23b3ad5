"""Events on the results topic, as classes for `match` and isinstance()."""

from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import Any

from ._values._values import Object


@dataclass(frozen=True)
class Event:
    """Any event. Types without a class of their own, such as run.taken_over, use this one."""

    type: str
    event_id: str
    tenant_id: str
    task_id: str
    run_id: str | None
    time: datetime
    omitted: Object | None
    """Set if the payload was too large for Kafka; `holdfast show` has it."""
    raw: Object = field(repr=False)


class RunStarted(Event):
    """A run was leased for the first time."""


@dataclass(frozen=True)
class RunSucceeded(Event):
    output: Any


@dataclass(frozen=True)
class RunContinued(Event):
    """The run ended with continue_as_new, and the task goes on in the run `continued_as`."""

    continued_as: str


@dataclass(frozen=True)
class RunFailed(Event):
    failure: Any


@dataclass(frozen=True)
class RunCancelled(Event):
    failure: Any


@dataclass(frozen=True)
class SubmissionRejected(Event):
    failure: Any


class SubmissionDuplicate(Event):
    """The task existed already; `run_id` is its run."""


@dataclass(frozen=True)
class RolledBack(Event):
    """The rollback of the run has ended. `rollback` counts and lists the calls that were undone or kept."""

    rollback: Object


@dataclass(frozen=True)
class OperationChanged(Event):
    """A tool call succeeded, failed, was cancelled, became unknown, needs approval or was approved; see `type`."""

    operation: Object


@dataclass(frozen=True)
class Emitted(Event):
    """Published by ctx.emit()."""

    data: Any


_CLASSES: dict[str, type[Event]] = {
    "run.started": RunStarted,
    "run.succeeded": RunSucceeded,
    "run.continued": RunContinued,
    "run.failed": RunFailed,
    "run.cancelled": RunCancelled,
    "submission.rejected": SubmissionRejected,
    "submission.duplicate": SubmissionDuplicate,
    "submission.rolled_back": RolledBack,
    "run.": Event,
    "submission.": Event,
    "operation.": OperationChanged,
}


def parse(record: Object) -> Event:
    """Convert the decoded value of a results record."""
    family, dot, _ = record["type"].partition(".")
    cls = _CLASSES.get(record["type"]) or _CLASSES.get(family + dot, Emitted)
    values: Object = {f.name: record.get(f.name) for f in fields(cls)}
    values.update(time=datetime.fromisoformat(record["time"]), raw=record)
    return cls(**values)
