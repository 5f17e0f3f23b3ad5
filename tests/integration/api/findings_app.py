"""The application of test_findings.py. Files in its working directory make it block or fail."""

import asyncio
import os
from pathlib import Path

import holdfast

app = holdfast.App(service=os.environ["SERVICE"], slots=int(os.environ.get("SLOTS", "50")))


async def blocked():
    while Path("blocked").exists():
        await asyncio.sleep(0.2)


def shop():
    @app.tool(capability="safe_to_repeat", timeout_ms=600_000)
    async def quote(call, request: dict) -> None:
        await asyncio.sleep(request.get("seconds", 0))
        await blocked()

    @app.tool(capability="safe_to_repeat", timeout_ms=600_000, max_in_flight_total=1)
    async def ship(call, request: dict) -> None:
        await blocked()

    @app.task
    async def buy(ctx, job: dict) -> None:
        await ctx.call("call", {"quote": quote, "ship": ship}[job["tool"]], job)

    @app.tool
    async def charge(call, request: dict) -> None:
        pass

    @app.tool
    async def refund(call, request: dict) -> None:
        if Path("blocked").exists():
            raise holdfast.Rejected("balance too low")

    @app.task
    async def order(ctx, job: dict) -> None:
        await ctx.call("charge", charge, job, undo=holdfast.Undo(refund, job))
        await ctx.signal("packed")

    @app.task(max_concurrency=1)
    async def print_badge(ctx, job: dict) -> None:
        await ctx.step("print", blocked)

    @app.task
    async def resize(ctx, job: dict) -> None:
        await ctx.step("resize", blocked)

    @app.task(retry_ms=100, retry_max_ms=1000)
    async def onboard(ctx, job: dict) -> None:
        marker = Path(f"{ctx.task_id}.failed")
        if Path("blocked").exists() or (job.get("once") and not marker.exists()):
            marker.touch()
            raise KeyError("email")

    @app.task
    async def approve(ctx, job: dict) -> None:
        await ctx.signal("approved")

    @app.task(rate_limit=1)
    async def notify(ctx, job: dict) -> None:
        pass

    @app.task
    async def export(ctx, job: dict) -> None:
        async def parts():
            for part in range(ctx.progress or 0, 1000):
                await asyncio.sleep(2)
                await ctx.save_progress(part + 1)

        await ctx.step("parts", parts)


def media():
    @app.task
    async def transcode(ctx, job: dict) -> None:
        await ctx.step("transcode", blocked)

    @app.task
    async def thumbnail(ctx, job: dict) -> None:
        pass


def tax():
    @app.task
    async def assess(ctx, job: dict) -> None:
        raise holdfast.Fail("no tax rate")


def billing():
    @app.task(schedule="@yearly", schedule_name="invoices")
    async def collect(ctx, job: dict) -> None:
        pass


def dunning():
    @app.task(schedule="@yearly", schedule_name="reminders", schedule_time_zone="America/NewYork")
    async def remind(ctx, job: dict) -> None:
        pass


{"shop": shop, "media": media, "billing": billing, "dunning": dunning, "tax": tax}[os.environ["SERVICE"]]()
