"""Serves the page and the four routes of a chat."""

import logging
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any

from fastapi import Depends, FastAPI, Request, Response
from fastapi.responses import PlainTextResponse, StreamingResponse
from fastapi.staticfiles import StaticFiles

import holdfast
from holdfast.chat import STREAM_HEADERS, ChatError, Chats


def signed_in() -> str:
    """Stands in for the service's login."""
    return "demo"


web = FastAPI()
Account = Annotated[str, Depends(signed_in)]
chats = Chats(holdfast.Client(), "support", user_approves=["billing-pay_invoice"])


def owned(account: str, chat_id: object) -> str:
    """The stored ID begins with the owner's, so no request can reach another account's chat."""
    if not isinstance(chat_id, str) or "." in chat_id:
        raise ChatError(HTTPStatus.BAD_REQUEST, "the ID of a chat must be a string without dots")
    return f"{account}.{chat_id}"


@web.post("/api/chat")
def send(account: Account, body: dict[str, Any]) -> Response:
    stream = chats.send(owned(account, body.get("id")), body, context={"account": account})
    return StreamingResponse(stream, headers=STREAM_HEADERS)


@web.get("/api/chat/{chat_id}")
def messages(account: Account, chat_id: str) -> list[dict[str, Any]]:
    return chats.messages(owned(account, chat_id))


@web.get("/api/chat/{chat_id}/stream")
def resume(account: Account, chat_id: str) -> Response:
    stream = chats.resume(owned(account, chat_id))
    return StreamingResponse(stream, headers=STREAM_HEADERS) if stream else Response(status_code=HTTPStatus.NO_CONTENT)


@web.post("/api/chat/{chat_id}/stop/{message_id}")
def stop(account: Account, chat_id: str, message_id: str) -> None:
    chats.stop(owned(account, chat_id), message_id)


@web.exception_handler(ChatError)
def refuse(_: Request, error: ChatError) -> Response:
    return PlainTextResponse(str(error), error.status)


@web.exception_handler(holdfast.ApiError)
def unavailable(_: Request, error: holdfast.ApiError) -> Response:
    logging.getLogger(__name__).error("the chat is unavailable: %s", error)
    return PlainTextResponse("The chat is unavailable. Please reload the page.", HTTPStatus.SERVICE_UNAVAILABLE)


web.mount("/", StaticFiles(directory=Path(__file__).with_name("public"), html=True))
