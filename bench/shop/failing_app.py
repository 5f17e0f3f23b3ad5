"""Tasks whose errors last until somebody repairs them. A file NAME.broken in the folder $D breaks a dependency."""

import asyncio
import os
from pathlib import Path

import holdfast

app = holdfast.App()
FOLDER = Path(os.environ["D"])


def is_broken(name: str) -> bool:
    return (FOLDER / f"{name}.broken").exists()


def note(log: str, line: str) -> None:
    with (FOLDER / log).open("a") as file:
        file.write(line + "\n")


@app.tool()
async def provider(op: holdfast.Operation, effects: list[str]) -> None:
    for effect in effects:
        note("effects", effect)


async def charge(ctx: holdfast.Context) -> None:
    await ctx.call(
        "charge", provider, [f"charge {ctx.task_id}"], undo=holdfast.Undo(provider, [f"refund {ctx.task_id}"])
    )


async def fetch(name: str) -> dict[str, str]:
    if is_broken("password"):
        raise ConnectionError("password authentication failed")
    return {} if is_broken(name) else {"value": name}


@app.task
async def purchase(ctx: holdfast.Context) -> str:
    await charge(ctx)
    customer = await ctx.step("customer", fetch, "customer")
    await ctx.call("ship", provider, [f"ship {ctx.task_id}"])
    return customer["value"]


@app.task
async def rates(ctx: holdfast.Context) -> str:
    return (await ctx.step("feed", fetch, "feed"))["value"]


@app.task(key_by="/id", debounce_ms=200)
async def index(ctx: holdfast.Context, document: dict[str, str]) -> str:
    return document["title"].split()[0]


@app.batch(batch_size=20, batch_wait_ms=600_000)
async def price(ctx: holdfast.Context, rows: list[dict[str, int]]) -> list[float]:
    prices = [100 / row["units"] for row in rows]
    await ctx.call("save", provider, [f"save {row['units']}" for row in rows])
    return prices


async def write(task_id: str) -> None:
    if is_broken(os.environ["NAME"]):
        note("errors", task_id)
        raise OSError("No space left on device")
    await asyncio.sleep(0.5)


@app.task
async def export(ctx: holdfast.Context) -> None:
    await ctx.step("write", write, ctx.task_id)


if "MODEL" in os.environ:  # the import takes seconds
    from pydantic_ai import Agent
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    from holdfast.pydantic_ai import HoldfastDurability

    model = OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=os.environ["MODEL"], api_key="none"))
    agent = Agent(model, name="writer", capabilities=[HoldfastDurability(app)])

    @app.task
    async def thank(ctx: holdfast.Context) -> str:
        await charge(ctx)
        return (await agent.run(ctx.task_id)).output
