"""The task of a chat. Each run answers one message, and passes the history to the next run."""

import logging
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn, Unpack

from .. import _json, _loop
from .._agents import transcript
from .._live import Request
from .._values import Duration, Object
from ..app import App, Task
from ..context import Context
from ..errors import Fail
from ..options import TaskOptions
from ._trim import size, trimmed
from ._turn import ID, Turn, checked_message, dump, load

log = logging.getLogger("holdfast")
Answer = Callable[[Context, Turn], Awaitable[object]]
_ANSWER_BYTES = 50_000  # left free when a message is accepted
_MAX_EARLY_STOPS = 20


def _refuse(ctx: Context, request: Request[Any], code: str, detail: str) -> None:
    log.warning("chat %s refused a message: %s", ctx.task_id, detail)
    request.reply({"error": detail, "code": code})


def _accept(ctx: Context, request: Request[Any], turns: list[Object]) -> Turn | None:
    payload = request.payload
    if isinstance(payload, str):
        payload = {"message": {"id": ctx.uuid(), "role": "user", "parts": [{"type": "text", "text": payload}]}}
    try:
        message = checked_message(payload.get("message") if isinstance(payload, dict) else None)
    except ValueError as error:
        _refuse(ctx, request, "invalid", str(error))
        return None
    if any(turn["message"]["id"] == message["id"] for turn in turns):
        _refuse(ctx, request, "invalid", f"the message {message['id']} has been answered already")
    elif size(message) > (limit := _json.MAX_PAYLOAD_BYTES - _ANSWER_BYTES):
        _refuse(ctx, request, "too_large", f"the message exceeds {limit} bytes; send a smaller one")
    else:
        request.reply({"turn": message["id"], "run_id": ctx.run_id})
        return Turn(message, payload.get("context"), load(trimmed(ctx.task_id, turns, message)))
    return None


def _no_state(_: object) -> NoReturn:
    raise Fail("the readers of a chat need its state; use turn.show() in place of set_state()", reason="invalid_use")


async def _take_turn(ctx: Context, answer: Answer, turn: Turn, stops: list[str]) -> None:
    id = turn.message["id"]
    record = transcript.Transcript(Context(ctx._run), id)
    vars(ctx)["set_state"] = _no_state
    turn.events = record.events

    async def answering() -> str:
        transcript.current.set(record)
        try:
            await answer(ctx, turn)
        except Exception:
            log.exception("turn %s of chat %s failed", id, ctx.task_id)
            if branch := _loop.branch.get():  # what it has left running, as gather() does, starts nothing more
                ctx._run._cut([branch])
            return "failed"
        return "done"

    async def stopping() -> str:
        while (named := await ctx.signal("stop")) != id:
            if isinstance(named, str) and ID.fullmatch(named):  # its message may still be in the mailbox
                stops.append(named)
        return "stopped"

    record.add("turn-start", turn=id, message=turn.message)
    await record.publish("start")
    turn.status = "stopped" if id in stops else (await ctx.race(stop=stopping(), answer=answering()))[1]
    if turn.status != "done":
        turn.note = await record.settle()
    record.add("turn-end", turn=id, status=turn.status)
    await record.publish("end", status=turn.status)


async def _run(ctx: Context, answer: Answer, input: Object) -> NoReturn:
    turns, stops = input.get("turns", []), input.get("stops", [])
    if turn := _accept(ctx, await ctx.request("message"), turns):
        await _take_turn(ctx, answer, turn, stops)
        turns = trimmed(ctx.task_id, [dump(one) for one in (*turn.history, turn)])
    ctx.continue_as_new({"$chat": 1, "turns": turns, "stops": stops[-_MAX_EARLY_STOPS:]})


def chat_task(
    app: App, name: str | None = None, *, timeout: Duration | None = None, **options: Unpack[TaskOptions]
) -> Callable[[Answer], Task[Any, Any]]:
    """Register `async def function(ctx, turn)` as a chat. It is called for each message, as a task function.

    An exception fails only that turn. The options are those of @app.task, but `on_diverged` defaults to "wait".
    """
    if not isinstance(app, App):
        raise TypeError("chat_task takes the application, as in @chat_task(app)")
    options.setdefault("on_diverged", "wait")

    def register(answer: Answer) -> Task[Any, Any]:
        async def chat(ctx: Context, input: Any) -> None:
            await _run(ctx, answer, input)

        return app.task(name or answer.__name__, timeout=timeout, **options)(chat)

    return register
