"""An application written for SDK 0.3.0. Do not adapt it to newer releases."""

import os

import holdfast

app = holdfast.App()


def note(owner, what):
    with open(os.environ["EFFECTS"], "a", encoding="utf-8") as effects:
        effects.write(f"{owner.task_id} {what}\n")
    return what


@app.tool(timeout="60s")
def py_refund(op, request, result):
    note(op, f"refund {result}")


@app.tool(timeout="60s", compensate=py_refund)
def py_pay(op, what):
    return note(op, what)


@app.tool(timeout="60s", approval="required")
def py_wire(op, what):
    return note(op, what)


async def order(ctx, request):
    def speak(what):
        holdfast.write_chunk(note(ctx, what))
        return ctx.run_id

    first_run = await ctx.step("open", speak, "open")
    seen = [await ctx.call("pay", py_pay, "pay")]
    ctx.set_state("paid")
    match request["park"]:
        case "signals" | "backlog":
            seen += [await ctx.signal(name) for name in ("item", "go", "item", "item", "item")]
        case "event":
            seen += [(await ctx.event("paid", f"{ctx.task_id}-{key}", timeout="30d"))["n"] for key in ("late", "early")]
        case "approval":
            seen.append(await ctx.call("wire", py_wire, "wire"))
        case "stream":
            question = await ctx.request("ask")
            question.reply(question.payload + "!")
        case "failed" if ctx.run_id == first_run:
            raise holdfast.Fail("not yet")
        case "rollback":
            await ctx.signal("go")
            await ctx.call("ship", py_pay, "ship")
            raise holdfast.Fail("out of stock")
    await ctx.step("finish", speak, "finish")
    return [*seen, await ctx.call("close", py_pay, "close")]


app.task("py_order")(order)
app.task("py_saga", rollback_on="failure")(order)
