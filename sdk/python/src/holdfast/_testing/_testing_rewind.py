"""The test runner's model of how the pod rewinds a journal for a retry (schemas/messages/journal.c)."""

import itertools
from collections.abc import Collection, Mapping

from .._tools._requests import stored_name
from .._values._values import Object


def _inherited(journal: list[Object]) -> list[Object]:
    """Return the entries that a retry of the last run keeps, and that run's marks of a response to a failure."""
    kept: list[Object] = []
    for _, rows in itertools.groupby(journal, lambda row: row["run_id"]):
        entries = [entry for row in rows for entry in row["entries"]]
        reset = set(entries[-1].get("names", ())) if entries else set()
        kept = [entry for entry in kept if entry["type"] != "response"] + entries
        kept = [
            e for e in kept if e["type"] in ("start", "done", "lost", "fired", "response") and e["name"] not in reset
        ]
    return kept


def before_kept_rollback(journal: list[Object], steps: Collection[str], stands: Mapping[str, bool]) -> set[str]:
    """Return the actions up to the last rollback request that precedes `steps` and is followed by work that stands.

    `stands` has that fact for each call, child and undo.
    """
    entries = [entry for entry in _inherited(journal) if entry["type"] != "response"]
    request_end, kept_end, forgotten = 0, 0, False
    for i, entry in enumerate(entries):
        name, succeeded = entry["name"], entry["type"] == "done" and "error" not in entry
        forgotten |= name in steps
        undo = stored_name(name + ".undo")
        if succeeded and not forgotten and name.startswith("holdfast.rollback:"):
            request_end = i + 1
        elif succeeded and stands.get(undo, True) if entry.get("kind") == "step" else stands.get(name):
            kept_end = request_end
    return {entry["name"] for entry in entries[:kept_end]}


def _reported_failures(entries: list[Object], notices: Collection[str]) -> set[str]:
    """Return the failures after which only notices began, and what began after them."""
    cut, reported = len(entries), False
    for i, entry in reversed(list(enumerate(entries))):
        type, kind = entry["type"], entry.get("kind")
        if entry["name"] in notices:
            reported |= type == "start"
        elif "error" in entry:
            cut = i if reported else cut
        elif type in ("response", "lost") or kind == "step" or (type == "start" and kind not in ("event", "value")):
            break
    return {entry["name"] for entry in entries[cut:] if entry["type"] != "done" or "error" in entry}


def rewind(
    journal: list[Object], steps: Collection[str], notices: Collection[str], *, interrupted: bool = False
) -> Object:
    """Return the reset entry that forgets the earliest of `steps` and every action that began later.

    If the run was `interrupted`, it also forgets the failures after which the function began nothing.
    """
    entries = _inherited(journal)
    steps = {*steps, *(entry["value"] for entry in entries if entry.get("kind") == "undo" and entry["name"] in steps)}
    actions = (entry["name"] for entry in entries if entry["type"] != "response")
    kept = set(itertools.takewhile(lambda name: name not in steps, actions))
    kept |= {entry["name"] for entry in entries if entry.get("kind") == "undo" and entry["value"] in kept}
    for entry in reversed(entries) if interrupted else ():
        if entry["type"] != "done" or (entry["kind"] == "step" and "error" not in entry):
            break
        if "error" in entry:
            kept.discard(entry["name"])
    kept -= _reported_failures(_last_replay(journal)[0], notices)
    repeated = {entry["name"] for entry in _last_replay(journal)[0] if entry["type"] == "done"} - kept
    kept -= {entry["name"] for entry in entries if entry.get("kind") == "undo" and entry["value"] in repeated}
    names = {entry["name"] for row in journal for entry in row["entries"] if "name" in entry}
    return {"type": "reset", "names": sorted(names - kept)}


def _last_replay(journal: list[Object]) -> tuple[list[Object], set[str], set[str]]:
    """Return the entries that the function last had, the names that a retry keeps, and those with an undo."""
    while_running = list(itertools.dropwhile(lambda row: not _named(row), reversed(journal)))[::-1]
    entries = _inherited(while_running[:-1] + [row | {"entries": _named(row)} for row in while_running[-1:]])
    kept = {entry["name"] for entry in _inherited(journal) if entry["type"] != "response"}
    undoable = {entry["value"] for entry in entries if entry.get("kind") == "undo" and "value" in entry}
    return entries, kept, undoable


def standing_step(journal: list[Object], remains: Mapping[str, bool]) -> str | None:
    """Return a forgotten step that has succeeded, and whose undo `remains` in the ledger."""
    entries, kept, undoable = _last_replay(journal)
    steps = (e["name"] for e in entries if e.get("kind") == "step" and "error" not in e and e["name"] not in kept)
    return next((name for name in steps if name in undoable and remains.get(stored_name(f"{name}.undo"))), None)


def forgotten_signal(journal: list[Object]) -> str | None:
    """Return a signal that the function has received, and that a retry does not keep."""
    kept = {entry["name"] for entry in _inherited(journal)}
    done = (e for row in journal for e in row["entries"] if e["type"] == "done" and "error" not in e)
    waits = (entry["name"] for entry in done if entry["name"].startswith("$signal:") and entry["name"] not in kept)
    return next((name.removeprefix("$signal:") for name in waits), None)


def _named(row: Object) -> list[Object]:
    return [entry for entry in row["entries"] if "name" in entry]
