"""The task of a chat. Each run answers one message, and passes the history to the next run."""

import functools
import logging
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn, Unpack

from .._agents import transcript
from .._run import _loop
from .._run._live import Request
from .._values import _json
from .._values._values import Duration, Object, without_none
from .._worker import _sentry
from ..app import App, Task
from ..context import Context
from ..errors import Fail, StepFailed, describe, unwrap
from ..options import TaskOptions
from ._trim import size, trimmed
from ._turn import IRREVERSIBLE, Turn, checked_message, dump, has_sent, is_id, load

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
    retry = payload.get("retry")
    kept = next((index for index, turn in enumerate(turns) if turn["message"]["id"] == message["id"]), len(turns))
    if retry is not None and not is_id(retry):
        _refuse(ctx, request, "invalid", "retry must have the form of a message's ID")
    elif turns[kept:] and not retry:
        _refuse(ctx, request, "invalid", f"the message {message['id']} has been answered already")
    elif any(map(has_sent, turns[kept:])):
        _refuse(ctx, request, "irreversible", IRREVERSIBLE)
    elif size(message) > (limit := _json.MAX_PAYLOAD_BYTES - _ANSWER_BYTES):
        _refuse(ctx, request, "too_large", f"the message exceeds {limit} bytes; send a smaller one")
    else:
        request.reply(without_none(turn=message["id"], run_id=ctx.run_id, retry=retry))
        turn = Turn(message, payload.get("context"), load(trimmed(ctx.task_id, turns[:kept], message)))
        turn._retry = retry
        return turn
    return None


def _no_state(_: object) -> NoReturn:
    raise Fail("the readers of a chat need its state; use turn.show() in place of set_state()", reason="invalid_use")


def _report(ctx: Context, error: Exception) -> None:
    run = ctx._run
    if run.context.get("can_fail_link"):
        run.link_failure = describe(error)
    if not isinstance(unwrap(error), StepFailed) and not run.is_repeating():  # a step reports its own exception
        _sentry.report(error, run.context)


@functools.cache
def _warn_of_deletion(task: str) -> None:
    log.warning("chat %s deletes from turn.history, which the page shows; turn.window limits only the model", task)


async def _take_turn(ctx: Context, answer: Answer, turn: Turn, stops: list[str]) -> None:
    id = turn.message["id"]
    key, names = turn._retry or id, without_none(turn=id, retry=turn._retry)
    record = transcript.Transcript(Context(ctx._run), names)
    vars(ctx)["set_state"] = _no_state
    turn.events = record.events

    async def answering() -> str:
        transcript.current.set(record)
        try:
            await answer(ctx, turn)
        except Exception as error:
            log.exception("turn %s of chat %s failed", id, ctx.task_id)
            _report(ctx, error)
            if branch := _loop.branch.get():  # what it has left running, as gather() does, starts nothing more
                ctx._run._cut([branch])
            return "failed"
        return "done"

    async def stopping() -> str:
        while (named := await ctx.signal("stop")) != key:
            if is_id(named):  # its message may still be in the mailbox
                stops.append(named)
        return "stopped"

    record.add("turn-start", **names, message=turn.message)
    await record.publish("start")
    turn.status = "stopped" if key in stops else (await ctx.race(stop=stopping(), answer=answering()))[1]
    if turn.status == "stopped":
        record.keep_drafts()
    if turn.status != "done":
        turn.note = await record.settle()
    record.add("turn-end", turn=id, status=turn.status)
    await record.publish("end", status=turn.status)
    turn._sent = record.has_sent()


async def _run(ctx: Context, answer: Answer, input: Object) -> NoReturn:
    turns, stops = input.get("turns", []), input.get("stops", [])
    if turn := _accept(ctx, await ctx.request("message"), turns):
        earlier = len(turn.history)
        await _take_turn(ctx, answer, turn, stops)
        if len(turn.history) < earlier:
            _warn_of_deletion(ctx._run.context["handler"])
        turns = trimmed(ctx.task_id, [dump(one) for one in (*turn.history, turn)])
    ctx.continue_as_new({"$chat": 1, "turns": turns, "stops": stops[-_MAX_EARLY_STOPS:]})


def chat_task(
    app: App, name: str | None = None, *, timeout: Duration | None = None, **options: Unpack[TaskOptions]
) -> Callable[[Answer], Task[Any, Any]]:
    """Register `async def function(ctx, turn)` as a chat. It is called for each message, as a task function.

    An exception fails only that turn's run. The options are those of @app.task, but `on_diverged`
    defaults to "wait", and `max_attempts` to 3 because a user is waiting.
    """
    if not isinstance(app, App):
        raise TypeError("chat_task takes the application, as in @chat_task(app)")
    options.setdefault("on_diverged", "wait")
    options.setdefault("max_attempts", 3)

    def register(answer: Answer) -> Task[Any, Any]:
        async def chat(ctx: Context, input: Any) -> None:
            await _run(ctx, answer, input)

        return app.task(name or answer.__name__, timeout=timeout, **options)(chat)

    return register
