"""The tasks of the guides on order, debounce and batches. The tools return what they received."""

from dataclasses import dataclass

import holdfast

app = holdfast.App()


@dataclass
class Product:
    id: str
    cents: int


@app.tool
async def save(op: holdfast.Operation, product: Product) -> int:
    return product.cents


@app.tool
async def save_all(op: holdfast.Operation, products: list[Product]) -> int:
    return len(products)


@app.task(key_by="/id", stop_on_failure=True)
async def update(ctx: holdfast.Context, product: Product) -> int:
    return await ctx.call("save", save, product)


@app.task(key_by="/id", key_rate_limit=30, key_rate_period_ms=60_000)
async def announce(ctx: holdfast.Context, product: Product) -> int:
    return await ctx.call("save", save, product)


@app.task(key_by="/id", debounce_ms=2000, debounce_max_ms=60_000)
async def reindex(ctx: holdfast.Context, product: Product) -> int:
    return await ctx.call("save", save, product)


@app.batch(batch_size=100, batch_wait_ms=500)
async def load(ctx: holdfast.Context, products: list[Product]) -> list[str | Exception]:
    await ctx.call("save", save_all, [p for p in products if p.cents > 0])
    return [p.id if p.cents > 0 else holdfast.Fail("no price") for p in products]


@app.batch(batch_size=3, batch_wait_ms=600_000)
async def offsets(ctx: holdfast.Context, products: list[Product]) -> list[int]:
    return [record.offset for record in ctx.records]
