"""A support agent. The model may ask to create tickets through an MCP server, and a person approves each one."""

import json
import os
import urllib.request
from dataclasses import dataclass
from typing import Any

import holdfast

MAX_TURNS = 20
CREATE_TICKET = {
    "name": "create_ticket",
    "description": "Create a ticket for the engineering team.",
    "parameters": {"type": "object", "properties": {"title": {"type": "string"}}, "required": ["title"]},
}
app = holdfast.App()


@dataclass
class Question:
    text: str


def ask_model(messages: list[dict[str, Any]]) -> Any:
    body = {
        "model": os.environ["OPENAI_MODEL"],
        "messages": messages,
        "tools": [{"type": "function", "function": CREATE_TICKET}],
    }
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {os.environ.get('OPENAI_API_KEY', '')}"}
    request = urllib.request.Request(
        os.environ["OPENAI_BASE_URL"] + "/chat/completions", json.dumps(body).encode(), headers
    )
    with urllib.request.urlopen(request, timeout=120) as response:
        return json.load(response)["choices"][0]["message"]


async def use_tool(ctx: holdfast.Context, number: str, function: dict[str, str]) -> object:
    if function["name"] != CREATE_TICKET["name"]:
        return {"error": "no such tool"}
    try:
        title = str(json.loads(function["arguments"])["title"])
    except ValueError, KeyError, TypeError:
        return {"error": "the arguments must be a JSON object with a title"}
    # Each request has its own signal, so a late or repeated approval cannot approve a different ticket.
    ctx.emit("approval.requested", {"signal": f"approve:{number}", "title": title})
    try:
        if await ctx.signal(f"approve:{number}", timeout="3d") is not True:
            return {"error": "a person declined"}
        return await ctx.call(f"ticket:{number}", "create_ticket", title=title)
    except (holdfast.SignalTimeout, holdfast.CallFailed) as error:
        return {"error": str(error)}


@app.task(on_diverged="wait")
async def support(ctx: holdfast.Context, question: Question) -> str:
    messages: list[dict[str, Any]] = [{"role": "user", "content": question.text}]
    for turn in range(MAX_TURNS):
        reply = await ctx.step(f"model:{turn}", ask_model, messages, retry=holdfast.Retry(attempts=6))
        messages.append(reply)
        if not reply.get("tool_calls"):
            return str(reply["content"])
        for index, call in enumerate(reply["tool_calls"]):
            result = await use_tool(ctx, f"{turn}.{index}", call["function"])
            messages.append({"role": "tool", "tool_call_id": call["id"], "content": json.dumps(result)})
    raise holdfast.Fail(f"no answer after {MAX_TURNS} turns")
