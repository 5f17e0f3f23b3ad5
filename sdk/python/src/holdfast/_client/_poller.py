"""Asks the HTTP API about waits that Kafka may never answer."""

import heapq
import itertools
import logging
import threading
import time
from dataclasses import dataclass, field

from .. import events
from ..api import Api, ApiError, ResultGone, TaskNotFound
from ..errors import HoldfastError
from ._reader import Reader, Wait, settle

_NOT_FOUND_SECONDS = 5  # another process may have submitted the task a moment ago
_GONE_SECONDS = 60
_MAX_PAUSE_SECONDS = 10


@dataclass
class Poll:
    wait: Wait
    in_reader: bool
    began: float = field(default_factory=time.monotonic)
    withheld_since: float | None = None


class Poller:
    """Thread-safe. One thread, which ends when no wait is left."""

    def __init__(self, api: Api, reader: Reader) -> None:
        self._api, self._reader = api, reader
        self._due: list[tuple[float, int, Poll]] = []
        self._order = itertools.count()
        self._changed = threading.Condition()
        self._running = self._closed = False

    def add(self, poll: Poll, delay: float = 0) -> None:
        with self._changed:
            if self._closed:
                self._abandon(poll)
                return
            # A first request goes before repeated ones, so a web request does not queue behind long waits.
            heapq.heappush(self._due, (delay and time.monotonic() + delay, next(self._order), poll))
            self._changed.notify()
            if not self._running:
                self._running = True
                threading.Thread(target=self._run, name="holdfast-api", daemon=True).start()

    def close(self) -> None:
        with self._changed:
            self._closed = True
            for _, _, poll in self._due:
                self._abandon(poll)
            self._due.clear()
            self._changed.notify()

    @staticmethod
    def _abandon(poll: Poll) -> None:
        settle(poll.wait.future, HoldfastError("the client was closed during the wait"))

    def _run(self) -> None:
        while True:
            with self._changed:
                while self._due and (pause := self._due[0][0] - time.monotonic()) > 0:
                    self._changed.wait(pause)
                if not self._due:
                    self._running = False
                    return
                poll = heapq.heappop(self._due)[2]
                same = [poll] + [p for due, _, p in self._due if not due and p.wait.task_id == poll.wait.task_id]
            if not poll.wait.future.done():
                self._check(poll, same)

    def _check(self, poll: Poll, same: list[Poll]) -> None:
        wait, age = poll.wait, time.monotonic() - poll.began
        try:
            # Until a request proves to be a duplicate, the database may still show the state before it.
            if wait.joined and (event := self._ending(poll)):
                for other in same:
                    settle(other.wait.future, event)
        except TaskNotFound as error:
            if age > _NOT_FOUND_SECONDS:
                settle(wait.future, error)
        except ApiError as error:
            if not poll.in_reader:
                logging.getLogger("holdfast").warning("reading task %r from Kafka instead: %s", wait.task_id, error)
                self._read_kafka(poll)
        except Exception as error:
            settle(wait.future, error)
        if not wait.future.done():
            self.add(poll, min(max(0.1, age / 4), _MAX_PAUSE_SECONDS))

    def _ending(self, poll: Poll) -> events.Event | None:
        if poll.withheld_since is not None:
            if time.monotonic() - poll.withheld_since > _GONE_SECONDS:
                raise ResultGone(
                    f'task "{poll.wait.task_id}" has ended, but the API withholds its result (a mask or a viewer '
                    f"token) and it was not found in Kafka within {_GONE_SECONDS} s"
                )
            return None
        run = self._api.latest(poll.wait.task_id)
        if run.status in ("pending", "running"):
            return None
        if record := self._api.ending(run.run_id, run.status):
            return events.parse(record)
        poll.withheld_since, poll.wait.has_timeout = time.monotonic(), True
        self._read_kafka(poll)
        return None

    def _read_kafka(self, poll: Poll) -> None:
        if not poll.in_reader:
            poll.in_reader = True
            self._reader.add(poll.wait)
