"""The work that a task function has started."""

import asyncio
import contextvars
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from .. import errors
from .._values._annotations import Declared
from .._values._values import MAX_RETRY_MS, Duration, Object, milliseconds
from .._worker._lingering import Jobs
from ._loop import Branch

NO_LIMIT = 2**31 - 1  # the max_attempts of a run that has no limit
MAX_BILLED = 3  # after so many failed attempts that got a model's response, a step waits for an operator
_REPORTED_ATTEMPT = 3


@dataclass(frozen=True)
class Retry:
    """How often a step is attempted. The delay doubles after each failure, with jitter.

    `attempts` defaults to the run's limit, usually none.
    """

    attempts: int | None = None
    delay: Duration = "1s"
    max_delay: Duration = "1h"

    def __post_init__(self) -> None:
        if self.attempts is not None and self.attempts < 1:
            raise ValueError("attempts must be at least 1")
        milliseconds(self.delay)
        milliseconds(self.max_delay)


def is_reported(attempt: int, limit: int) -> bool:
    """Return whether this failed attempt goes to Sentry: the last one or, without a limit, the third."""
    return attempt == _REPORTED_ATTEMPT if limit == NO_LIMIT else attempt >= limit


def allows_probe(retry: Retry, limit: int, error: BaseException) -> bool:
    """Return whether the pod may end this backoff early. The default first delay of a model request is 2 s."""
    is_default = milliseconds(retry.delay) <= milliseconds("2s") and milliseconds(retry.max_delay) == milliseconds("1h")
    return is_default and limit == NO_LIMIT and not isinstance(error, errors.RetryAfter)


def backoff_ms(retry: Retry, failures: int, error: BaseException) -> int:
    if isinstance(error, errors.RetryAfter):
        return error.delay_ms
    longest = min(milliseconds(retry.delay) << min(failures, 30), milliseconds(retry.max_delay), MAX_RETRY_MS)
    return random.randint(longest // 2, longest)


@dataclass(eq=False, slots=True)
class Action:
    """Something that the task function started: a step, call, child, sleep, signal wait, event or recorded value."""

    name: str
    kind: str
    index: int
    branch: Branch | None
    function: Callable[..., Any] | None = None  # its return annotation types the result
    intent: Object | None = None
    notice: bool = False  # the tool of this call is known to only notify
    size: int = 0  # of the intent, in bytes
    arguments: str | None = None  # of a step; see _step_order.py
    signal: str | None = None
    payload: Declared | None = None  # the type of the signal's payload
    as_request: Callable[[Any, Object], Any] | None = None  # makes the result from the payload and its entry
    until: int | None = None
    recorded: bool = False  # its start was found in the journal
    detached: bool = False
    abandoned: bool = False  # the function has stopped waiting for it
    withdrawn: bool = False  # the pod was asked to cancel it if it waits for approval
    cancelled: bool = False  # by ctx.cancel()
    given_up: bool = False  # a call is withdrawn as if it had lost a race, even while it is awaited
    abortable: bool = False  # a step's attempt is cancelled once nothing wants its result
    billed: bool = False  # the latest attempt of this model request has got a successful response
    used: bool = False  # the function has awaited or raced it
    observed: bool = False  # the function has received the result
    done: bool = False
    value: Any = None
    error: errors.ActionFailed | None = None
    order: tuple[int, bool, int] = (0, False, 0)  # the result's time in microseconds, whether it is a timer, a sequence
    position: int = 0  # how many actions existed when the function received the result
    waiters: dict[asyncio.Future[None], Branch | None] = field(default_factory=dict)

    def unwanted_call(self, leaving: bool) -> bool:
        """True for a call or child that a losing branch started, unless it is detached or other code awaits it.

        Once the function is `leaving`, by its return or a rollback, a handle that it stopped waiting for counts too.
        """
        lost = (self.branch and self.branch.lost) or (leaving and self.abandoned)
        return bool(self.intent and (self.given_up or (lost and not self.waiters)) and not self.detached)

    @property
    def wanted(self) -> bool:
        """False for the work of a losing branch, unless something awaits it again."""
        return bool(self.waiters) or not (self.abandoned or (self.branch and self.branch.lost))

    @property
    def is_unused_step(self) -> bool:
        """True for an unfinished step that was neither awaited, raced, cancelled nor detached."""
        return (
            self.kind == "step" and self.wanted and not (self.done or self.waiters or self.cancelled or self.detached)
        )


@dataclass(eq=False)
class Step:
    action: Action
    execute: Callable[[], Awaitable[Any]]
    retry: Retry
    timeout_ms: int | None
    context: contextvars.Context
    task: asyncio.Task[None] | None = None  # the attempt that is executing
    threads: Jobs = field(default_factory=Jobs)  # of that attempt
    timer: asyncio.TimerHandle | None = None
    started_at: float = 0.0  # monotonic
