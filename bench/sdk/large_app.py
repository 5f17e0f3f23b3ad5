"""The tasks of bench/run large-values."""

import asyncio
import base64
import os

import holdfast

app = holdfast.App()
PHOTO = base64.b64encode(os.urandom((10 << 20) // 4 * 3)).decode()
entered: set[str] = set()


@app.tool()
async def mirror(op: holdfast.Operation, text: str) -> str:
    return text


@app.task()
async def uploads(ctx: holdfast.Context, input: dict[str, str]) -> str:
    return await ctx.call("mirror", mirror, text=input["text"])


@app.task()
async def burst(ctx: holdfast.Context, input: dict[str, int]) -> int:
    async def together() -> str:
        entered.add(ctx.task_id)
        while len(entered) < input["runs"]:
            await asyncio.sleep(0.1)
        return PHOTO

    return len(await ctx.call("mirror", mirror, text=await ctx.step("make", together)))


@app.task()
async def downloads(ctx: holdfast.Context) -> int:
    return len((await ctx.call("download", "download"))["text"])
