"""The application under test. Each payment is a line to the test's provider, which answers when the call may end."""

import asyncio
import os
import socket

import holdfast

app = holdfast.App()


@app.tool(timeout="10m")
async def pay(op: holdfast.Operation, order: dict) -> str:
    reader, writer = await asyncio.open_connection(*order["provider"])
    writer.write(f"{order['id']} {socket.gethostname()} {os.environ.get('RELEASE')}\n".encode())
    receipt = await reader.readline()
    writer.close()
    return receipt.decode().strip()


@app.task
async def order(ctx: holdfast.Context, order: dict) -> str:
    await ctx.step("check", asyncio.sleep, 1)
    return await ctx.call("pay", pay, order)


async def read_everything(megabytes):
    rows = []
    for _ in range(megabytes // 10):
        rows.append(b"x" * 10_000_000)
        await asyncio.sleep(0.1)
    return len(rows)


@app.task
async def export(ctx: holdfast.Context, size: dict) -> int:
    return await ctx.step("read", read_everything, size["megabytes"])
