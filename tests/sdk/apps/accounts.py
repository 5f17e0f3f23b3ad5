"""An entity that fails while the file $D/ACCOUNT.down exists."""

import os
from dataclasses import dataclass
from pathlib import Path

import holdfast

app = holdfast.App()


@dataclass
class Entry:
    account: str
    cents: int


def check(entry: Entry) -> None:
    if Path(os.environ["D"], f"{entry.account}.down").exists():
        raise holdfast.Fail("unavailable")


@app.entity(key_by="/account", initial=100)
async def account(ctx: holdfast.Context, balance: int, entry: Entry) -> int:
    await ctx.step("check", check, entry)
    await ctx.sleep("1ms")
    return balance + entry.cents


async def use_client(client: holdfast.AsyncClient, key: str) -> str:
    async with client:
        booked = await (await client.submit(account, Entry(key, 5)))
        stored = await client.entity_state(account, key)
        await client.delete_entity(account, key)
        return f"{booked} {stored} {await client.entity_state(account, key)}"
