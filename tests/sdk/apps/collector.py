"""As a program, collects 40 results in turn, and then waits for 100 earlier tasks. See test_result_costs.py."""

import asyncio
import secrets

import holdfast

app = holdfast.App()


@app.task
async def noise(ctx, _input):
    return await ctx.step("noise", lambda: secrets.token_hex(10_000))


@app.task
async def held(ctx, _input):
    return await ctx.signal("go")


async def together(tasks):
    return await asyncio.gather(*tasks)


if __name__ == "__main__":
    with holdfast.Client() as client:
        tasks = [client.submit("noise", {}) for _ in range(40)]
        input()
        print(sum(len(task.result()) for task in tasks), flush=True)
        input()
        print(sum(asyncio.run(together([client.task(f"held-{n}") for n in range(100)]))))
