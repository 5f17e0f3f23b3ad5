"""temporal_driver.py ADDRESS: a Temporal worker and client. The kind callsN is a workflow of N empty activities."""

import asyncio
import datetime
import importlib
import json
import sys
import time
import uuid

# Installed only for this benchmark.
activity, workflow, clients, workers = (
    importlib.import_module(f"temporalio.{name}") for name in ("activity", "workflow", "client", "worker")
)


async def effect() -> None:
    pass


class Calls:
    async def run(self, length: int) -> None:
        for _ in range(length):
            await workflow.execute_activity(effect, start_to_close_timeout=datetime.timedelta(minutes=1))


async def main(address: str) -> None:
    client = await clients.Client.connect(address)
    workflow.run(Calls.run)
    async with workers.Worker(
        client,
        task_queue="bench",
        workflows=[workflow.defn(Calls, sandboxed=False)],
        activities=[activity.defn(effect)],
    ):
        while line := await asyncio.to_thread(sys.stdin.readline):
            kind, count, _ = line.split()
            length, result_ms = int(kind.removeprefix("calls")), []
            for _ in range(int(count)):  # one after another, whatever the rate: only latency is reported
                begin = time.monotonic()
                await client.execute_workflow(Calls.run, length, id=str(uuid.uuid4()), task_queue="bench")
                result_ms.append(1000 * (time.monotonic() - begin))
            print(json.dumps({"seconds": sum(result_ms) / 1000, "result_ms": result_ms}), flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
