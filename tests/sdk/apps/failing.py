"""A task whose step and function fail many times, and in every way that repeats them."""

import itertools

import holdfast

app = holdfast.App()
FAILURES = 40
steps, functions = itertools.count(), itertools.count()


def fail(tries):
    if (number := next(tries)) < FAILURES:
        raise holdfast.RetryAfter(0) if number % 2 else OSError("the provider is down")
    return number


@app.task(retry_ms=10, retry_max_ms=10)
async def patient(ctx):
    shipped = await ctx.step("ship", fail, steps, retry=holdfast.Retry(delay="1ms", max_delay="1ms"))
    return shipped + fail(functions)
