"""A FastAPI service that submits tasks, reports their status and returns their results.

Start `holdfast up app.py --pods 2`, then `uvicorn app:web` in the same directory.
"""

import asyncio
from http import HTTPStatus

from fastapi import FastAPI, HTTPException
from pydantic import BaseModel

import holdfast

app = holdfast.App()


class Document(BaseModel):
    text: str


@app.task
async def count_words(ctx: holdfast.Context, document: Document) -> int:
    return await ctx.step("count", lambda: len(document.text.split()))


web = FastAPI()
_clients: list[holdfast.AsyncClient] = []


def client() -> holdfast.AsyncClient:
    # Workers import this file too, and need no client.
    if not _clients:
        _clients.append(holdfast.AsyncClient())
    return _clients[0]


@web.put("/counts/{task_id}", status_code=HTTPStatus.ACCEPTED)
async def submit(task_id: str, document: Document) -> None:
    await client().submit(count_words, document, task_id=task_id)


@web.get("/counts/{task_id}")
async def status(task_id: str) -> holdfast.RunInfo:
    try:
        return await client().status(task_id)
    except holdfast.TaskNotFound as error:
        raise HTTPException(HTTPStatus.NOT_FOUND, str(error)) from None


@web.get("/counts/{task_id}/result")
async def result(task_id: str) -> int:
    try:
        return int(await asyncio.wait_for(await client().task(task_id), 20))
    except holdfast.TaskNotFound as error:
        raise HTTPException(HTTPStatus.NOT_FOUND, str(error)) from None
    except holdfast.TaskFailed as error:
        raise HTTPException(HTTPStatus.CONFLICT, str(error)) from None
    except TimeoutError:
        raise HTTPException(HTTPStatus.GATEWAY_TIMEOUT, "the task has not finished; ask again") from None
