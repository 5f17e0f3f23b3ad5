"""Model requests as steps."""

import contextlib
import contextvars
import copy
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, NoReturn

import openai
from agents import (
    Model,
    ModelBehaviorError,
    ModelProvider,
    ModelResponse,
    OpenAIChatCompletionsModel,
    OpenAIResponsesModel,
    Usage,
    UserError,
)
from openai.types.responses import Response

from .._agents import billing, transcript
from .._agents.account import is_account_error, waits_for_account
from .._agents.task import NO_FINISH_REASON, task_run, warn_of_retries, write_text
from .._run._actions import Retry
from .._values._values import Duration, Object
from ..context import Context
from ..errors import Fail, ModelBusy

_TRANSIENT = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.CONFLICT, HTTPStatus.TOO_MANY_REQUESTS)
_MAX_RETRY_AFTER_S = 3600
_DELTAS = {"response.output_text.delta": "text", "response.reasoning_summary_text.delta": "reasoning"}


@dataclass
class Progress:
    """Of one call of DurableAgent.run()."""

    id: str
    provider: ModelProvider
    pure: set[str]
    last_step: str = "$memo"
    call_ids: set[str | None] = field(default_factory=set)


progress: contextvars.ContextVar[Progress] = contextvars.ContextVar("holdfast_openai_run")


def _requiring_finish_reason(model: OpenAIChatCompletionsModel) -> Model:
    """The SDK makes this check only for OpenAI's own address, and has no public way to see the chunks."""

    async def checked(stream: Any) -> AsyncIterator[Any]:
        finished = False
        async with stream:
            async for chunk in stream:
                finished |= any(choice.finish_reason for choice in chunk.choices)
                yield chunk
        if not finished:
            raise ConnectionError(NO_FINISH_REASON)

    async def fetch(*args: Any, **kwargs: Any) -> Any:
        response, stream = await model._fetch_response(*args, **kwargs)
        billing.note_response()
        return response, checked(stream)

    own = copy.copy(model)
    vars(own)["_fetch_response"] = fetch
    return own


def _classified(error: openai.APIStatusError, *, waits: bool) -> Exception:
    may_pass = error.status_code in _TRANSIENT or (waits and is_account_error(error.status_code, error.body))
    if error.status_code < HTTPStatus.INTERNAL_SERVER_ERROR and not may_pass:
        return Fail(str(error), reason="exception", data={"status_code": error.status_code})
    seconds = error.response.headers.get("retry-after", "")
    return ModelBusy(min(int(seconds), _MAX_RETRY_AFTER_S), str(error)) if seconds.isdecimal() else error


def _record(id: str | None, output: list[Any], usage: Any) -> Object:
    counts = {name: getattr(usage, name, 0) for name in ("input_tokens", "output_tokens", "total_tokens")}
    for name in ("input_tokens_details", "output_tokens_details"):
        if details := getattr(usage, name, None):
            counts[name] = details.model_dump(mode="json")
    items = [item.model_dump(mode="json", exclude_unset=True, by_alias=True) for item in output]
    return {"id": id, "output": items, "usage": counts}


def _with_new_call_ids(record: Object, input: str | list[Object]) -> Object:
    """Some providers number the calls of each response from the start. The SDK needs IDs that are unique in a run."""
    seen = progress.get().call_ids | {item.get("call_id") for item in input if isinstance(item, dict)}
    for item in record["output"]:
        if item["type"] == "function_call":
            base = item["call_id"] = item.get("call_id") or "call"
            count = 1
            while item["call_id"] in seen:
                count += 1
                item["call_id"] = f"{base}_{count}"
            seen.add(item["call_id"])
    return record


def _text(record: Object, kind: str, field: str) -> str:
    parts = [part for item in record["output"] if item["type"] == kind for part in item.get(field) or ()]
    return "".join(part.get("text") or part.get("refusal") or "" for part in parts)


class DurableModel(Model):
    def __init__(
        self,
        agent: str,
        model: Model | str | None,
        stream: bool,
        retry: Retry,
        timeout: Duration | None,
        require_finish_reason: bool,
    ) -> None:
        self._require_finish_reason = require_finish_reason
        self._agent, self._model, self._stream, self._retry, self._timeout = agent, model, stream, retry, timeout

    async def _request(self, *args: Any, **kwargs: Any) -> Object:
        model = self._model if isinstance(self._model, Model) else progress.get().provider.get_model(self._model)
        if not any(cls is not Model and cls.__module__.startswith("agents.") for cls in type(model).__mro__):
            warn_of_retries(type(model))  # only the SDK's own models obey its retry setting
        billing.watch(getattr(model, "_client", None))
        # With other classes, a truncated stream could not be told from a whole one.
        if not self._stream or not isinstance(model, OpenAIResponsesModel | OpenAIChatCompletionsModel):
            whole = await model.get_response(*args, **kwargs)
            billing.note_response()
            return _record(whole.response_id, whole.output, whole.usage)
        streaming: Any = model
        if self._require_finish_reason and isinstance(model, OpenAIChatCompletionsModel):
            streaming = _requiring_finish_reason(model)
        async with contextlib.aclosing(streaming.stream_response(*args, **kwargs)) as events:
            async for event in events:
                billing.note_response()
                if event.type in _DELTAS:
                    write_text(self._agent, _DELTAS[event.type], event.delta)
                elif event.type == "response.completed":
                    return _record(event.response.id, event.response.output, event.response.usage)
        billing.note_response()
        raise ConnectionError(NO_FINISH_REASON)

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        waits = waits_for_account()

        async def attempt():  # type: ignore[no-untyped-def]  # an annotation would convert the result
            transcript.begin_draft(handle._action)
            try:
                record = transcript.well_formed(await self._request(*args, **kwargs))
                return _with_new_call_ids(record, kwargs.get("input", ""))
            except openai.APIStatusError as error:
                raise _classified(error, waits=waits) from None
            except ModelBehaviorError:
                billing.note_response()
                raise
            except UserError as error:
                raise Fail(str(error), reason="invalid_use") from error

        handle = Context(task_run()).step(f"{self._agent}:model", attempt, retry=self._retry, timeout=self._timeout)
        handle._action.abortable = True
        record = await handle
        progress.get().call_ids.update(item.get("call_id") for item in record["output"])
        step = progress.get().last_step = handle._action.name
        text, reasoning = _text(record, "message", "content"), _text(record, "reasoning", "summary")
        await transcript.responded(self._agent, step, text, reasoning)
        response = Response.construct(**record)
        return ModelResponse(response.output, Usage(requests=1, **dict(response.usage or ())), record["id"])

    def stream_response(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise Fail("use DurableAgent.run(), which writes the model's text to the run's stream", reason="invalid_use")
