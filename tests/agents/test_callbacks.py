"""The functions that Pydantic AI calls: each is recorded, or refused by name."""

import asyncio
import contextlib
import copy
import json
import random
import socket
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated

import pytest
from pydantic import AfterValidator, BaseModel, RootModel, create_model
from pydantic_ai import (
    Agent,
    CombinedToolset,
    FunctionToolset,
    ModelRetry,
    RunContext,
    Tool,
    WrapperToolset,
    capabilities,
)
from pydantic_ai.capabilities import AbstractCapability, Hooks, ProcessHistory
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from holdfast._agents import snapshot
from holdfast.chat import chat_task
from holdfast.pydantic_ai import respond
from holdfast.testing import Blocked, Runner, replay
from tests.agents.shop import Shop, say

pytestmark = pytest.mark.timeout(600)
PAY = {"calls": [["c1", "pay", {"cents": 5}]]}


@pytest.fixture(scope="module")
def llm(model):
    return OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=model.url, api_key="none"))


class Audit(AbstractCapability):
    async def before_run(self, ctx):
        pass


async def bill(ctx, *, result):
    return result


def shorten(messages):
    return messages


def note(ctx):
    return None


def settings(ctx):
    return {}


async def watch(ctx, events):
    async for _ in events:
        pass


class Brief(AbstractCapability):
    def get_instructions(self):
        return note


class Stateful(AbstractCapability):
    async def on_activate(self, ctx):
        pass

    async def on_deactivate(self, ctx):
        pass

    def get_state(self, ctx):
        return None

    async def resolve_model_settings(self, ctx, *, model):
        return None


class Logged(WrapperToolset):
    async def call_tool(self, *args):
        return await super().call_tool(*args)


class Filter:
    def __call__(self, ctx, tool):
        return tool


UNRECORDED = [
    ("Audit.before_run", {"capabilities": [Audit()]}),
    ("Audit.before_run", {"capabilities": [Audit().prefix_tools("x")]}),
    ("Brief.get_instructions note", {"capabilities": [Brief()]}),
    (
        "Stateful.get_state Stateful.on_activate Stateful.on_deactivate Stateful.resolve_model_settings",
        {"capabilities": [Stateful()]},
    ),
    ("bill", {"capabilities": [Hooks(after_run=bill)]}),
    ("shorten", {"capabilities": [ProcessHistory(shorten)]}),
    ("note", {"capabilities": [capabilities.Capability(instructions=note, id="c")]}),
    ("note", {"validation_context": note}),
    ("metadata", {"metadata": lambda ctx: {}}),
    ("settings", {"model_settings": settings}),
    ("note", {"toolsets": [FunctionToolset(id="t", instructions=note)]}),
    ("Filter", {"toolsets": [CombinedToolset([FunctionToolset(id="t").filtered(Filter())])]}),
    ("Logged.call_tool", {"toolsets": [Logged(FunctionToolset(id="t"))]}),
    ("Filter", {"tools": [Tool(shorten, prepare=Filter())]}),
    ("shorten", {"tools": [Tool(shorten, durable=False)]}),
    ("shorten", {"toolsets": [FunctionToolset([shorten], id="t", durable=False)]}),
    ("note", {"per_run": {"instructions": ["Be brief.", note]}}),
    ("settings", {"per_run": {"metadata": settings}}),
    ("watch", {"per_run": {"event_stream_handler": watch}}),
    ("bill", {"per_run": {"capabilities": [Hooks(after_run=bill)]}}),
]


@pytest.mark.parametrize(("names", "options"), UNRECORDED)
def test_a_chat_refuses_what_it_cannot_record_and_another_task_waits(llm, model, names, options):
    for pure, expected in (([], ("failed", [])), (names.split(), ("done", [0]))):
        asked = model.script("one", {"text": "ok"})
        run = Runner(Shop(llm, {"pure": pure}, **options).app).start("chat")
        say(run, "one")
        assert (run.state["status"], asked) == expected
    asked = model.script("go", {"text": "ok"})
    with pytest.raises(Blocked, match=f"calls {', '.join(names.split())} again on every replay"):
        Runner(Shop(llm, **options).app).start("ask", max_attempts=1).result()
    assert asked == []


def test_an_open_run_passes_a_function_that_is_now_refused(llm, model):
    model.script("go", {"text": "ok"})
    history = Runner(Shop(llm).app).start("ask").history()
    replay(Shop(llm, capabilities=[Audit()]).app, history)


@pytest.mark.parametrize(("pure", "named"), [([], "shorten"), (["shorten"], "listen, note")])
def test_overrides_listeners_and_validators_of_partial_outputs_are_named(llm, model, pure, named):
    shop = Shop(llm, {"pure": pure})
    shop.agent.output_validator(shorten)

    @shop.agent.on_event
    async def listen(ctx, event):
        pass

    @shop.app.task
    async def streamed(ctx):
        with shop.agent.override(instructions=note):
            async with shop.agent.run_stream("go") as result:
                return await result.get_output()

    model.script("go", {"text": "ok"})
    with pytest.raises(Blocked, match=f"calls {named} again"):
        Runner(shop.app).start(streamed).result()


def test_a_function_that_generates_state_is_named(llm, model):
    shop = Shop(llm)
    shop.agent.state(authority="user")(note)
    model.script("go", {"text": "ok"})
    with pytest.raises(Blocked, match="calls note again"):
        Runner(shop.app).start("ask").result()


def test_a_chat_accepts_the_functions_that_are_recorded(llm, model):
    def answer(text: str):
        return text

    tools = [Tool(shorten, args_validator=lambda ctx, messages: None)]
    stock = [capabilities.Thinking(), capabilities.Instrumentation(), capabilities.ToolSearch()]
    shop = Shop(llm, {"event_stream_handler": watch}, stock, instructions=note, tools=tools, output_type=[str, answer])
    shop.agent.system_prompt(dynamic=True)(lambda: "Be brief.")
    shop.agent.output_validator(shorten)
    shop.agent.toolset(id="dynamic")(note)
    model.script("one", {"text": "ok"})
    run = Runner(shop.app).start("chat")
    say(run, "one")
    assert run.state["status"] == "done"


def test_a_later_patch_of_the_agent_class_applies(llm, monkeypatch):
    async def patched(self, prompt):
        return self

    agent = copy.copy(Shop(llm).agent)
    monkeypatch.setattr(Agent, "run", patched)
    assert asyncio.run(agent.run("go")) is agent


def test_a_model_for_one_run_is_recorded(llm, model):
    other = OpenAIChatModel("other", provider=OpenAIProvider(base_url=model.url, api_key="none"))
    shop, asked = Shop(llm, {"models": {"other": other}}, per_run={"model": other}), model.script("go", {"text": "ok"})
    Runner(shop.app).start("ask").result()
    assert len(shop.outputs) > 1 and asked == [0]


@pytest.mark.parametrize("read_only", [False, True])
def test_a_replay_does_not_validate_arguments_again(llm, model, read_only):
    calls = []

    def doubled(number):
        calls.append(number)
        assert number > 0
        return 2 * number

    def build(number_type):
        def order(number: number_type):
            return number

        return Shop(llm, {"tools": {"order": {"read_only": read_only}}}, tools=[order])

    model.script("go", *({"calls": [["c", "order", {"number": number}]]} for number in (-1, 4)))
    shop = build(Annotated[int, AfterValidator(doubled)])
    run = Runner(shop.app).start("ask")
    calls.clear()
    for app in (shop.app, build(int).app):  # the second would accept the first call
        replay(app, run.history())
    assert calls == [] and json.loads(shop.outputs[-1])[1] == "8"


def test_a_function_that_has_failed_in_a_turn_fails_on_replay_too(llm, model):
    shop, divisors = Shop(llm), [0]
    shop.agent.instructions(lambda: str(1 / (divisors.pop() if divisors else 1)))

    @chat_task(shop.app)
    async def patient(ctx, turn):
        with contextlib.suppress(Exception):
            await respond(shop.agent, turn)
        await ctx.sleep("1h")

    asked, runner = model.script("one", {"text": "ok"}), Runner(shop.app)
    say(run := runner.start(patient), "one")
    runner.advance("2h")
    assert (run.state["status"], asked) == ("done", [])


class Overdrawn(Exception):
    def __init__(self, *, account):
        super().__init__("overdrawn")
        self.account = account


@pytest.mark.parametrize("error", [Overdrawn(account=7), FileNotFoundError(2, "gone", "a.txt"), KeyError("a")])
def test_an_exception_is_replayed_until_the_task_is_retried(llm, model, error):
    shop, calls, caught = Shop(llm), [], []

    @shop.agent.instructions
    def charge():
        calls.append(1)
        if len(calls) == 1:
            raise error

    @shop.app.task
    async def patient(ctx):
        try:
            await shop.agent.run("go")
        except type(error) as raised:
            caught.append((str(raised), vars(raised), len(calls)))
        await ctx.sleep("1h")

    model.script("go", {"text": "ok"})
    Runner(shop.app).start(patient).result()
    assert caught == [(str(error), vars(error), 1)] * 2
    calls.clear()
    Runner(shop.app).start("ask").result()
    assert (set(shop.outputs), len(calls)) == ({"ok"}, 2)


@pytest.mark.parametrize("pure", [[], ["charge"]])
@pytest.mark.parametrize("how", ["ctx", "turn", "deps", "Overdrawn"])
def test_a_chat_refuses_a_call_that_a_replay_would_repeat(llm, model, how, pure):
    shop, calls, errors, live = Shop(llm, {"pure": pure}), [], [], {}

    @shop.agent.instructions
    async def charge(ctx: RunContext):
        calls.append(1)
        if how == "Overdrawn":
            raise Overdrawn(account=object())
        live[how]()

    @chat_task(shop.app)
    async def patient(ctx, turn):
        deps = [1]
        live.update(ctx=ctx.uuid, turn=lambda: turn.say("hello"), deps=deps.clear)
        try:
            await respond(shop.agent, turn, deps=deps)
        except Exception as error:
            errors.append(str(error))
        await ctx.sleep("1h")

    model.script("one", {"text": "ok"})
    say(run := (runner := Runner(shop.app)).start(patient), "one")
    runner.advance("2h")
    refusals = sum(how in error and 'pure=["charge"]' in error for error in errors)
    assert (run.state["status"], len(calls), refusals) == (("done", 2, 0) if pure else ("done", 1, 2))


def test_a_read_only_tool_that_changes_its_deps_is_named(llm, model, caplog):
    shop = Shop(llm, {"tools": {"peek": {"read_only": True}}})

    @shop.agent.tool
    def peek(ctx: RunContext):
        ctx.deps.append(1)

    model.script("go", {"calls": [["c", "peek", {}]]})
    Runner(shop.app).start("ask")
    assert "the change that read-only tool peek made" in caplog.text


@pytest.mark.parametrize("raises", [False, True])
@pytest.mark.parametrize(("pure", "status"), [([], "failed"), (["peek"], "done")])
def test_a_chat_refuses_a_read_only_tool_that_changes_its_deps(llm, model, caplog, pure, status, raises):
    shop = Shop(llm, {"tools": {"peek": {"read_only": True}}, "pure": pure}, per_run={"deps": []})

    @shop.agent.tool
    def peek(ctx: RunContext):
        ctx.deps.append(1)
        if raises:
            raise ModelRetry("not now")

    model.script("one", {"calls": [["c", "peek", {}]]})
    say(run := Runner(shop.app).start("chat"), "one")
    assert (run.state["status"], "read-only tool peek" in caplog.text) == (status, not pure)


@pytest.mark.parametrize("changes", [0, 3])
def test_a_chat_refuses_a_change_after_a_timeout(llm, model, caplog, changes):
    shop, calls = Shop(llm, {"tools": {"peek": {"read_only": True, "timeout": "50ms"}}}, per_run={"deps": []}), []

    @shop.agent.tool
    async def peek(ctx: RunContext):
        try:
            await asyncio.Event().wait()
        finally:
            calls.append(1)
            ctx.deps.extend(calls if len(calls) == changes else ())

    model.script("one", {"calls": [["c", "peek", {}]]})
    runner = Runner(shop.app)
    say(run := runner.start("chat"), "one")
    runner.advance("1m")
    assert (run.state["status"], len(calls), "read-only tool peek" in caplog.text) == (
        "failed",
        3,
        changes > 0,
    )


def test_a_replay_calls_no_prompt_function_or_validator_again(llm, model):
    shop, calls = Shop(llm, {"pure": ["remember"]}), []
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


class Root(RootModel[object]):
    pass


def test_outputs_come_back_unchanged():
    rng = random.Random(42)

    def value(depth):
        if not depth:
            return rng.choice([None, True, 2**70, 1.5, "\0é", date.min, Decimal("1.10"), socket.AF_INET, {1}, b"\xff"])
        a, b = value(depth - 1), value(rng.randrange(depth))
        return rng.choice([[a, b], (a, b), {"z": a, 1: b}, Pair(a, b), Box(content=a), Root(a)])

    for one in (value(4) for _ in range(100)):
        assert repr(snapshot.load(json.loads(json.dumps(snapshot.dump(one))))) == repr(one)
