"""Tells whether a model's stream ended with a finish reason."""

from pydantic_ai.models import StreamedResponse

_CHAT_COMPLETIONS = "OpenAIStreamedResponse"
_LOCAL = frozenset({"TestStreamedResponse", "FunctionStreamedResponse", "CompletedStreamedResponse"})


def has_finish_reason(stream: StreamedResponse) -> bool:
    classes, response = {cls.__name__ for cls in type(stream).__mro__}, stream.get()
    placeholders = (None, "stop") if _CHAT_COMPLETIONS in classes else (None,)
    has_reason = response.finish_reason not in placeholders or "finish_reason" in (response.provider_details or {})
    return has_reason or response.state == "suspended" or bool(classes & _LOCAL)
