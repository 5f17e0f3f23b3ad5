"""Serves the page and the four routes of a chat. A real service would check that the user owns `chat_id`."""

import logging
from http import HTTPStatus
from pathlib import Path
from typing import Any

from fastapi import FastAPI, Request, Response
from fastapi.responses import PlainTextResponse, StreamingResponse
from fastapi.staticfiles import StaticFiles

import holdfast
from holdfast.chat import STREAM_HEADERS, ChatError, Chats

web = FastAPI()
chats = Chats(holdfast.Client(), "support", user_approves=["billing-pay_invoice"])


@web.post("/api/chat")
def send(body: dict[str, Any]) -> Response:
    stream = chats.send(body.get("id", ""), body, context={"account": "demo"})
    return StreamingResponse(stream, headers=STREAM_HEADERS)


@web.get("/api/chat/{chat_id}")
def messages(chat_id: str) -> list[dict[str, Any]]:
    return chats.messages(chat_id)


@web.get("/api/chat/{chat_id}/stream")
def resume(chat_id: str) -> Response:
    stream = chats.resume(chat_id)
    return StreamingResponse(stream, headers=STREAM_HEADERS) if stream else Response(status_code=HTTPStatus.NO_CONTENT)


@web.post("/api/chat/{chat_id}/stop/{message_id}")
def stop(chat_id: str, message_id: str) -> None:
    chats.stop(chat_id, message_id)


@web.exception_handler(ChatError)
def refuse(_: Request, error: ChatError) -> Response:
    return PlainTextResponse(str(error), error.status)


@web.exception_handler(holdfast.ApiError)
def unavailable(_: Request, error: holdfast.ApiError) -> Response:
    logging.getLogger(__name__).error("the chat is unavailable: %s", error)
    return PlainTextResponse("The chat is unavailable. Please reload the page.", HTTPStatus.SERVICE_UNAVAILABLE)


web.mount("/", StaticFiles(directory=Path(__file__).with_name("public"), html=True))
