"""Asks the HTTP API about waits that Kafka may never answer."""

import heapq
import itertools
import logging
import math
import threading
import time
from dataclasses import dataclass, field

from .. import events
from ..api import Api, ApiError, ResultGone, TaskNotFound
from ..errors import HoldfastError
from ._reader import Reader, Wait, settle

_NOT_FOUND_SECONDS = 5  # another process may have submitted the task a moment ago
_GONE_SECONDS = 60
_MIN_PAUSE_SECONDS = 0.125
_MAX_PAUSE_SECONDS = 8
_MAX_RUNS = 50  # of one request


@dataclass
class Poll:
    wait: Wait
    in_reader: bool
    began: float = field(default_factory=time.monotonic)
    withheld_since: float | None = None
    run_id: str | None = None
    """The task's latest run, while it is open."""

    def next_time(self) -> float:
        """The pause doubles with age. Each is a multiple of the shorter ones, so polls fall due together."""
        now, pause = time.monotonic(), _MIN_PAUSE_SECONDS
        while pause < _MAX_PAUSE_SECONDS and 2 * pause <= (now - self.began) / 4:
            pause *= 2
        return (math.floor(now / pause) + 1) * pause


class Poller:
    """Thread-safe. One thread, which ends when no wait is left.

    A task is looked up when its wait begins, and when its run has ended. In between, runs share their requests.
    """

    def __init__(self, api: Api, reader: Reader) -> None:
        self._api, self._reader = api, reader
        # Tasks to look up. A first request goes before later ones, so a web request does not queue behind long waits.
        self._first: dict[str, list[Poll]] = {}
        self._later: dict[str, list[Poll]] = {}
        self._due: list[tuple[float, int, Poll]] = []
        self._order = itertools.count()
        self._changed = threading.Condition()
        self._running = self._closed = False

    def add(self, poll: Poll) -> None:
        self._queue(poll, self._first if poll.wait.joined else None)

    def _queue(self, poll: Poll, lookups: dict[str, list[Poll]] | None = None) -> None:
        """Add a poll to `lookups`, or else pause it."""
        with self._changed:
            if self._closed:
                self._abandon(poll)
            if poll.wait.future.done():
                return
            if lookups is None:
                heapq.heappush(self._due, (poll.next_time(), next(self._order), poll))
            else:
                lookups.setdefault(poll.wait.task_id, []).append(poll)
            self._changed.notify()
            if not self._running:
                self._running = True
                threading.Thread(target=self._run, name="holdfast-api", daemon=True).start()

    def close(self) -> None:
        with self._changed:
            self._closed = True
            for poll in itertools.chain(*self._first.values(), *self._later.values(), (p for _, _, p in self._due)):
                self._abandon(poll)
            for queue in (self._first, self._later, self._due):
                queue.clear()
            self._changed.notify()

    @staticmethod
    def _abandon(poll: Poll) -> None:
        settle(poll.wait.future, HoldfastError("the client was closed during the wait"))

    def _run(self) -> None:
        while True:
            with self._changed:
                if lookups := self._first or self._later:
                    check, polls = self._look_up, lookups.pop(next(iter(lookups)))
                elif not self._due:
                    self._running = False
                    return
                elif (pause := self._due[0][0] - time.monotonic()) > 0:
                    self._changed.wait(pause)
                    continue
                else:
                    check, polls = self._check_runs, self._take_due()
            if polls := [poll for poll in polls if not poll.wait.future.done()]:
                try:
                    check(polls)
                except Exception as error:
                    for poll in polls:
                        self._fail(poll, error)

    def _take_due(self) -> list[Poll]:
        """Return due polls whose runs are known, and pass on the other due ones. The caller holds the lock."""
        polls: list[Poll] = []
        now = time.monotonic()
        while self._due and self._due[0][0] <= now and len(polls) < _MAX_RUNS:
            poll = heapq.heappop(self._due)[2]
            if poll.run_id:
                polls.append(poll)
            elif poll.withheld_since is None:
                # Until a request proves to be a duplicate, the database may still show the state before it.
                self._queue(poll, self._later if poll.wait.joined else None)
            elif now - poll.withheld_since <= _GONE_SECONDS:
                self._queue(poll)
            else:
                problem = (
                    f'task "{poll.wait.task_id}" has ended, but the API withholds its result (a mask or a viewer '
                    f"token) and it was not found in Kafka within {_GONE_SECONDS} s"
                )
                settle(poll.wait.future, ResultGone(problem))
        return polls

    def _check_runs(self, polls: list[Poll]) -> None:
        still_open = self._api.open_runs({poll.run_id for poll in polls if poll.run_id})
        for poll in polls:
            if poll.run_id not in still_open:
                poll.run_id = None  # a retry or continuation may have followed it
            self._queue(poll, None if poll.run_id else self._later)

    def _look_up(self, polls: list[Poll]) -> None:
        """The polls are for one task, and share the answer."""
        run = self._api.latest(polls[0].wait.task_id)
        is_open = run.status in ("pending", "running")
        record = None if is_open else self._api.ending(run.run_id, run.status)
        event = events.parse(record) if record else None
        for poll in polls:
            if event:
                settle(poll.wait.future, event)
            elif is_open:
                poll.run_id = run.run_id
            else:
                poll.withheld_since, poll.wait.has_timeout = time.monotonic(), True
                self._read_kafka(poll)
            self._queue(poll)

    def _fail(self, poll: Poll, error: Exception) -> None:
        if isinstance(error, ApiError):
            if not poll.in_reader:
                logging.getLogger("holdfast").warning(
                    "reading task %r from Kafka instead: %s", poll.wait.task_id, error
                )
                self._read_kafka(poll)
        elif not isinstance(error, TaskNotFound) or time.monotonic() - poll.began > _NOT_FOUND_SECONDS:
            settle(poll.wait.future, error)
        self._queue(poll)

    def _read_kafka(self, poll: Poll) -> None:
        if not poll.in_reader:
            poll.in_reader = True
            self._reader.add(poll.wait)
