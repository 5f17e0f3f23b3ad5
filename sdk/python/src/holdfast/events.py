"""Events on the results topic, as classes for `match` and isinstance()."""

from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import TYPE_CHECKING, Any

from ._values._values import Object
lazy from .api import ResultGone


@dataclass(frozen=True, repr=False)
class Event:
    """Any event. Types without a class of their own, such as run.taken_over, use this one."""

    type: str
    event_id: str
    tenant_id: str
    task_id: str
    run_id: str | None
    time: datetime
    omitted: Object | None
    """Set if the payload was too large for Kafka. Reading it then raises ResultGone; `holdfast show` has it."""
    raw: Object

    def __repr__(self) -> str:
        shown = (f"{name}={value!r}" for name, value in vars(self).items() if name != "raw")
        return f"{type(self).__name__}({', '.join(shown)})"

    if not TYPE_CHECKING:  # which would accept any attribute

        def __getattr__(self, name: str) -> Any:
            if name in self.__dataclass_fields__ and (omitted := vars(self).get("omitted")):
                raise ResultGone(f"the {name} of this event is too large for Kafka; read it with: {omitted['fetch']}")
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}", name=name, obj=self)


class RunStarted(Event):
    """A run was leased for the first time."""


@dataclass(frozen=True, repr=False)
class RunSucceeded(Event):
    output: Any = field(compare=False)


@dataclass(frozen=True, repr=False)
class RunContinued(Event):
    """The run ended with continue_as_new, and the task goes on in the run `continued_as`."""

    continued_as: str = field(compare=False)


@dataclass(frozen=True, repr=False)
class RunFailed(Event):
    failure: Any = field(compare=False)


@dataclass(frozen=True, repr=False)
class RunCancelled(Event):
    failure: Any = field(compare=False)


@dataclass(frozen=True, repr=False)
class SubmissionRejected(Event):
    failure: Any = field(compare=False)


class SubmissionDuplicate(Event):
    """The task existed already; `run_id` is its run."""


@dataclass(frozen=True, repr=False)
class RolledBack(Event):
    """The rollback of the run has ended. `rollback` counts and lists the calls that were undone or kept."""

    rollback: Object = field(compare=False)


@dataclass(frozen=True, repr=False)
class OperationChanged(Event):
    """A tool call succeeded, failed, was cancelled, became unknown, needs a decision or approval, or was approved."""

    operation: Object = field(compare=False)


@dataclass(frozen=True, repr=False)
class Emitted(Event):
    """Published by ctx.emit()."""

    data: Any = field(compare=False)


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
    event = cls(**values)
    if event.omitted:
        for name in values.keys() - record.keys() - Event.__dataclass_fields__.keys():
            del vars(event)[name]
    return event
