"""Reads the turns of a chat from the API: the finished ones, the current one, and those in the mailbox."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field

from .._agents.transcript import STEP
from .._values._values import Object
from ..api import Api, ApiError
from ._turn import checked_message, has_sent, is_id


@dataclass(frozen=True)
class Stored:
    message: Object
    retry: str | None
    run_id: str = ""
    """Empty while the message waits."""
    events: list[Object] = field(default_factory=list)
    sent: bool = False

    @property
    def key(self) -> str:
        """Tells the turn from others that answer the same message. The signal `stop` takes it."""
        return self.retry or self.message["id"]

    @property
    def has_ended(self) -> bool:
        return bool(self.events) and self.events[-1]["type"] == "turn-end"


def position(turns: list[Stored], message_id: str) -> int:
    """Return how many of the turns remain if this message is edited or regenerated."""
    return next((index for index, turn in enumerate(turns) if turn.message["id"] == message_id), len(turns))


def read_state(api: Api, task: str) -> Object:
    try:
        return dict(api.request("tasks", task, "state"))
    except ApiError as error:
        if error.code != "missing":
            raise
    return {}


def read_events(api: Api, run_id: str) -> list[Object]:
    steps = api.request("runs", run_id, "steps")["items"]
    events = {e["index"]: e for step in steps if step["name"].startswith(STEP) for e in step["result"] or ()}
    return [events[index] for index in sorted(events)]


def _waiting_signals(api: Api, task: str) -> Iterator[Object]:
    # A longer page leaves out the payloads after a large one.
    query = {"task": task, "name": "message", "state": "waiting", "limit": 1}
    while True:
        page = api.request("signals", query=query)
        yield from page["items"]
        if not page["next_cursor"]:
            return
        query["cursor"] = page["next_cursor"]


def _begun(api: Api, task: str, run: Object) -> Iterator[Stored]:
    run_id, sent = run["run_id"], any(call["may_have_been_sent"] for call in run["operations"])
    if isinstance(run["input"], str):
        raise ApiError(f"the history of {task} cannot be read: {run['input']}")
    for turn in (run["input"] or {}).get("turns", ()):
        yield Stored(turn["message"], turn.get("retry"), run_id, turn["events"], has_sent(turn))
    events = read_events(api, run_id)
    while (not events or events[0]["index"]) and run["run_id"] != run["first_run_id"]:  # a retry reuses steps
        [run] = api.request("runs", run["prev_run_id"])["runs"]
        events = [e for e in read_events(api, run["run_id"]) if not events or e["index"] < events[0]["index"]] + events
    if events and "message" in events[0]:
        yield Stored(events[0]["message"], events[0].get("retry"), run_id, events, sent)


def read_turns(api: Api, task: str) -> list[Stored]:
    """Return the turns in order, with those that an unfinished edit replaces."""
    if not (run_id := read_state(api, task).get("run_id")):
        return []
    # A message moves from the mailbox to a run and then into its events. Reading in that order cannot miss it.
    waiting = list(_waiting_signals(api, task))
    while run_id:
        found = api.request("runs", run_id)
        run_id = found["runs"][0]["continued_as"]
    turns = {turn.key: turn for turn in _begun(api, task, found["runs"][0])}
    for signal in (*(one for one in found["signals"] if one["state"] == "consumed"), *waiting):
        match signal:
            case {"name": "message", "payload": {"message": message, **rest}}:
                with contextlib.suppress(ValueError):  # the task will refuse it
                    turn = Stored(checked_message(message), str(rest["retry"]) if is_id(rest.get("retry")) else None)
                    turns.setdefault(turn.key, turn)
    return list(turns.values())
