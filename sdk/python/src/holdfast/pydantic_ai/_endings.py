"""Tells a stream that was cut short from the stream of a provider that sends no finish reason.

docs/reference/agents.md has the rules, which sdk/typescript/src/ai/endings.ts follows too.
"""

import contextvars
import enum
import re
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from pydantic_ai.models import StreamedResponse

from .._agents.task import log

_END_EVENT = re.compile(
    r'data: ?\[DONE\]|(event: ?|data: ?\{"type": ?")(message_stop|response\.(completed|incomplete))'
)
_CHAT_COMPLETIONS = "OpenAIStreamedResponse"
_WITH_END_EVENT = frozenset({"OpenAIResponsesStreamedResponse", "AnthropicStreamedResponse"})
_LOCAL = frozenset({"TestStreamedResponse", "FunctionStreamedResponse", "CompletedStreamedResponse"})
_ATTEMPTS_IN_DOUBT = 3

attempt: contextvars.ContextVar[tuple[int, int]] = contextvars.ContextVar("holdfast_attempt", default=(1, 1))
"""The number of the step's current attempt, and of its last one."""


class _Ending(enum.IntEnum):
    NOTHING = 0
    MARKER = 1
    REASON = 2


@dataclass
class _Habit:
    """The best ending that this process has accepted from a model, and how many worse ones it has seen in a row."""

    best: _Ending | None = None
    worse: int = 0
    has_warned: bool = False


_habits: defaultdict[tuple[str | None, ...], _Habit] = defaultdict(_Habit)


class Watch:
    """Create it before the stream is read."""

    def __init__(self, stream: StreamedResponse) -> None:
        self._stream, self._classes = stream, {cls.__name__ for cls in type(stream).__mro__}
        self._is_known = bool(self._classes & {_CHAT_COMPLETIONS, *_WITH_END_EVENT})
        self._saw_end: bool | None = None
        # The clients discard the end event. If they are rearranged, the token usage takes its place.
        decoder: Any = stream
        for name in ("_response", "source", "_decoder"):
            decoder = getattr(decoder, name, None)
        if decode := getattr(decoder, "decode", None):

            def watched(line: str) -> Any:
                self._saw_end = self._saw_end or bool(_END_EVENT.match(line))
                return decode(line)

            self._saw_end, decoder.decode = False, watched

    def _ending(self) -> _Ending:
        response = self._stream.get()
        placeholders = (None, "stop") if _CHAT_COMPLETIONS in self._classes else (None,)
        has_reason = response.finish_reason not in placeholders or "finish_reason" in (response.provider_details or {})
        if has_reason or response.state == "suspended" or self._classes & _LOCAL:
            return _Ending.REASON
        if self._saw_end is not None:
            return _Ending(self._saw_end)
        return _Ending(response.usage.output_tokens > 1 if self._is_known else response.state != "incomplete")

    def is_whole(self, *, strict: bool) -> bool:
        ending, stream = self._ending(), self._stream
        habit = _habits[type(stream).__name__, stream.provider_url, stream.model_name]
        if strict and ending < _Ending.REASON:
            return False
        # Some providers give a reason only for text, or only for tool calls.
        most = _Ending.MARKER if stream.get().tool_calls else _Ending.REASON
        if ending < min(most, _Ending.MARKER if habit.best is None else habit.best):
            if not ending and (habit.best or self._classes & _WITH_END_EVENT):
                return False
            habit.worse += 1
            number, last = attempt.get()
            if number < last and min(number, habit.worse) < _ATTEMPTS_IN_DOUBT:
                return False
            habit.has_warned = False
        if ending < _Ending.REASON and not habit.has_warned:
            habit.has_warned = True
            log.warning(
                "accepted a stream of %s without a finish reason, although it may have been cut short; set"
                " require_finish_reason=True to refuse such streams, or False to accept them at once",
                stream.model_name,
            )
        habit.best, habit.worse = max(habit.best or _Ending.NOTHING, min(ending, most)), 0
        return True
