"""A shop whose routes, steps and tools share one pool of asynchronous connections."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI
from sqlalchemy import make_url
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import holdfast


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    cents: Mapped[int]


class Payment(Base):
    __tablename__ = "payments"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]
    cents: Mapped[int]


engine = create_async_engine(make_url(holdfast.database_url()).set(drivername="postgresql+asyncpg"))
Session = async_sessionmaker(engine, expire_on_commit=False)
app = holdfast.App()


async def price(order_id: int) -> int:
    async with Session() as db:
        return (await db.get_one(Order, order_id)).cents


@app.transactional_tool(Session)
async def book(op: holdfast.Operation, db: AsyncSession, order_id: int, cents: int) -> None:
    db.add(Payment(order_id=order_id, cents=cents))


@app.task
async def bill(ctx: holdfast.Context, order: dict[str, int]) -> int:
    cents = await ctx.step("price", price, order["id"])
    await ctx.call("book", book, order["id"], cents)
    return cents


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with engine.begin() as db:
        await db.run_sync(Base.metadata.create_all)
    try:
        async with app.connect_async():
            yield
    finally:
        await engine.dispose()


web = FastAPI(lifespan=lifespan)


@web.post("/orders")
async def place(cents: int) -> dict[str, int]:
    async with Session.begin() as db:
        db.add(order := Order(cents=cents))
        await db.flush()
        await holdfast.enqueue_async(db, bill, {"id": order.id})
    return {"id": order.id}
