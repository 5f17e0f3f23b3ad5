"""The shop of the incidents benchmark, written as the guides advise, with no option for retries."""

import os
from pathlib import Path

import httpx
from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

import holdfast

FIELD = "id"  # the bad deploy changes this
app = holdfast.App()
engine = create_engine(os.environ["SHOP_DATABASE"])
http = httpx.Client(base_url=os.environ["PROVIDER"], timeout=8, trust_env=False)
keyed_tool = app.tool(capability="idempotency_key", retention="23h", replays_errors=True)
if os.environ["HOLDFAST_WORKER_ROLE"] == "serve":
    Path(os.environ["PID_FILE"]).write_text(str(os.getpid()))


def post(path: str, order_id: str, key: str = "") -> None:
    try:
        response = http.post(path, content=order_id, headers={"Idempotency-Key": key})
    except (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout) as error:
        raise holdfast.NotSent(repr(error)) from error
    if response.status_code in (401, 403, 429):
        raise holdfast.NotSent(f"HTTP {response.status_code}")
    if response.status_code in (400, 402, 422):
        raise holdfast.Rejected("declined", replayed="idempotent-replayed" in response.headers)
    response.raise_for_status()


@keyed_tool
def charge(op: holdfast.Operation, order_id: str) -> None:
    post("/charge", order_id, op.key)


@keyed_tool
def refund(op: holdfast.Operation, order_id: str) -> None:
    post("/refund", order_id, op.key)


@keyed_tool
def ship(op: holdfast.Operation, order_id: str) -> None:
    post("/ship", order_id, op.key)


@app.tool()
def mail(op: holdfast.Operation, order_id: str) -> None:
    post("/mail", order_id)


@app.transactional_tool(engine)
def book(op: holdfast.Operation, db: Session, order_id: str) -> None:
    db.execute(text("INSERT INTO sales VALUES (:id)"), {"id": order_id})


def read_bonus() -> int:
    with engine.connect() as db:
        return int(db.scalar(text("SELECT 1")))


@app.task
async def order(ctx: holdfast.Context, placed: dict[str, str]) -> None:
    try:
        await ctx.call("charge", charge, placed["id"], undo=holdfast.Undo(refund, placed["id"]))
    except holdfast.CallFailed:
        return
    await ctx.call("ship", ship, placed["id"])
    await ctx.step("bonus", read_bonus)
    await ctx.call("book", book, placed[FIELD])
    if placed["receipt"]:
        await ctx.call("receipt", mail, placed["id"])


@app.entity(key_by="/customer", initial=0)
async def loyalty(ctx: holdfast.Context, points: int, placed: dict[str, str]) -> int:
    return points + await ctx.step(placed[FIELD], read_bonus)
