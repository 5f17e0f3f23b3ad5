"""Recognizes the errors of a request that never left the process."""

import socket

# By name, because the libraries are optional: httpx, requests, urllib3 and aiohttp. They raise these before they write.
_BEFORE_SENDING = frozenset(
    {
        *("ConnectError", "ConnectTimeout", "PoolTimeout", "NewConnectionError", "ConnectTimeoutError"),
        *("ClientConnectorError", "ConnectionTimeoutError", "SSLCertVerificationError"),
    }
)
_WRAPPERS = frozenset({"URLError", "MaxRetryError", "ConnectionError", "ModelRetry", "ToolFailed"})


def never_sent(error: BaseException | None) -> bool:
    """Only known wrappers are opened: a client that retries reports its last attempt, and an earlier one may have left."""
    while error is not None:
        if isinstance(error, ConnectionRefusedError | socket.gaierror):
            return True
        if any(cls.__name__ in _BEFORE_SENDING for cls in type(error).__mro__):
            return True
        if type(error).__name__ not in _WRAPPERS:
            return False
        error = error.__cause__ or error.__context__
    return False
