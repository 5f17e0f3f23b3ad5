"""Notices an error that a pod would keep retrying, so that a test reports it instead of waiting."""

from collections import Counter

from .._values._values import Object

_MAX_ERRORS, _MAX_REQUESTED = 20, 1000


class Errors:
    """The failed attempts since the test began to wait."""

    def __init__(self) -> None:
        self.lasting: str | None = None
        self._counts: Counter[tuple[str, bool]] = Counter()

    def note(self, subject: str, failure: Object, *, requested: bool) -> None:
        self._counts[subject, requested] += 1
        if self._counts[subject, requested] >= (_MAX_REQUESTED if requested else _MAX_ERRORS):
            self.lasting = f"{subject} keeps failing: {failure['detail']}"
