"""The web server's side of a chat. It keeps no state, so any process can serve any request."""

import contextlib
import hashlib
import json
import time
from collections.abc import AsyncIterator, Collection, Generator, Iterable, Iterator
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from .. import streams
from .._agents.transcript import STEP
from .._values import Object, TooLarge, encode, plain_payload
from ..api import ApiError, Approval
from ..app import Task
from ..client import Client
from ..errors import HoldfastError
from ._turn import ID, checked_message
from ._ui import Renderer, answer_message

STREAM_HEADERS = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-cache, no-transform",
    "X-Accel-Buffering": "no",
    "X-Vercel-AI-UI-Message-Stream": "v1",
}
"""The headers of a response whose body is a ChatStream."""
_ACCEPT_SECONDS = 60
_POLL_MS = 5000
_MAX_REASON = 200
_REASON = "the user of the chat"


class ChatError(HoldfastError):
    """A request was refused. Respond with the HTTP `status` and the message, which is meant for the user."""

    def __init__(self, status: int, detail: str) -> None:
        super().__init__(detail)
        self.status = status


class ChatStream:
    """The body of a response, as server-sent events. Iterate over it once, with `for` or `async for`."""

    def __init__(self, batches: Generator[list[Object], None, None]) -> None:
        self._batches = batches

    def _encoded(self) -> Generator[list[bytes], None, None]:
        with contextlib.closing(self._batches):
            for batch in self._batches:
                yield ["".join(f"data: {json.dumps(chunk)}\n\n" for chunk in batch).encode() or b":\n\n"]
        yield [b"data: [DONE]\n\n"]

    def __iter__(self) -> Iterator[bytes]:
        return (data for [data] in self._encoded())

    def __aiter__(self) -> AsyncIterator[bytes]:
        return streams.in_thread(self._encoded())


@dataclass(frozen=True)
class _Stored:
    message: Object
    events: list[Object]
    run_id: str


class Chats:
    """Serves the chats of one chat_task to Vercel's useChat. Thread-safe; the methods block.

    The caller must check that the user owns `chat_id`. `user_approves` names the ledger tools, as AGENT-TOOL, whose
    calls that user may approve; others wait for an operator. The methods raise ChatError or ApiError.
    """

    def __init__(self, client: Client, task: Task[Any, Any] | str, *, user_approves: Collection[str] = ()) -> None:
        if not isinstance(client, Client) or isinstance(user_approves, str):
            raise TypeError('write Chats(holdfast.Client(), "TASK", user_approves=["AGENT-TOOL"])')
        self._client, self._api = client, client._need_api()
        self._handler, self._user_approves = task if isinstance(task, str) else task.name, set(user_approves)

    def task_id(self, chat_id: str) -> str:
        """Return "TASK:CHAT_ID", for commands such as cancel and erase."""
        if not isinstance(chat_id, str) or not ID.fullmatch(chat_id):
            raise ChatError(HTTPStatus.BAD_REQUEST, f"the ID of a chat must match {ID.pattern}")
        return f"{self._handler}:{chat_id}"

    def send(self, chat_id: str, body: Any, *, context: object = None) -> ChatStream:
        """Apply the last message of useChat's request `body`, and stream the answer.

        A user's message stops any earlier turn and starts one with `context`. An assistant's carries approvals.
        """
        task = self.task_id(chat_id)
        match body:
            case {"trigger": "regenerate-message"} | {"messageId": str(), "messages": [*_, {"role": "user"}]}:
                raise ChatError(HTTPStatus.BAD_REQUEST, "a turn cannot be edited or regenerated; send a new message")
            case {"messages": [*_, {"role": "assistant", "parts": list(parts), "metadata": dict(metadata)}]}:
                turn = next((one for one in self._turns(task) if one.message["id"] == metadata.get("turn")), None)
                if turn is None or not isinstance(metadata.get("events"), int):
                    raise ChatError(HTTPStatus.BAD_REQUEST, "the message belongs to no turn of this chat")
                self._decide(task, parts)
                return ChatStream(self._follow(task, turn, metadata["events"]))
            case {"messages": [*_, message]}:
                return ChatStream(self._follow(task, self._start(task, message, context)))
        raise ChatError(HTTPStatus.BAD_REQUEST, "the request has no messages")

    def messages(self, chat_id: str) -> list[Object]:
        """Return the chat as UI messages, without the answer that is still being written. A new chat has none."""
        messages = []
        for turn in self._turns(self.task_id(chat_id)):
            messages.append(turn.message)
            if turn.events[-1]["type"] == "turn-end":
                messages.append(answer_message(turn.message["id"], turn.events))
        return messages

    def resume(self, chat_id: str) -> ChatStream | None:
        """Stream the last answer from its start, because it may have ended since messages(). For None, send 204."""
        turns = self._turns(task := self.task_id(chat_id))
        return ChatStream(self._follow(task, turns[-1])) if turns else None

    def stop(self, chat_id: str, message_id: str) -> None:
        """Stop the turn that answers this message of the user. It does nothing if that turn has ended.

        It returns once no call of the turn can be approved any more.
        """
        if not isinstance(message_id, str) or not ID.fullmatch(message_id):
            raise ChatError(HTTPStatus.BAD_REQUEST, "name the ID of the user's message")
        self._stop(task := self.task_id(chat_id), message_id)
        deadline = time.monotonic() + _ACCEPT_SECONDS
        while self._awaits_approval(task, message_id):
            if time.monotonic() > deadline:
                raise ChatError(HTTPStatus.GATEWAY_TIMEOUT, "the turn has yet to stop; reload the chat later")
            time.sleep(0.2)

    def _awaits_approval(self, task: str, turn: str) -> bool:
        match self._state(task):
            case {"state": {"turn": current, "status": "running"}} if current == turn:
                return any(one.task_id == task for one in self._api.approvals({"task": task}))
        return False

    def _stop(self, task: str, turn: str) -> None:
        with _unless_conflict():
            self._api.request("tasks", task, "signal", body=_signal(task, "stop", turn, turn))

    def _state(self, task: str) -> Object:
        try:
            return dict(self._api.request("tasks", task, "state"))
        except ApiError as error:
            if error.code != "missing":
                raise
        return {}

    def _start(self, task: str, message: Any, context: object) -> _Stored:
        context = plain_payload(context)
        try:
            message = checked_message(message)
            body = _signal(task, "message", message["id"], {"message": message, "context": context})
            body |= {"handler": self._handler, "input": {}, "timeout_ms": _POLL_MS}
            encode("the message", body)
        except TooLarge:
            raise ChatError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "the message is too large") from None
        except ValueError as error:
            raise ChatError(HTTPStatus.BAD_REQUEST, str(error)) from None
        deadline, stopped = time.monotonic() + _ACCEPT_SECONDS, {message["id"]}
        while time.monotonic() < deadline:
            live = self._state(task)
            if live.get("status") in ("failed", "cancelled"):
                raise ChatError(HTTPStatus.CONFLICT, f"the chat is closed, because its task is {live['status']}")
            state = live["state"] if isinstance(live.get("state"), dict) else {}
            is_busy = state.get("status") == "running" and state.get("turn") not in stopped
            # The message is sent first, so that a repeated old one stops nothing.
            answer = self._request(task, body | {"timeout_ms": 0} if is_busy else body)
            match answer.get("reply"):
                case {"error": detail, "code": code}:
                    status = HTTPStatus.REQUEST_ENTITY_TOO_LARGE if code == "too_large" else HTTPStatus.BAD_REQUEST
                    raise ChatError(status, detail)
                case {"turn": _}:
                    return _Stored(message, [], answer["run_id"])
            if is_busy:
                self._stop(task, state["turn"])
                stopped.add(state["turn"])
            else:
                time.sleep(0.5)  # a full server does not wait
        raise ChatError(HTTPStatus.GATEWAY_TIMEOUT, "the message is stored and will be answered; reload the chat later")

    def _request(self, task: str, body: Object) -> Object:
        with _unless_conflict():
            return dict(self._api.request("tasks", task, "request", body=body))
        raise ChatError(HTTPStatus.CONFLICT, "the chat is closed, or the ID of the message was used for another")

    def _events(self, run_id: str) -> list[Object]:
        steps = self._api.request("runs", run_id, "steps")["items"]
        events = {e["index"]: e for step in steps if step["name"].startswith(STEP) for e in step["result"] or ()}
        return [events[index] for index in sorted(events)]

    def _turns(self, task: str) -> list[_Stored]:
        if not (run_id := self._state(task).get("run_id")):
            return []
        [run] = self._api.request("runs", run_id)["runs"]
        if isinstance(run["input"], str):
            raise ApiError(f"the history of {task} cannot be read: {run['input']}")
        turns = [_Stored(turn["message"], turn["events"], run_id) for turn in (run["input"] or {}).get("turns", ())]
        events = self._events(run_id)
        while (not events or events[0]["index"]) and run["run_id"] != run["first_run_id"]:  # a retry reuses steps
            [run] = self._api.request("runs", run["prev_run_id"])["runs"]
            events = [e for e in self._events(run["run_id"]) if not events or e["index"] < events[0]["index"]] + events
        return [*turns, _Stored(events[0]["message"], events, run_id)] if events and "message" in events[0] else turns

    def _approvals(self, task: str) -> list[Approval]:
        pending = self._api.approvals({"task": task}) if self._user_approves else ()
        return [one for one in pending if one.task_id == task and one.tool_name in self._user_approves]

    def _decide(self, task: str, parts: list[Any]) -> None:
        pending = {one.operation_id: one.request_digest for one in self._approvals(task)}
        for part in parts:
            match part:
                case {"approval": {"id": str(id), "approved": bool(approved), **rest}} if id in pending:
                    given = "".join(filter(str.isprintable, str(rest.get("reason") or "")[:_MAX_REASON]))
                    reason = f"{'approved' if approved else 'declined'} by {_REASON}" + (f": {given}" if given else "")
                    with _unless_conflict():  # the stream reports the decision that came first
                        (self._client.approve if approved else self._client.deny)(id, pending.pop(id), reason=reason)

    def _follow(self, task: str, turn: _Stored, shown: int = 0) -> Generator[list[Object], None, None]:
        view = Renderer(turn.message["id"], shown)
        yield [view.start(), *_applied(view, turn.events)]
        if view.ended:
            return
        with contextlib.closing(streams.follow(self._api, turn.run_id, None, False, "runs")) as batches:
            for batch in batches:
                yield [chunk for event in batch if not view.ended for chunk in self._render(task, turn, view, event)]
                if view.ended:
                    return

    def _render(self, task: str, turn: _Stored, view: Renderer, event: streams.StreamEvent) -> Iterator[Object]:
        step = event.step or ""
        match event.type, event.data:
            case "chunk", {"type": "turn-end"}:
                pass  # it is not committed yet; the state or the end of the run follows
            case "chunk", {"index": int(index)} if step.startswith(STEP):
                if index > view.count:
                    yield from _applied(view, self._events(turn.run_id))
                if index == view.count:
                    yield from view.apply(event.data)
            case "chunk", {"type": "text" | "reasoning", "text": str()}:
                yield from view.preview(step, event.index or 0, event.data)
            case "reset", _:
                yield from view.reset(step)
            case "state", {"turn": view.turn, "events": int(count), "status": status}:  # arrives even without Redis
                if count > view.count:
                    yield from _applied(view, self._events(turn.run_id))
                if not view.ended:
                    yield from self._ask(task, view) if status == "running" else view.finish(status)
            case "end", _:
                yield from _applied(view, self._events(turn.run_id))
                yield from () if view.ended else view.finish("failed")

    def _ask(self, task: str, view: Renderer) -> Iterator[Object]:
        """useChat sends approvals only after a response has ended, so end it once only the user can move the turn on."""
        pending = self._approvals(task) if view.open_calls else []
        if pending and {one.step_id for one in pending} == view.open_calls:
            for one in pending:
                ids = {"approvalId": one.operation_id, "toolCallId": one.step_id}
                yield {"type": "tool-approval-request", **ids, "approvalDescriptor": one.request.get("arguments")}
            yield from view.finish("running")


def _applied(view: Renderer, events: Iterable[Object]) -> Iterator[Object]:
    for event in events:
        yield from view.apply(event)


def _signal(task: str, name: str, turn: str, payload: object) -> Object:
    digest = hashlib.sha256(f"{task}/{turn}".encode()).hexdigest()[:32]
    return {"name": name, "payload": payload, "signal_id": f"{name}-{digest}", "reason": _REASON}


@contextlib.contextmanager
def _unless_conflict() -> Iterator[None]:
    try:
        yield
    except ApiError as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
