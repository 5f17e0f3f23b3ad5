"""The web server's side of a chat. It keeps no state, so any process can serve any request."""

import contextlib
import hashlib
import itertools
import json
import time
import uuid
from collections.abc import AsyncIterator, Collection, Generator, Iterable, Iterator
from http import HTTPStatus
from typing import Any

from .. import streams
from .._agents.transcript import STEP
from .._values._values import Object, TooLarge, encode, plain_payload, without_none
from ..api import ApiError, Approval
from ..app import Task
from ..client import Client
from ..errors import HoldfastError
from ._history import Stored, position, read_events, read_state, read_turns
from ._turn import ID, IRREVERSIBLE, checked_message
from ._ui import Renderer, answer_message

STREAM_HEADERS = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-cache, no-transform",
    "X-Accel-Buffering": "no",
    "X-Vercel-AI-UI-Message-Stream": "v1",
}
"""The headers of a response whose body is a ChatStream."""
_STOP_SECONDS = 60
_REPLY_MS = 1000
_REFUSALS = {"too_large": HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "irreversible": HTTPStatus.CONFLICT}
_NOT_ACCEPTED = "The message was not accepted. Please reload the page."
_MAX_REASON = 200
_REASON = "the user of the chat"


class ChatError(HoldfastError):
    """A request was refused. Respond with the HTTP `status` and the message, which is meant for the user."""

    def __init__(self, status: int, detail: str) -> None:
        super().__init__(detail)
        self.status = status


class ChatStream:
    """The body of a response, as server-sent events. Iterate over it once, with `for` or `async for`."""

    def __init__(self, batches: Generator[list[Object]]) -> None:
        self._batches = batches

    def _encoded(self) -> Generator[list[bytes]]:
        with contextlib.closing(self._batches):
            for batch in self._batches:
                yield ["".join(f"data: {json.dumps(chunk)}\n\n" for chunk in batch).encode() or b":\n\n"]
        yield [b"data: [DONE]\n\n"]

    def __iter__(self) -> Iterator[bytes]:
        return (data for [data] in self._encoded())

    def __aiter__(self) -> AsyncIterator[bytes]:
        return streams.in_thread(self._encoded())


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
        An edit or regenerate() discards that message's turn and all later ones, unless one has sent a ledger call.
        """
        task = self.task_id(chat_id)
        match body:
            case {"trigger": "regenerate-message", "messages": [*_, message]} | {
                "messageId": str(),
                "messages": [*_, {"role": "user"} as message],
            }:
                return ChatStream(self._follow(task, self._start(task, message, context, uuid.uuid4().hex)))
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
        """Return the chat as UI messages, also those that wait. An unfinished last answer is left to resume()."""
        messages, turns = [], self._turns(self.task_id(chat_id))
        for turn in turns:
            messages.append(turn.message)
            if turn.has_ended or (turn.events and turn is not turns[-1]):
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
        for turn in read_turns(self._api, task):
            if turn.retry and turn.message["id"] == message_id and not turn.has_ended:
                self._stop(task, turn.key)
        deadline = time.monotonic() + _STOP_SECONDS
        while self._awaits_approval(task, message_id):
            if time.monotonic() > deadline:
                raise ChatError(HTTPStatus.GATEWAY_TIMEOUT, "the turn has yet to stop; reload the chat later")
            time.sleep(0.2)

    def _awaits_approval(self, task: str, turn: str) -> bool:
        match read_state(self._api, task):
            case {"state": {"turn": current, "status": "running"}} if current == turn:
                return any(one.task_id == task for one in self._api.approvals({"task": task}))
        return False

    def _stop(self, task: str, turn: str) -> None:
        with _unless_conflict():
            self._api.request("tasks", task, "signal", body=_signal(task, "stop", turn, turn))

    def _start(self, task: str, message: Any, context: object, retry: str | None = None) -> Stored:
        context = plain_payload(context)
        try:
            turn = Stored(checked_message(message), retry)
            payload = {"message": turn.message, "context": context} | without_none(retry=retry)
            body = _signal(task, "message", turn.key, payload) | {"handler": self._handler, "input": {}}
            encode("the message", body)
        except TooLarge:
            raise ChatError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "the message is too large") from None
        except ValueError as error:
            raise ChatError(HTTPStatus.BAD_REQUEST, str(error)) from None
        live = read_state(self._api, task)
        if _is_closed(live):
            raise ChatError(HTTPStatus.CONFLICT, f"the chat is closed, because its task is {live['status']}")
        # The task decides. This check only keeps a hopeless request from stopping a turn.
        turns = self._turns(task) if retry else []
        if any(one.sent for one in turns[position(turns, turn.message["id"]) :]):
            raise ChatError(HTTPStatus.CONFLICT, IRREVERSIBLE)
        is_busy = isinstance(live.get("state"), dict) and live["state"].get("status") == "running"
        # The message is sent first, so that a repeated old one stops nothing.
        if begun := self._request(task, body, 0 if is_busy else _REPLY_MS):
            return begun
        for earlier in itertools.takewhile(lambda one: one.key != turn.key, read_turns(self._api, task)):
            if not earlier.has_ended:
                self._stop(task, earlier.key)
        return self._request(task, body, _REPLY_MS) or turn

    def _request(self, task: str, body: Object, timeout_ms: int) -> Stored | None:
        with _unless_conflict():
            answer = self._api.request("tasks", task, "request", body=body | {"timeout_ms": timeout_ms})
            match answer.get("reply"):
                case {"error": detail, "code": code}:
                    raise ChatError(_REFUSALS.get(code, HTTPStatus.BAD_REQUEST), detail)
                case {"turn": _, **reply}:
                    retry = str(reply["retry"]) if reply.get("retry") else None
                    return Stored(body["payload"]["message"], retry, answer["run_id"])
            return None
        raise ChatError(HTTPStatus.CONFLICT, "the chat is closed, or the ID of the message was used for another")

    def _turns(self, task: str) -> list[Stored]:
        turns: list[Stored] = []
        for turn in read_turns(self._api, task):
            if turn.retry:
                del turns[position(turns, turn.message["id"]) :]
            turns.append(turn)
        return turns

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

    def _follow(self, task: str, turn: Stored, shown: int = 0) -> Generator[list[Object]]:
        view = Renderer(turn.message["id"], shown)
        yield [view.start()]
        begun = turn if turn.run_id else (yield from self._wait(task, turn.key, view))
        if begun is None:
            yield list(view.finish("failed", _NOT_ACCEPTED))
            return
        yield [*view.wait(None), *_applied(view, begun.events)]
        if view.ended:
            return
        with contextlib.closing(streams.follow(self._api, begun.run_id, None, False, "runs")) as batches:
            for batch in batches:
                chunks = [one for event in batch if not view.ended for one in self._render(task, begun, view, event)]
                # A wait begins in a pause, and lasts through the call's further attempts.
                if not view.ended and (batch if view.waiting else not batch):
                    chunks += self._check_outcomes(task, begun, view)
                yield chunks
                if view.ended:
                    return

    def _wait(self, task: str, key: str, view: Renderer) -> Generator[list[Object], None, Stored | None]:
        """Return the turn once it has begun, or None if it will not."""
        seen = None
        while True:
            with _unless_outage():
                if (live := read_state(self._api, task)) != seen:
                    turn = next((one for one in read_turns(self._api, task) if one.key == key), None)
                    if turn and turn.run_id:
                        return turn
                    if not turn or _is_closed(live):
                        return None
                    seen = live
            yield list(view.wait("turn"))
            time.sleep(1)

    def _check_outcomes(self, task: str, turn: Stored, view: Renderer) -> Iterator[Object]:
        """A task is not told that an outcome is unknown, so its stream cannot report that."""
        with _unless_outage():
            unknown = self._api.request("operations", query={"task": task})["items"]
            yield from view.wait("outcome" if any(call["run_id"] == turn.run_id for call in unknown) else None)

    def _render(self, task: str, turn: Stored, view: Renderer, event: streams.StreamEvent) -> Iterator[Object]:
        step = event.step or ""
        match event.type, event.data:
            case "chunk", {"type": "turn-end"}:
                pass  # it is not committed yet; the state or the end of the run follows
            case "chunk", {"index": int(index)} if step.startswith(STEP):
                if index > view.count:
                    yield from _applied(view, read_events(self._api, turn.run_id))
                if index == view.count:
                    yield from view.apply(event.data)
            case "chunk", {"type": "text" | "reasoning", "text": str()}:
                yield from view.preview(step, event.index or 0, event.data)
            case "reset", _:
                view.reset(step)
            case "state", {"turn": view.turn, "events": int(count), "status": status}:  # arrives even without Redis
                if event.data.get("retry") != turn.retry:  # the run has inherited it from a discarded turn
                    return
                if count > view.count:
                    yield from _applied(view, read_events(self._api, turn.run_id))
                if not view.ended:
                    yield from self._ask(task, view) if status == "running" else view.finish(status)
            case "end", _:
                yield from _applied(view, read_events(self._api, turn.run_id))
                yield from () if view.ended else view.finish("failed")

    def _ask(self, task: str, view: Renderer) -> Iterator[Object]:
        """useChat sends approvals only after a response has ended, so end it once only the user can move the turn on."""
        pending = self._approvals(task) if view.open_calls else []
        if pending and {one.step_id for one in pending} == view.open_calls:
            for one in pending:
                ids = {"approvalId": one.operation_id, "toolCallId": one.step_id}
                yield {"type": "tool-approval-request", **ids, "approvalDescriptor": one.request.get("arguments")}
            yield from view.finish("running")


def _is_closed(live: Object) -> bool:
    return live.get("status") in ("failed", "cancelled")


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


@contextlib.contextmanager
def _unless_outage() -> Iterator[None]:
    try:
        yield
    except ApiError as error:
        if error.status and error.status < HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
