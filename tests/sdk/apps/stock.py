"""Reserves stock exactly once with SQLAlchemy; see docs/guides/database.md."""

from dataclasses import asdict, dataclass

from sqlalchemy import create_engine, make_url, text
from sqlalchemy.orm import Session

import holdfast

url = make_url(holdfast.database_url())
engine = create_engine(url.set(drivername="postgresql+psycopg"))
app = holdfast.App()


@dataclass
class Order:
    sku: str
    units: int


@app.transactional_tool(engine)
def reserve(op: holdfast.Operation, db: Session, order: Order) -> int:
    update = text("UPDATE stock SET units = units - :units WHERE sku = :sku AND units >= :units RETURNING units")
    left: int | None = db.scalar(update, asdict(order))
    if left is None:
        raise holdfast.Rejected("out of stock")
    return left


@app.task
async def fulfil(ctx: holdfast.Context, order: Order) -> int:
    return await ctx.call("reserve", reserve, order)


def place(order: Order) -> str:
    with engine.begin() as db:
        db.execute(text("INSERT INTO orders VALUES (:sku, :units)"), asdict(order))
        return holdfast.enqueue(db, fulfil, order).task_id
