"""Serves the page, and relays a task's stream and approvals. A real service would check who owns the task."""

import contextlib
import json
import uuid
from collections.abc import AsyncIterator
from http import HTTPStatus
from pathlib import Path
from typing import Annotated

from fastapi import FastAPI, Header, HTTPException
from fastapi.responses import FileResponse, StreamingResponse
from pydantic import BaseModel, Field

import holdfast

client: holdfast.AsyncClient


@contextlib.asynccontextmanager
async def connected(_: FastAPI) -> AsyncIterator[None]:
    global client
    async with holdfast.AsyncClient() as client:
        yield


web = FastAPI(lifespan=connected)


class Question(BaseModel):
    text: str = Field(min_length=1, max_length=10_000)


class Decision(BaseModel):
    operation_id: str
    request_digest: str
    approved: bool


@web.get("/")
def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))


@web.post("/chats")
async def ask(question: Question) -> str:
    task_id = f"chat-{uuid.uuid4()}"
    await client.submit("chat", {"account": "demo", "text": question.text}, task_id=task_id)
    return task_id


@web.get("/chats/{task_id}/stream")
async def stream(task_id: str, last_event_id: Annotated[str | None, Header()] = None) -> StreamingResponse:
    async def events() -> AsyncIterator[str]:
        async for event in client.stream(task_id, after=last_event_id):
            data = json.dumps({"step": event.step, "index": event.index, "data": event.data})
            yield f"id: {event.position}\nevent: {event.type}\ndata: {data}\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


@web.get("/chats/{task_id}/answer")
async def answer(task_id: str) -> str:
    try:
        submission = await client.task(task_id)
        return str(await submission)
    except holdfast.TaskFailed as error:
        raise HTTPException(HTTPStatus.CONFLICT, str(error)) from None


@web.get("/chats/{task_id}/approvals")
async def approvals(task_id: str) -> list[dict[str, object]]:
    return [
        {"operation_id": one.operation_id, "request_digest": one.request_digest, "arguments": one.request["arguments"]}
        for one in await client.approvals(task_id=task_id)
    ]


@web.post("/decisions")
async def decide(decision: Decision) -> None:
    try:
        if decision.approved:
            await client.approve(decision.operation_id, decision.request_digest, reason="approved by the customer")
        else:
            await client.deny(decision.operation_id, decision.request_digest, reason="the customer declined")
    except holdfast.ApiError as error:
        raise HTTPException(HTTPStatus.CONFLICT, str(error)) from None
