"""What a run has recorded, and what it has yet to commit. See docs/WORKER-PROTOCOL.md for the entries."""

import itertools
from collections import deque

from ._values import MAX_PAYLOAD_BYTES, Object, dumps

_MAX_ITEMS = {"events": 100, "intents": 1000, "journal": 2000}


def _inherit(entries: list[Object]) -> list[Object]:
    """Return the entries of an ended run that its retry keeps."""
    reset = set(entries[-1].get("names", ())) if entries else set()
    kept = [entry for entry in entries if entry["type"] in ("start", "done") and entry["name"] not in reset]
    done = {entry["name"] for entry in kept if entry["type"] == "done"}
    # An unfinished call may change its request. The database refuses that if the call had an effect.
    return [entry if entry["name"] in done else {**entry, "digest": None} for entry in kept]


class Journal:
    def __init__(self, context: Object) -> None:
        self.starts: dict[str, Object] = {}  # recorded starts that the function has not reached
        self.results: deque[Object] = deque()  # recorded results that it has not been given
        self.failed: set[str] = set()
        self.attempts: dict[str, Object] = {}
        self.unsaved: deque[Object] = deque()
        self._revision: int = context["revision"]
        self._written: list[Object] = []  # since that revision
        entries: list[Object] = []
        for run_id, rows in itertools.groupby(context.get("journal", ()), lambda row: row["run_id"]):
            entries.extend(entry for row in rows for entry in row["entries"])
            if run_id != context["run_id"]:
                entries = _inherit(entries)
        self._load(entries)

    @property
    def replaying(self) -> bool:
        return bool(self.results or self.starts)

    def _load(self, entries: list[Object]) -> None:
        for entry in entries:
            if entry["type"] == "start":
                self.starts[entry["name"]] = entry
            elif entry["type"] == "attempt":
                self.attempts[entry["name"]] = entry
            elif entry["type"] == "done":
                self.results.append(entry)
                if "error" in entry:
                    self.failed.add(entry["name"])

    def catch_up(self, context: Object) -> bool:
        """Load what other processes have recorded. Return False if our own entries were not committed."""
        rows = (
            row
            for row in context.get("journal", ())
            if row["run_id"] == context["run_id"] and row["revision"] > self._revision
        )
        entries = [entry for row in rows for entry in row["entries"]]
        if self.unsaved or context["revision"] <= self._revision or entries[: len(self._written)] != self._written:
            return False
        self._load(entries[len(self._written) :])
        self._revision, self._written = context["revision"], []
        return True

    def add(self, **fields: object) -> None:
        """Queue one item for each named list of a decision. They are committed together."""
        self.unsaved.append(fields)

    def take(self) -> Object:
        """Remove and return as much unsaved work as one commit accepts."""
        batch: Object = {"consume": []}
        size = 0
        while self.unsaved and all(len(batch.get(field, ())) < limit for field, limit in _MAX_ITEMS.items()):
            item_size = len(dumps(self.unsaved[0]).encode())
            if size and size + item_size > MAX_PAYLOAD_BYTES:
                break
            size += item_size
            for field, item in self.unsaved.popleft().items():
                batch.setdefault(field, []).append(item)
        self._written.extend(batch.get("journal", ()))
        return batch
