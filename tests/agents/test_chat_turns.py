"""Chats and replays of the Pydantic AI adapter under the test runner."""

import asyncio
import json
import random
import socket
import urllib.request
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

import httpx2
import pytest
import requests
from pydantic import BaseModel, create_model
from pydantic_ai import Agent, ModelRetry, RunContext, ToolReturn
from pydantic_ai.capabilities import AbstractCapability, Hooks, ProcessHistory
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.openai import OpenAIProvider

import holdfast
from holdfast._agents import snapshot
from holdfast._agents.transport import never_sent
from holdfast.chat import chat_task
from holdfast.pydantic_ai import HoldfastDurability, respond
from holdfast.testing import Runner, each_crash, replay

pytestmark = pytest.mark.timeout(600)
PAY = {"calls": [["c1", "pay", {"cents": 5}]]}


@pytest.fixture(scope="module")
def llm(model):
    return OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=model.url, api_key="none"))


class Shop:
    """The task "ask" runs the agent once, and is replayed after its sleep."""

    def __init__(self, llm, durability=None, capabilities=(), **options):
        self.app, self.payments, self.outputs = holdfast.App(), [], []
        capabilities = [*capabilities, HoldfastDurability(self.app, **durability or {})]
        self.agent = agent = Agent(llm, name="bot", capabilities=capabilities, **options)

        @agent.tool_plain
        def pay(cents: int):
            self.payments.append(cents)
            return ToolReturn("receipt", metadata="internal")

        @chat_task(self.app)
        async def chat(ctx, turn):
            await respond(agent, turn)

        @self.app.task
        async def ask(ctx):
            deps = []
            self.outputs.append((await agent.run("go", deps=deps)).output)
            await ctx.sleep("1h")
            return deps


def say(run, text, *parts):
    message = {"id": text, "role": "user", "parts": [{"type": "text", "text": text}, *parts]}
    return run.request("message", {"message": message})


@pytest.mark.full
def test_a_crash_at_each_point_leaves_the_same_history(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"capability": "safe_to_repeat"}}}, system_prompt="Be brief.")
    model.script("one", PAY, {"text": "first"})
    model.script("two", {"text": "second"})
    for runner in each_crash(shop.app):
        run = runner.start("chat")
        say(run, "one")
        say(run, "two")
        runner.advance("1h")
        contents = [message.get("content") for message in model.requests["two"]]
        assert contents == ["Be brief.", "one", None, "receipt", "first", "two"]
        assert (run.state["turn"], run.state["status"]) == ("two", "done")
        assert run.history()["input"]["turns"][0]["events"][1]["output"] == "receipt"
        assert "bot:model" not in json.dumps(run.history()["journal"])


def test_stop_withdraws_an_unapproved_call_and_waits_for_one_that_was_sent(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"approval": "required"}}})
    model.script("one", PAY)
    asked = model.script("two", PAY)
    model.script("three", {"text": "ok"})
    runner = Runner(shop.app)
    run = runner.start("chat")
    say(run, "one")
    first = run.calls["c1"]
    assert [data["type"] for _, data in run.chunks] == ["turn-start", "tool-call", "approval-request"]
    for turn in ("early", "one", "one"):
        run.signal("stop", turn)
    say(run, "early")
    assert run.state["status"] == "stopped"
    say(run, "two")
    runner.inject_unknown("c1")
    run.approve("c1")
    run.signal("stop", "two")
    assert run.state["status"] == "running"
    run.resolve("c1", "receipt")
    say(run, "three")
    assert (first.approval, shop.payments, asked) == ("withdrawn", [5], [0])
    notes = [message["content"] for message in model.requests["three"] if message["role"] == "assistant"]
    assert "withdrawn and not executed" in notes[0] and 'pay({"cents": 5}): returned "receipt"' in notes[2]


def test_a_failed_turn_keeps_its_effects_and_does_not_end_the_chat(llm, model):
    model.script("one", PAY, {"faults": [400]})
    model.script("two", {"text": "ok"})
    run = Runner(Shop(llm).app).start("chat")
    say(run, "one", {"type": "file", "mediaType": "image/png", "url": "data:image/png;base64,QUJD"})
    assert run.state["status"] == "failed"
    say(run, "two")
    first, second = (json.dumps(model.requests[prompt]) for prompt in ("one", "two"))
    assert "QUJD" in first and "QUJD" not in second and "receipt" in second


def test_a_failed_turn_withdraws_its_unapproved_calls(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"approval": "required"}, "broken": {"read_only": True}}})
    shop.agent.tool_plain(name="broken")(lambda: 1 / 0)
    model.script("one", {"calls": [*PAY["calls"], ["c2", "broken", {}]]})
    runner = Runner(shop.app)
    run = runner.start("chat")
    say(run, "one")
    call = run.calls["c1"]
    runner.advance("1h")
    assert (run.state["status"], call.approval) == ("failed", "withdrawn")


def test_bad_messages_and_a_full_chat_are_refused_without_loss(model):
    app = holdfast.App()

    @chat_task(app)
    async def chat(ctx, turn):
        turn.say("\0" + "x" * 250_000)

    run = Runner(app).start(chat)
    for payload in (None, 7, " ", {"message": {"id": "a", "role": "system", "parts": []}}):
        assert run.request("message", payload)["code"] == "invalid"
    assert "data: URL" in say(run, "link", {"type": "file", "mediaType": "image/png", "url": model.url})["error"]
    say(run, "one")
    assert "answered already" in say(run, "one")["error"]
    assert say(run, "long", {"type": "text", "text": "x" * 300_000})["code"] == "too_large"
    say(run, "two")
    assert "reached its size limit" in say(run, "three")["error"]
    assert (run.status, run.state["turn"], run.state["status"]) == ("running", "two", "done")
    assert len(run.history()["input"]["turns"]) == 1


class Audit(AbstractCapability):
    async def before_run(self, ctx):
        pass


async def bill(ctx, *, result):
    return result


def shorten(messages):
    return messages


@pytest.mark.parametrize(
    ("name", "capability"),
    [("Audit.before_run", Audit()), ("bill", Hooks(after_run=bill)), ("shorten", ProcessHistory(shorten))],
)
def test_a_chat_refuses_hooks_that_it_cannot_record(llm, model, caplog, name, capability):
    for pure, status in (([], "failed"), ([name], "done")):
        asked = model.script("one", {"text": "ok"})
        run = Runner(Shop(llm, {"pure": pure}, [capability]).app).start("chat")
        say(run, "one")
        assert (run.state["status"], len(asked)) == (status, len(pure))
    caplog.clear()
    model.script("go", {"text": "ok"})
    Runner(Shop(llm, {}, [capability]).app).start("ask").result()
    assert caplog.text.count(f"calls {name} again on every replay") == 1


def test_a_replay_calls_no_prompt_function_or_validator_again(llm, model):
    shop, calls = Shop(llm), []
    shop.agent.instructions(lambda: calls.append("instructions") or "Be kind. " * 50)

    @shop.agent.system_prompt
    async def remember(ctx: RunContext):
        ctx.deps.append("changed")  # the task depends on this call
        return "Be brief."

    @shop.agent.output_validator
    def check(output: str):
        calls.append(output)
        if output == "bad":
            raise ModelRetry("again")
        return output.upper()

    model.script("go", {"text": "bad"}, {"text": "good"})
    run = Runner(shop.app).start("ask")
    assert run.result() == ["changed"]
    without = Shop(llm, {"stream": True})
    for app in (shop.app, without.app):
        replay(app, run.history())
    assert calls == ["instructions", "bad", "instructions", "good"]
    assert set(shop.outputs) == set(without.outputs) == {"GOOD"}
    assert json.dumps(run.history()).count("Be kind.") == 50


def test_slow_instructions_do_not_swap_the_answers_of_parallel_runs(llm, model):
    shop, prompts = Shop(llm), ["slow", "fast"]

    @shop.agent.instructions
    async def look_up(ctx: RunContext):
        await asyncio.sleep(0.5 if ctx.prompt == "slow" else 0)

    @shop.app.task
    async def both(ctx):
        results = await asyncio.gather(*map(shop.agent.run, prompts))
        await ctx.sleep("1h")
        return [result.output for result in results]

    for text in prompts:
        model.script(text, {"text": text})
    assert Runner(shop.app).start(both).result() == prompts


def test_a_retry_gets_the_new_instructions(llm, model):
    shop, texts = Shop(llm), ["new", "old"]
    shop.agent.instructions(lambda: texts.pop(-1))
    model.script("go", {"text": "ok", "faults": [400]})
    run = Runner(shop.app).start("ask")
    run.retry()
    assert model.requests["go"][0]["content"] == "new"


def test_an_accepted_output_stands_when_its_type_changes(llm, model):
    model.script("go", *({"calls": [["c", "final_result", {"day": day}]]} for day in ("never", "2026-01-02")))
    run = Runner(Shop(llm, {"stream": True}, output_type=create_model("Answer", day=date)).app).start("ask")
    later = Shop(llm, output_type=create_model("Answer", day=date, urgent=bool))
    replay(later.app, run.history())
    assert dict(later.outputs[0]) == {"day": date(2026, 1, 2), "urgent": None}


@dataclass(frozen=True, slots=True)
class Pair:
    left: object
    right: object


class Box(BaseModel):
    content: object


def test_outputs_come_back_unchanged():
    rng = random.Random(42)

    def value(depth):
        if not depth:
            return rng.choice([None, True, 2**70, 1.5, "\0é", date.min, Decimal("1.10"), socket.AF_INET, {1}])
        a, b = value(depth - 1), value(rng.randrange(depth))
        return rng.choice([[a, b], (a, b), {"z": a, 1: b}, Pair(a, b), Box(content=a)])

    for one in (value(4) for _ in range(100)):
        assert repr(snapshot.load(json.loads(json.dumps(snapshot.dump(one))))) == repr(one)


@pytest.mark.parametrize(
    ("kind", "provider"),
    [(OpenAIChatModel, OpenAIProvider), (OpenAIResponsesModel, OpenAIProvider), (AnthropicModel, AnthropicProvider)],
)
def test_only_the_step_repeats_a_failed_or_truncated_request(model, kind, provider):
    llm, text = (
        kind("scripted", provider=provider(base_url=model.url, api_key="none")),
        "only if you return it by Friday",
    )
    shop, asked = Shop(llm, {"stream": True}), model.script("go", {"text": text, "faults": [503, "truncated"]})
    run = Runner(shop.app).start("ask")
    assert asked == [0]
    run.result()
    assert (set(shop.outputs), asked, llm.client.max_retries) == ({text}, [0, 0, 0], 2)


@pytest.mark.parametrize("get", [httpx2.get, requests.get, urllib.request.urlopen])
def test_a_refused_connection_never_left_but_a_timeout_may_have(get):
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        for expected in (True, False):
            with pytest.raises((OSError, httpx2.HTTPError)) as raised:
                get(f"http://127.0.0.1:{server.getsockname()[1]}", timeout=0.2)
            assert never_sent(raised.value) is expected
            server.listen()


@pytest.mark.parametrize("single_request", [True, False])
def test_only_a_single_request_that_could_not_connect_is_sent_again(llm, model, single_request):
    shop, errors = Shop(llm, {"tools": {"wire": {"single_request": single_request}}}), [httpx2.ConnectError("refused")]

    @shop.agent.tool_plain
    def wire():
        if errors:
            raise errors.pop()

    model.script("go", {"calls": [["c1", "wire", {}]]})
    runner = Runner(shop.app)
    run = runner.start("ask")
    runner.advance("10m")
    assert run.calls["c1"].status == ("succeeded" if single_request else "unknown")
