"""The progress that steps and plain jobs save for their next attempt."""

import asyncio
import concurrent.futures
import json
from collections.abc import Generator
from typing import Any

from .._values._values import Object, decode, dumps

PLAIN_JOB = "$task"


class Save:
    """Completes with True once the value is durable, or with False if its attempt has ended."""

    def __init__(self) -> None:
        self.future: concurrent.futures.Future[bool] = concurrent.futures.Future()
        self.future.set_running_or_notify_cancel()  # a cancelled waiter does not withdraw it

    def __await__(self) -> Generator[Any]:
        if not (yield from asyncio.wrap_future(self.future).__await__()):
            raise asyncio.CancelledError

    def block_unless_async(self) -> None:
        if asyncio._get_running_loop() is None and not self.future.result():
            raise asyncio.CancelledError


class Progress:
    """Only get() is thread-safe."""

    def __init__(self) -> None:
        self._texts: dict[str, str] = {}
        self.unsent: Object = {}
        self._waiting: list[Save] = []
        self._committing: list[Save] = []

    def load(self, context: Object) -> None:
        self._texts = {step: dumps(value) for step, value in context.get("progress", {}).items()}

    def get(self, step: str) -> Any:
        return decode(None, json.loads(self._texts.get(step, "null")))

    def add(self, step: str, text: str, save: Save) -> None:
        self._texts[step], self.unsent[step] = text, json.loads(text)
        self._waiting.append(save)

    def take(self) -> Object:
        taken, self.unsent = self.unsent, {}
        self._committing += self._waiting
        self._waiting = []
        return taken

    def settle(self, *, durable: bool) -> None:
        if not durable:
            self.take()
        while self._committing:
            self._committing.pop().future.set_result(durable)
