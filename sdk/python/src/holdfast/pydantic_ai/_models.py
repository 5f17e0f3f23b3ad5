"""Prepares a model for one attempt of a step: no retries of its own, and no truncated stream as an answer."""

import contextlib
import contextvars
import copy
import functools
from collections.abc import AsyncIterator, Iterator
from typing import Any

from pydantic_ai import ModelAPIError, ModelResponse, UnexpectedModelBehavior
from pydantic_ai.models import Model, StreamedResponse
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.wrapper import WrapperModel

from .._agents import billing
from .._agents.task import NO_FINISH_REASON, warn_of_retries
from ._endings import has_finish_reason

_is_requesting = contextvars.ContextVar("holdfast_model_request", default=False)


@contextlib.contextmanager
def _requesting() -> Iterator[None]:
    before = _is_requesting.get()
    _is_requesting.set(True)
    try:
        yield
    except UnexpectedModelBehavior:
        billing.note_response()
        raise
    finally:
        _is_requesting.set(before)  # a stream may be closed in another context, where a token is invalid


def _needs_retry(**_: object) -> bool | None:
    """botocore follows the first handler that does not return None."""
    return False if _is_requesting.get() else None


@functools.cache
def _with_own_client(cls: type) -> type:
    return type(cls.__name__, (cls,), {"client": None, "__module__": cls.__module__})  # hides the property


def without_retries(model: Model) -> Model:
    """Return a copy, because the application may use the model or its client elsewhere."""
    own: Any = copy.copy(model)
    client: Any = getattr(model, "client", None)
    billing.watch(client)
    if isinstance(model, FallbackModel):
        own.models = [without_retries(one) for one in model.models]
    elif isinstance(model, WrapperModel):
        own.wrapped = without_retries(model.wrapped)
    elif getattr(client, "max_retries", 0) and hasattr(client, "with_options"):
        own.__class__ = _with_own_client(own.__class__)
        own.client = client.with_options(max_retries=0)
    else:
        if events := getattr(getattr(client, "meta", None), "events", None):  # a boto3 client cannot be copied
            events.register_first("needs-retry.bedrock-runtime", _needs_retry, unique_id="holdfast")
        elif client is not None and getattr(client, "max_retries", None) != 0:
            warn_of_retries(client.__class__)
        return model
    return own  # type: ignore[no-any-return]


class Attempt(WrapperModel):
    def __init__(self, model: Model, require_finish_reason: bool) -> None:
        super().__init__(without_retries(model))
        self._require_finish_reason = require_finish_reason

    async def __aenter__(self) -> Attempt:
        return self  # the model's owner opens and closes it

    async def __aexit__(self, *_: object) -> None:
        return None

    async def request(self, *args: Any, **kwargs: Any) -> ModelResponse:
        with _requesting():
            response = await super().request(*args, **kwargs)
        billing.note_response()
        return response

    @contextlib.asynccontextmanager
    async def request_stream(self, *args: Any, **kwargs: Any) -> AsyncIterator[StreamedResponse]:
        with _requesting():
            async with super().request_stream(*args, **kwargs) as stream:
                billing.note_response()
                yield stream
        if self._require_finish_reason and not has_finish_reason(stream):
            raise ModelAPIError(self.model_name, NO_FINISH_REASON)
