"""Notes that a model request has got a successful response, which the provider bills even if the attempt then fails."""

from typing import Any

from .._run._replay import current_run
from .._run._steps import current_attempt


def note_response() -> None:
    """Count a failure of the calling attempt towards MAX_BILLED. Does nothing outside a model request."""
    run, attempt = current_run.get(), current_attempt.get()
    if run and attempt and (action := run.actions[attempt.step]).abortable:
        action.billed = True


async def _on_response(response: Any) -> None:
    if response.is_success:
        note_response()


def watch(client: object) -> None:
    """Observe the statuses that a client of OpenAI, Anthropic or the like gets. Its errors do not always tell."""
    http = getattr(client, "_client", None)
    hooks = getattr(http, "event_hooks", None)
    if hasattr(http, "aclose") and isinstance(hooks, dict) and _on_response not in hooks["response"]:
        hooks["response"].append(_on_response)
