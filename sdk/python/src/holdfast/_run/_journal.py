"""What a run has recorded, and what it has yet to commit. See sdk/worker-protocol.md for the entries."""

import itertools
from collections import Counter, deque
from typing import Any

from .._values._json import stored
from .._values._values import Object, dumps
from . import _publish

PATCH = "$patch:"
_FORMAT = 3
_MAX_ITEMS = {"events": 100, "publish": 100, "intents": 1000, "undos": 1000, "journal": 2000}
MAX_BATCH_BYTES = 500_000  # leaves room for encryption under the default of max_body_bytes
_SMALL_ITEM_BYTES = 200


def _inherit(entries: list[Object]) -> list[Object]:
    """Return the entries of an ended run that its retry keeps."""
    reset = set(entries[-1].get("names", ())) if entries else set()
    kept = [e for e in entries if e["type"] in ("start", "done", "lost", "fired", "memo") and e["name"] not in reset]
    done = {entry["name"] for entry in kept if entry["type"] == "done"}
    return [{**entry, "inherited": True, "finished": entry["name"] in done} for entry in kept]


class Journal:
    def __init__(self, context: Object) -> None:
        self.starts: dict[str, Object] = {}  # recorded starts that the function has not reached
        self.patches: dict[str, Object] = {}  # the same for ctx.patched(), whose call may have been removed
        self.inherited_undos: dict[str, Object] = {}  # a retry need not reach these starts
        self.results: deque[Object] = deque()  # recorded results that it has not been given
        self.steps: dict[str, Object] = {}  # those results of steps that have `args`, by that field
        self.failed: set[str] = set()
        self.attempts: dict[str, Object] = {}
        self.lost: set[str] = set()  # races whose losing branches were stopped at once
        self.listening: set[str] = set()  # event waits that the pod has been told about in this run
        self.timers: dict[str, int] = {}  # the deadlines of foreign timers
        self.memos: dict[str, str] = {}
        self.resets = 0  # how often the function has failed in this run
        self.unsaved: deque[tuple[int, Object]] = deque()
        self._published = Counter(  # by earlier runs, also after the point from which this retry starts
            entry["value"]
            for row in context.get("journal") or ()
            if row["run_id"] != context["run_id"]
            for entry in row["entries"]
            if entry["type"] == "start" and entry["name"].startswith(_publish.NAME)
        )
        self._checkpoint: Object | None = None  # unsaved
        self._loaded = 0
        self._revision: int = context["revision"]
        self._written: list[Object] = []  # since that revision
        first = next((entry for row in context.get("journal") or () for entry in row["entries"]), None)
        self._format: int | None = first.get("format", 1) if first else None  # release 0.2.0 wrote none
        entries: list[Object] = []
        for run_id, rows in itertools.groupby(context.get("journal") or (), lambda row: row["run_id"]):
            entries.extend(entry for row in rows for entry in row["entries"])
            if run_id != context["run_id"]:
                entries = _inherit(entries)
        self._load(entries)

    @property
    def replaying(self) -> bool:
        return bool(self.results or self.starts)

    @property
    def checks_unused_work(self) -> bool:
        """False if a release before 0.11.0 began the run."""
        return (self._format or _FORMAT) >= _FORMAT

    def ordered(self, value: Any) -> Any:
        """Give a value from the pod the same key order with and without encryption. Older runs keep the order they saw."""
        return value if self._format == 1 else stored(value)

    def _load(self, entries: list[Object]) -> None:
        unfollowed: list[Object] = []
        for entry in entries:
            self._loaded += 1
            kind, entry = entry["type"], {**entry, "index": self._loaded}
            if kind == "reset":  # the pod deletes old ones
                self.resets = entry.get("count", self.resets + 1)
            if kind == "start" and entry["name"].startswith(PATCH):
                self.patches[entry["name"]] = entry
                unfollowed.append(entry)
                continue
            while unfollowed and kind in ("start", "done", "attempt"):
                unfollowed.pop().setdefault("next", entry["name"])
            if kind == "start":
                optional = entry["kind"] == "undo" and "inherited" in entry
                (self.inherited_undos if optional else self.starts)[entry["name"]] = entry
            elif kind == "attempt":
                self.attempts[entry["name"]] = entry
            elif kind == "listen":
                self.listening.add(entry["name"])
            elif kind == "memo":
                self.memos[entry["key"]] = entry["value"]
            elif kind == "timer":
                self.timers[entry["name"]] = entry["until"]
            elif kind == "lost" and not entry.get("late"):
                self.lost.add(entry["name"])
            elif kind in ("done", "lost", "fired"):
                self.results.append(entry)
                if "args" in entry:
                    self.steps[entry["args"]] = entry
                if "error" in entry:
                    self.failed.add(entry["name"])

    def published_earlier(self, digest: str) -> bool:
        """Return whether an earlier run published this message. Each such message answers one call."""
        self._published[digest] -= 1
        return self._published[digest] >= 0

    def catch_up(self, context: Object) -> bool:
        """Load what other processes have recorded. Return False if our own entries were not committed."""
        if context.get("since_epoch") != context["epoch"]:  # otherwise the lease never ended
            rows = (
                row
                for row in context.get("journal") or ()
                if row["run_id"] == context["run_id"] and row["revision"] > self._revision
            )
            entries = [entry for row in rows for entry in row["entries"]]
            ours, others = entries[: len(self._written)], entries[len(self._written) :]
            if context["revision"] <= self._revision or ours != self._written or (others and self.unsaved):
                return False
            self._load(others)
        self._revision, self._written = context["revision"], []
        return True

    def add(self, size: int | None = None, /, **fields: object) -> None:
        """Queue one item for each named list of a decision. They are committed together.

        `size` is the size of the item's payload in bytes, if the caller knows it.
        """
        size = len(dumps(fields).encode(errors="replace")) if size is None else size + _SMALL_ITEM_BYTES
        self.unsaved.append((size, fields))

    def set_state(self, value: object) -> None:
        if not self._checkpoint:
            self.add(0)
        self._checkpoint = {"$state": value}

    def discard(self) -> None:
        self.unsaved.clear()
        self._checkpoint = None

    def take(self) -> Object:
        """Remove and return as much unsaved work as one commit accepts."""
        batch: Object = {"consume": []}
        total, full = 0, False
        while self.unsaved and not full and (not total or total + self.unsaved[0][0] <= MAX_BATCH_BYTES):
            size, fields = self.unsaved.popleft()
            total += size
            for field, item in fields.items():
                items = batch.setdefault(field, [])
                items.append(item)
                full |= len(items) == _MAX_ITEMS.get(field)
        if self._checkpoint and not self.unsaved:  # a state must not precede the results that led to it
            batch["checkpoint"], self._checkpoint = self._checkpoint, None
        if "journal" in batch and not self._format:
            self._format = batch["journal"][0]["format"] = _FORMAT
        self._written.extend(batch.get("journal", ()))
        return batch
