"""Tells a provider's errors of the account, which pass once it is repaired, from errors of the request."""

import re
from http import HTTPStatus

from . import transcript

_STATUSES = (HTTPStatus.UNAUTHORIZED, HTTPStatus.PAYMENT_REQUIRED, HTTPStatus.FORBIDDEN)
# Anthropic and Google send these with the status 400.
_MESSAGES = re.compile("credit balance is too low|reached your specified (workspace )?API usage limits|API_KEY_INVALID")


def waits_for_account() -> bool:
    """In a chat, the user is waiting, and the next message tries again."""
    return transcript.current.get() is None


def is_account_error(status: int, body: object) -> bool:
    return status in _STATUSES or _MESSAGES.search(str(body)) is not None
