"""The Pydantic AI adapter under the test runner, which replays the task after every wait."""

import asyncio
import json
import sys
import uuid
from dataclasses import dataclass, field
from datetime import date, timedelta
from pathlib import Path
from typing import Annotated

import httpx2
import pytest
from pydantic import AfterValidator, BaseModel, Field, SecretStr, TypeAdapter
from pydantic_ai import (
    Agent,
    BinaryContent,
    DeferredToolRequests,
    DeferredToolResults,
    FunctionToolset,
    ModelHTTPError,
    ModelRetry,
    RunContext,
    Tool,
    ToolAnnotations,
    ToolFailed,
    ToolReturn,
    WrapperToolset,
)
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.mcp import MCPToolset, StdioTransport
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.providers.openai import OpenAIProvider
from pydantic_ai.toolsets import AbstractToolset, DynamicToolset

import holdfast
from holdfast._run import _replay
from holdfast.pydantic_ai import HoldfastDurability, current_operation
from holdfast.testing import Blocked, Runner, each_crash, replay
from tests.agents.model_server import RETRY_AFTER_S

pytestmark = pytest.mark.timeout(600)
READ_ONLY = ToolAnnotations(read_only=True)
PAY = {"calls": [["c1", "pay", {"cents": 5}]]}


@pytest.fixture(scope="module")
def llm(model):
    return OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=model.url, api_key="none"))


@pytest.fixture
def app():
    return holdfast.App()


@pytest.fixture
def make(app, llm):
    """Returns a function that creates a durable agent. The task "ask" runs the first one."""

    def make(durability=None, deps=lambda: None, capabilities=(), name="bot", **options):
        agent = Agent(
            llm, name=name, capabilities=[*capabilities, HoldfastDurability(app, **durability or {})], **options
        )

        async def ask(ctx):
            return (await agent.run("go", deps=deps())).output

        if "ask" not in app.tasks:
            app.task(ask)
        return agent

    return make


def with_payments(agent):
    payments = []

    @agent.tool_plain
    def pay(cents: int) -> str:
        payments.append((cents, current_operation().key))
        return f"paid {cents}"

    return payments


def seen(run):
    """Returns the tool results that the model received."""
    return json.loads(run.result())


def steps(run):
    entries = [entry for row in run.history()["journal"] for entry in row["entries"]]
    return [entry["name"] for entry in entries if entry["type"] == "done" and entry["kind"] == "step"]


def failure(run):
    with pytest.raises(holdfast.TaskFailed) as raised:
        run.result()
    return raised.value.failure


@pytest.mark.parametrize("stream", [False, True])
def test_requests_and_reads_are_steps_and_other_tools_are_calls(app, make, model, stream):
    agent, reads = make({"stream": stream}), []
    payments = with_payments(agent)

    @agent.tool_plain(annotations=READ_ONLY)
    async def balance() -> int:
        reads.append(1)
        return 70

    asked = model.script("go", {"calls": [["r", "balance", {}], *PAY["calls"], ["c2", "pay", {"cents": 6}]]})
    run = Runner(app).start("ask")
    assert seen(run) == ["70", "paid 5", "paid 6"]
    assert steps(run) == ["bot:model", "bot:balance", "bot:model#2"]
    assert [(c.name, c.tool, c.request["arguments"]) for c in run.calls.values()] == [
        ("c1", "bot-pay", {"cents": 5}),
        ("c2", "bot-pay", {"cents": 6}),
    ]
    assert (asked, reads, len(payments)) == ([0, 1], [1], 2)
    replay(app, run.history())


def test_a_crash_at_each_point_pays_under_one_key(app, make, model):
    payments = with_payments(make({"tools": {"pay": {"capability": "idempotency_key", "retention": "1d"}}}))
    crashes = 0
    for runner in each_crash(app):
        asked = model.script("go", PAY)
        payments.clear()
        assert seen(runner.start("ask")) == ["paid 5"]
        assert len(set(payments)) == 1
        assert asked in ([0, 1], [0, 0, 1], [0, 1, 1])
        crashes += runner.crashed
    assert crashes >= 6


def test_parallel_calls_do_not_wait_for_each_other(app, make, model):
    payments = with_payments(make())
    asked = model.script("go", {"calls": [*PAY["calls"], ["c2", "pay", {"cents": 6}]]})
    runner = Runner(app)
    runner.inject_unknown("c1")
    run = runner.start("ask")
    runner.advance("30d")
    assert ([call.status for call in run.calls.values()], asked) == (["unknown", "succeeded"], [0])
    run.resolve("c1", "paid, says the operator")
    assert seen(run) == ["paid, says the operator", "paid 6"]
    assert len(payments) == 2


@pytest.mark.parametrize("stream", [False, True])
def test_a_waiting_agent_parks_at_once(app, make, model, monkeypatch, stream):
    holds = []
    monkeypatch.setattr(_replay.Run, "_hold", lambda run: holds.append(run))
    with_payments(make({"stream": stream}))
    model.script("go", {"calls": [*PAY["calls"], ["c2", "pay", {"cents": 6}]]}, PAY)
    assert len(seen(Runner(app).start("ask"))) == 3
    assert holds == []


async def raises():
    raise ValueError("after the payment")


async def hides_a_timeout():
    try:
        raise httpx2.ReadTimeout("no response")
    except httpx2.HTTPError:
        raise ModelRetry("try again") from None


async def hides_a_server_error():
    try:
        httpx2.Response(502, request=httpx2.Request("POST", "http://127.0.0.1/")).raise_for_status()
    except httpx2.HTTPError as error:
        raise ToolFailed("the bank failed") from error


async def cannot_parse_the_receipt():
    TypeAdapter(int).validate_python("receipt")


async def times_out():
    await asyncio.Event().wait()


@pytest.mark.parametrize("tool", [raises, hides_a_timeout, hides_a_server_error, cannot_parse_the_receipt, times_out])
def test_an_unknown_outcome_never_reaches_the_model(app, make, model, tool, caplog):
    make().tool_plain(tool, name="pay", timeout=0.01 if tool is times_out else None)
    asked = model.script("go", {"calls": [["c1", "pay", {}]]})
    run = Runner(app).start("ask")
    with pytest.raises(Blocked, match=r'"c1" \(unknown\)'):
        run.result()
    assert asked == [0]
    assert ("Timed out after 0.01 seconds. (caused by TimeoutError)" in caplog.text) == (tool is times_out)
    run.resolve("c1", {"detail": "the bank has no such payment"}, succeeded=False)
    assert "the bank has no such payment" in seen(run)[0]


@pytest.mark.parametrize(
    ("decide", "result"),
    [
        (lambda run: run.approve("c1"), "paid 5"),
        (lambda run: run.deny("c1", "too much"), "denied and not executed: too much"),
        (lambda run: None, "not approved in time"),
    ],
)
def test_approval_also_overrides_a_read_only_annotation(app, make, model, decide, result):
    agent, payments = make({"tools": {"pay": {"approval": "required", "approval_timeout": "1d"}}}), []
    agent.tool_plain(lambda cents: payments.append(cents) or f"paid {cents}", name="pay", annotations=READ_ONLY)
    model.script("go", PAY)
    run = Runner(app).start("ask")
    assert payments == []
    decide(run)
    assert result in seen(run)[0]
    assert payments == ([5] if result == "paid 5" else [])


def test_a_lookup_settles_an_unknown_outcome(app, make, model):
    settings = {"capability": "query", "lookup": lambda op, arguments: f"found {arguments['cents']}"}
    with_payments(make({"tools": {"pay": settings}}))
    model.script("go", PAY)
    runner = Runner(app)
    runner.inject_unknown("c1")
    assert seen(runner.start("ask")) == ["found 5"]


def test_refusals_reach_the_model(app, make, model):
    @make(retries=3).tool
    def pay(ctx: RunContext, cents: int) -> str:
        if cents < 3:
            raise [ModelRetry("too little"), ToolFailed("closed"), holdfast.Rejected("declined")][cents]
        return f"paid after {ctx.retry} retries"

    model.script("go", *({"calls": [["c", "pay", {"cents": cents}]]} for cents in ("many", 0, 3, 1, 2)))
    run = Runner(app).start("ask")
    expected = ["valid integer", "too little", "paid after 2 retries", "closed", "declined"]
    assert all(text in result for text, result in zip(expected, seen(run), strict=True)), seen(run)
    assert [call.status for call in run.calls.values()] == ["failed_final", "succeeded", "failed_final", "failed_final"]


@pytest.mark.parametrize("stream", [False, True])
def test_repeated_and_empty_call_ids(app, make, model, stream):
    payments = with_payments(make({"stream": stream}))
    ids = [["a", "a"], ["a"], ["", ""], ["bot:model", "ü/" * 600]]
    cents = iter(range(7))
    model.script("go", *({"calls": [[id, "pay", {"cents": next(cents)}] for id in turn]} for turn in ids))
    run = Runner(app).start("ask")
    assert seen(run) == [f"paid {n}" for n in range(7)]
    assert list(run.calls)[:3] == ["a", "a_2", "a:2"]
    assert len({key for _, key in payments}) == len(payments) == 7


class Transfer(BaseModel):
    due: date
    pin: SecretStr
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)] = Field(alias="euros")


def test_arguments_arrive_as_without_holdfast(app, make, model):
    agent = make()

    @agent.tool_plain
    def transfer(order: Transfer) -> str:
        return f"{order.due:%B} {order.pin.get_secret_value()} {order.cents}"

    @agent.tool_plain
    def note(text: str, id: Annotated[uuid.UUID, Field(default_factory=uuid.uuid4)]) -> int:
        return id.version

    calls = [["transfer", {"due": "2027-03-01", "pin": "1234", "euros": 2}], ["note", {"text": "a"}]]
    calls += [["note", {"text": "\0"}]]
    model.script("go", *({"calls": [["c", *call]]} for call in calls))
    results = seen(Runner(app).start("ask"))
    assert results[:2] == ["March 1234 200", "4"]
    assert "not executed" in results[2]


class Receipt(BaseModel):
    cents: int


def test_structured_output_and_rich_results(app, make, model):
    agent = make(output_type=Receipt)
    image = BinaryContent(b"\x89PNG\0\xff", media_type="image/png")
    results = {"scan": ToolReturn("scanned", content=[image], metadata={"page": 1}), "odd": {"$agent": 1}}
    for name, result in results.items():
        agent.tool_plain((lambda value: lambda: value)(result), name=name)

    @app.task
    async def typed(ctx):
        result = await agent.run("go")
        scan, odd, attached = result.all_messages()[2].parts
        assert (result.output, scan.metadata, odd.content) == (Receipt(cents=5), {"page": 1}, {"$agent": 1})
        assert image.data in [getattr(item, "data", None) for item in attached.content]
        return [result.usage.requests, result.usage.input_tokens, result.usage.tool_calls]

    final = {"calls": [["f", "final_result", {"cents": 5}]]}
    model.script("go", {"calls": [["s", "scan", {}], ["o", "odd", {}]]}, final)
    assert Runner(app).start(typed).result() == [2, 20, 2]


class Order(BaseModel):
    order_id: int = Field(alias="orderId")


@pytest.mark.parametrize("read_only", [False, True])
def test_results_keep_aliases_and_only_steps_stream(app, make, model, read_only):
    @make({"tools": {"orders": {"read_only": read_only}}}).tool_plain
    def orders() -> list[Order]:
        holdfast.write_chunk("progress")
        return [Order(orderId=1)]

    model.script("go", {"calls": [["c1", "orders", {}]]})
    run = Runner(app).start("ask")
    assert seen(run) == ['[{"orderId":1}]']
    assert [call.result for call in run.calls.values()] == ([] if read_only else [[{"orderId": 1}]])
    assert run.chunks == ([("bot:orders", "progress")] if read_only else [])


def test_the_model_is_told_of_a_read_that_is_too_large(app, make, model):
    make().tool_plain(lambda: "x" * 17_000_000, name="read", annotations=READ_ONLY)
    model.script("go", {"calls": [["c1", "read", {}]]})
    assert "Ask for less" in seen(Runner(app).start("ask"))[0]


class Dollars(BaseModel):
    amount: Annotated[int, AfterValidator(lambda dollars: dollars * 100)]
    memo: str | None = None


def deploy(runner, run, app):
    """Lets another build continue the run."""
    app.hooks.finish_registration()
    runner._app, runner._tools, run._task = app, dict(app.tools), app.tasks["ask"]


def build(llm, tools=(), settings=None, **options):
    """The task "ask" has one conversation before the signal "next", and one after it."""
    app = holdfast.App()
    agent = Agent(llm, name="bot", tools=tools, capabilities=[HoldfastDurability(app, tools=settings)], **options)

    @app.task
    async def ask(ctx):
        first = await agent.run("go")
        await ctx.signal("next")
        return [json.loads(first.output), first.usage.tool_calls, (await agent.run("again")).output]

    return app


@pytest.mark.parametrize("dynamic", [False, True])
@pytest.mark.parametrize("change", ["default", "validator", "bound"])
def test_what_is_approved_is_what_runs(llm, model, dynamic, change):
    def version(currency, factor, most):
        def pay(d: Dollars, fee: Annotated[int, Field(le=most), AfterValidator(lambda n: n * factor)], unit=currency):
            return f"{d.model_dump(exclude_unset=True)} {fee} {unit}"

        if not dynamic:
            return build(llm, [pay], {"pay": {"approval": "required"}})
        toolsets = [DynamicToolset(lambda ctx: FunctionToolset([pay]), id="bank")]
        return build(llm, [], {"bank.pay": {"approval": "required"}}, toolsets=toolsets)

    model.script("go", {"calls": [["c1", "pay", {"d": {"amount": 5}, "fee": "1_000"}]]})
    model.script("again", {"text": "done"})
    runner = Runner(version("EUR", 2, 5000))
    run = runner.start("ask")
    assert run.calls["c1"].request["arguments"] == {"d": {"amount": 500, "memo": None}, "fee": 2000, "unit": "EUR"}
    deploy(runner, run, version("USD", 3 if change == "validator" else 2, 10 if change == "bound" else 5000))
    run.approve("c1")
    run.signal("next")
    [result] = run.result()[0]
    assert ("{'amount': 500} 2000 EUR" if change == "default" else "would now get other arguments") in result


@pytest.mark.parametrize("prefix", ["", "x"])
def test_an_approval_setting_that_matches_no_dynamic_tool_fails_the_run(app, make, model, prefix):
    wired = []
    tools = FunctionToolset([Tool(lambda: wired.append(1), name="wire")])
    toolset = DynamicToolset(lambda ctx: tools.prefixed(prefix) if prefix else tools, id="bank")
    make({"tools": {"bank.wire" if prefix else "bank.wier": {"approval": "required"}}}, toolsets=[toolset])
    asked = model.script("go", {"calls": [["c1", "x_wire" if prefix else "wire", {}]]})
    assert "but the toolset lists only" in failure(Runner(app).start("ask"))["detail"]
    assert (asked, wired) == ([], [])


def test_so_does_a_budget(app, make, model):
    tools = FunctionToolset([Tool(lambda: "wired", name="wire")])
    make({"tools": {"bank.wier": {"budget": 3}}}, toolsets=[DynamicToolset(lambda ctx: tools, id="bank")])
    model.script("go", {"calls": [["c1", "wire", {}]]})
    assert 'a budget for "bank.wier"' in failure(Runner(app).start("ask"))["detail"]


def test_a_budget_makes_a_read_only_tool_a_call_and_its_recorded_steps_replay(llm, model):
    def version(settings):
        return build(llm, [Tool(lambda: reads.append(1) or len(reads), name="read", annotations=READ_ONLY)], settings)

    reads = []
    model.script("go", {"calls": [["c1", "read", {}]]})
    model.script("again", {"calls": [["c2", "read", {}]]})
    runner = Runner(version({}))
    run = runner.start("ask")
    deploy(runner, run, limited := version({"read": {"budget": 3}}))
    run.signal("next")
    assert (run.result(), list(run.calls)) == ([["1"], 1, '["2"]'], ["c2"])
    assert limited.tools["bot-read"].options["capability"] == "safe_to_repeat"


def test_a_dynamic_call_is_refused_if_its_tool_has_since_come_to_need_approval(llm, model):
    def version(settings):
        tools = FunctionToolset([Tool(lambda: "wired", name="wire")])
        return build(llm, [], settings, toolsets=[DynamicToolset(lambda ctx: tools, id="bank")])

    model.script("go", {"calls": [["c1", "wire", {}]]})
    model.script("again", {"text": "done"})
    runner = Runner(version({"bank": {"approval": "required"}}))
    run = runner.start("ask")
    deploy(runner, run, version({"bank.wire": {"approval": "required"}}))
    run.approve("c1")
    run.signal("next")
    assert "may need approval now" in run.result()[0][0]


@pytest.mark.parametrize("change", ["removed", "swapped", "schema"])
def test_recorded_calls_replay_after_their_tools_change(llm, model, change):
    def tools(read_only, kind):
        def read(n: kind) -> str:
            if not n:
                raise ModelRetry("not zero")
            return f"read {n}"

        def write(n: kind) -> str:
            return f"wrote {n}"

        return [
            Tool(read, annotations=ToolAnnotations(read_only=read_only), max_retries=3),
            Tool(write, annotations=ToolAnnotations(read_only=not read_only)),
        ]

    extra = FunctionToolset([Tool(lambda: "extra", name="extra")])
    toolsets = [DynamicToolset(lambda ctx: extra, id="more"), FunctionToolset(id="checked").prefixed("x")]
    toolsets[1].wrapped.add_function(lambda: "checked", name="one", args_validator=lambda ctx: None)
    turns = [[["read", {"n": 0}]], [["read", {"n": 0}], ["write", {"n": "many"}]]]
    turns += [[["read", {"n": 1}], ["write", {"n": 2}], ["extra", {}], ["x_one", {}]]]
    model.script("go", *({"calls": [[f"c{n}", *call] for n, call in enumerate(turn)]} for turn in turns))
    model.script("again", {"calls": [["c1", "write", {"n": 3}]]})
    runner = Runner(build(llm, tools(True, int), toolsets=toolsets))
    run = runner.start("ask")
    later = {"removed": [], "swapped": tools(False, int), "schema": tools(True, list[int])}[change]
    deploy(runner, run, build(llm, later))
    run.signal("next")
    results, count, again = run.result()
    assert (results[3:], count) == (["read 1", "wrote 2", "extra", "checked"], 4)
    assert {"removed": "Unknown tool name", "swapped": "wrote 3", "schema": "valid array"}[change] in again


def test_a_journal_of_the_first_format_replays(llm):
    def pay(cents: int) -> str:
        raise AssertionError

    history = json.loads(Path(__file__).with_name("first_format.json").read_text())["python"]
    replay(build(llm, [pay, Tool(lambda: 1, name="read", annotations=READ_ONLY)]), history)


RANKED = [{"zebra": 1, "ox": {"long": 2, "a": [{"bb": 1, "c": 2}]}}, {"$holdfast_order": "mine", "b": 1}]


@pytest.mark.parametrize("value", [RANKED, *RANKED])
@pytest.mark.parametrize("wrapped", [False, True])
def test_keys_keep_their_order(app, make, model, value, wrapped):
    @make(deps=lambda: RANKED[0], deps_type=dict).tool
    def rank(ctx: RunContext[dict], given: dict, tag: str = "") -> object:
        assert json.dumps([given, ctx.deps]) == json.dumps([RANKED[0]] * 2)
        return ToolReturn(value, metadata=1) if wrapped else value

    model.script("go", {"calls": [["c1", "rank", {"given": RANKED[0]}]]})
    assert seen(Runner(app).start("ask")) == [json.dumps(value, separators=(",", ":"))]


def test_the_frameworks_own_timeout_is_refused(app, make, model):
    agent, asked = make(), model.script("go")

    @app.task
    async def hurried(ctx):
        await agent.run("go", timeout=600)

    assert "would count waits for approval" in failure(Runner(app).start(hurried))["detail"]
    assert asked == []


class Connection:
    def __init__(self, url):
        self.url = url


class Socket:
    pass


holdfast.register_converter(Connection, lambda connection: connection.url, Connection)


@dataclass
class Deps:
    user: str
    db: Connection
    cart: list[str] = field(default_factory=list)
    total: int = 0
    session: uuid.UUID = field(default_factory=uuid.uuid4)  # differs on replay


def test_the_run_context_of_a_ledger_call(app, make, model):
    agent = make(deps=lambda: Deps("ada", Connection("db1")), deps_type=Deps)

    @agent.tool
    async def describe(ctx: RunContext[Deps]) -> list[object]:
        return [
            ctx.deps.user,
            ctx.deps.db.url,
            ctx.tool_call_id,
            ctx.run_step,
            ctx.usage.requests,
            ctx.model.model_name,
        ]

    @agent.tool
    async def history(ctx: RunContext[Deps]) -> list[object]:
        return [ctx.prompt, len(ctx.messages)]

    model.script("go", {"calls": [["c1", "describe", {}]]}, {"calls": [["c2", "history", {}]]})
    run = Runner(app).start("ask")
    assert list(map(json.loads, seen(run))) == [["ada", "db1", "c1", 1, 1, "scripted"], ["go", 4]]
    shown = run.calls["c1"].request
    assert (shown["arguments"], shown["deps"]["user"]) == ({}, "ada")
    assert "\\" not in json.dumps(shown)
    assert ["history" in call.request["$agent_context"] for call in run.calls.values()] == [False, True]


def test_changes_to_deps_come_back(app, make, model):
    agent = make(deps_type=Deps)

    @agent.tool
    def add(ctx: RunContext[Deps], item: str = "", cents: int = 0) -> None:
        ctx.deps.cart += [item] if item else []
        ctx.deps.total += cents

    @app.task
    async def shop(ctx):
        deps = Deps("ada", db := Connection("db1"), cart := [], session=uuid.UUID(int=0))
        await agent.run("go", deps=deps)
        return [cart, deps.total, deps.db is db]

    def turn(*arguments):
        return {"calls": [[f"c{n}", "add", values] for n, values in enumerate(arguments)]}

    model.script("go", turn({"item": "a", "cents": 1}, {"item": "b"}), turn({"cents": 2}))
    assert Runner(app).start(shop).result() == [["a", "b"], 3, True]
    model.script("go", turn({"cents": 1}, {"cents": 1}))
    assert "sequential=True" in failure(Runner(app).start(shop))["detail"]


@pytest.mark.parametrize("options", [{"deps_type": Socket}, {}])
def test_deps_that_cannot_be_stored_fail_before_any_request(app, make, model, options):
    make(deps=Socket, **options).tool(lambda ctx: None, name="pay")
    asked = model.script("go")
    assert "register_converter" in failure(Runner(app).start("ask"))["detail"]
    assert asked == []


def test_steps_receive_any_deps(app, make, model):
    agent = make(deps=Socket, deps_type=Socket)
    agent.tool(lambda ctx: type(ctx.deps).__name__, name="read", annotations=READ_ONLY)
    with_payments(agent)
    model.script("go", {"calls": [["r", "read", {}], *PAY["calls"]]})
    assert seen(Runner(app).start("ask")) == ["Socket", "paid 5"]


@pytest.mark.parametrize("read_only", [False, True])
def test_a_plain_sub_agent_counts_towards_usage(app, make, model, llm, read_only):
    agent, helper = make({"tools": {"research": {"read_only": read_only}}}), Agent(llm)

    @agent.tool
    async def research(ctx: RunContext) -> str:
        return (await helper.run("sub", usage=ctx.usage)).output

    @app.task
    async def count(ctx):
        result = await agent.run("go")
        await ctx.sleep("1h")
        return [result.output, result.usage.requests, result.usage.input_tokens]

    model.script("go", {"calls": [["c1", "research", {}]]})
    asked = model.script("sub", {"text": "found"})
    assert Runner(app).start(count).result() == ['["found"]', 3, 30]
    assert asked == [0]


@pytest.mark.parametrize("delegates", [True, False])
def test_a_durable_sub_agent_has_its_own_steps_and_calls(app, make, model, delegates):
    agent, cashier = make({"tools": {"checkout": {"delegates": delegates}}}), make(name="cashier")
    with_payments(cashier)

    @agent.tool
    async def checkout(ctx: RunContext) -> str:
        return (await cashier.run("sub", usage=ctx.usage)).output

    if not delegates:
        with pytest.raises(ValueError, match='uses the durable agent cashier; set .*"delegates"'):
            Runner(app)
        return
    model.script("go", {"calls": [["c1", "checkout", {}]]})
    model.script("sub", PAY)
    run = Runner(app).start("ask")
    assert seen(run) == ['["paid 5"]']
    assert steps(run) == ["bot:model", "cashier:model", "cashier:model#2", "bot:model#2"]
    assert [call.tool for call in run.calls.values()] == ["cashier-pay"]


def test_dynamic_and_named_toolsets(app, make, model, caplog):
    named = FunctionToolset(id="shop")
    named.add_function(lambda: "ordered", name="order")
    agent = make(
        {"tools": {"mine.greet": {"max_attempts": 2}, "mine.typo": {}}},
        lambda: "ada",
        deps_type=str,
        toolsets=[named.prefixed("x")],
    )

    @agent.toolset(id="mine")
    def mine(ctx: RunContext[str]):
        def later(day: date) -> str:
            return str(day + timedelta(1))

        tools = FunctionToolset([later])
        tools.add_function(lambda: f"hello {ctx.deps}", name="greet")
        tools.add_function(lambda: "read", name="read", annotations=READ_ONLY)
        return tools

    calls = [["x_order", {}], ["greet", {}], ["later", {"day": "2027-01-31"}], ["read", {}], ["later", {"day": "soon"}]]
    model.script("go", {"calls": [[f"c{n}", *call] for n, call in enumerate(calls)]})
    run = Runner(app).start("ask")
    assert seen(run)[:4] == ["ordered", "hello ada", "2027-02-01", "read"]
    assert "valid date" in seen(run)[4]
    assert caplog.text.count('"mine.typo" apply to none of the tools') == 1
    assert [call.tool for call in run.calls.values()] == ["bot-shop-order", "bot-mine-greet", "bot-mine"]


def test_mcp_tools(app, make, model, tmp_path):
    tickets = tmp_path / "tickets"
    server = StdioTransport(sys.executable, [str(Path(__file__).with_name("mcp_server.py")), str(tickets)])
    toolset = MCPToolset(server, id="tickets", init_timeout=120)
    make({"tools": {"tickets": {"errors_are_refusals": True}}}, toolsets=[toolset], retries=3)
    wary = make(name="wary", toolsets=[toolset])

    @app.task
    async def by_default(ctx):
        await wary.run("go")

    asked = model.script("go", {"calls": [["c", "create_ticket", {"title": ""}]]})
    assert (Runner(app).start(by_default).calls["c"].status, asked) == ("unknown", [0])
    calls = [["count_tickets", {}], *(["create_ticket", {"title": title}] for title in ("printer", "", "crash"))]
    asked = model.script("go", *({"calls": [[f"c{n}", *call]]} for n, call in enumerate(calls)))
    run = Runner(app).start("ask")
    assert [(call.name, call.tool, call.status) for call in run.calls.values()] == [
        ("c1", "bot-tickets", "succeeded"),
        ("c2", "bot-tickets", "failed_final"),
        ("c3", "bot-tickets", "unknown"),
    ]
    assert (tickets.read_text(), asked) == ("printer\ncrash\n", [0, 1, 2, 3])
    run.resolve("c3", "created crash")
    results = seen(run)
    assert "needs a title" in results.pop(2)
    assert results == ["no tickets", "created printer", "created crash"]


def test_the_frameworks_own_approval_flow(app, make, model):
    agent = make(output_type=[str, DeferredToolRequests])
    agent.tool(lambda ctx: ctx.tool_call_approved, name="pay", requires_approval=True)

    @app.task
    async def confirm(ctx):
        first = await agent.run("go")
        results = DeferredToolResults(approvals={"c1": await ctx.signal("confirmed")})
        return (await agent.run(message_history=first.all_messages(), deferred_tool_results=results)).output

    model.script("go", {"calls": [["c1", "pay", {}]]})
    run = Runner(app).start(confirm)
    assert run.calls == {}
    run.signal("confirmed", True)
    assert seen(run) == ["true"]


def test_transient_provider_errors_are_retried(app, make, model):
    make({"stream": True})
    asked = model.script("go", {"text": "one two three four", "faults": [429, 503, "cut"]})
    runner = Runner(app)
    run = runner.start("ask")
    runner.advance(RETRY_AFTER_S - 1)
    assert asked == [0]
    assert run.result() == "one two three four"
    assert asked == [0] * 4
    assert run.chunks == [
        ("bot:model", {"type": "text", "text": word, "agent": "bot"}) for word in ("one ", "two ", "three ", "four")
    ]


@pytest.mark.parametrize(("status", "requests"), [(400, 1), (401, 2), (500, 2)])
def test_a_final_provider_error_keeps_its_type(app, make, model, status, requests):
    agent = make({"retry": holdfast.Retry(attempts=2)})

    @app.task
    async def catch(ctx):
        try:
            await agent.run("go")
        except ModelHTTPError as error:
            await ctx.sleep("1h")
            return [error.status_code, error.body]

    asked = model.script("go", {"faults": [status] * 2})
    assert Runner(app).start(catch).result() == [status, {"message": f"scripted {status}"}]
    assert len(asked) == requests
    model.script("go", {"text": "recovered", "faults": [status] * requests})
    run = Runner(app).start("ask")
    assert (failure(run)["reason"], failure(run)["step"]) == ("step_failed", "bot:model")
    run.retry()
    assert run.result() == "recovered"


def test_errors_of_the_account_are_retried_and_those_of_the_request_are_not(app, make, model):
    make()
    asked = model.script("go", {"faults": [401, 402, 403, "no credit", 400]})
    with pytest.raises(holdfast.TaskFailed, match="scripted 400"):
        Runner(app).start("ask").result()
    assert len(asked) == 5


def test_a_fallback_model_takes_over(app, make, model):
    other = TestModel(custom_output_text="from the other")
    make({"retry": holdfast.Retry(attempts=1), "models": {"other": other}}, capabilities=[ModelFallback(other)])
    model.script("go", {"faults": [503]})
    assert Runner(app).start("ask").result() == "from the other"


def test_every_way_to_run_an_agent(app, make, model):
    handled = []

    async def handler(ctx, events):
        handled.extend([type(event).__name__ async for event in events])

    agent = make({"event_stream_handler": handler})
    payments = with_payments(agent)

    @app.task
    async def ways(ctx):
        async with agent.run_stream("go") as streamed:
            outputs = [[text async for text in streamed.stream_text()][-1]]
        async with agent.run_stream_events("go") as events:
            outputs += [[event async for event in events][-1].result.output]
        async with agent.iter("go") as nodes:
            outputs += [[node async for node in nodes][-1].data.output]
        return outputs + [result.output for result in await asyncio.gather(agent.run("go"), agent.run("go"))]

    asked = model.script("go", PAY)
    assert Runner(app).start(ways).result() == ['["paid 5"]'] * 5
    assert (len(asked), len(payments), handled.count("FunctionToolResultEvent")) == (10, 5, 5)


def test_an_agent_that_loses_a_race_starts_nothing_more(app, make, model):
    agent = make()
    with_payments(agent)

    @app.task
    async def impatient(ctx):
        winner, _ = await ctx.race(answer=agent.run("go"), late=ctx.sleep("1h"))
        await ctx.signal("end")
        return winner

    asked, runner = model.script("go", PAY), Runner(app)
    runner.inject_unknown("c1")
    run = runner.start(impatient)
    runner.advance("2h")
    run.resolve("c1", "paid")
    run.signal("end")
    assert (run.result(), asked) == ("late", [0])


def test_an_agent_works_only_in_a_task_function(app, make, model):
    agent, asked = make(), model.script("go")

    @app.task
    async def in_step(ctx):
        await ctx.step("ask", agent.run, "go")

    @app.task
    def in_thread(ctx):
        agent.run_sync("go")

    @app.task
    async def created_late(ctx):
        make(name="late")

    for options in ({}, {"run_id": "given"}):
        with pytest.raises(holdfast.Fail, match="must be awaited in the function of an `async def` task"):
            asyncio.run(agent.run("go", **options))
    for task in (in_step, in_thread, created_late):
        assert "durable agent" in failure(Runner(app).start(task))["detail"]
    assert asked == []


class Custom(AbstractToolset):
    id = "custom"

    async def get_tools(self, ctx):
        return await FunctionToolset([raises]).get_tools(ctx)

    async def call_tool(self, name, tool_args, ctx, tool):
        return "custom"


def test_tools_that_would_not_be_durable_are_refused(app, make, model):
    pure = {"pure": ["Custom.call_tool", "Custom.get_tools"]}
    plain, custom = make(), make(name="custom", toolsets=[WrapperToolset(Custom())], durability=pure)
    wrapped = make(name="wrapped", toolsets=[DynamicToolset(lambda ctx: Custom(), id="custom")])

    @app.task
    async def choose(ctx, input):
        agent = {"plain": plain, "custom": custom, "wrapped": wrapped}[input["agent"]]
        return (await agent.run("go", toolsets=[FunctionToolset([raises])] if agent is plain else None)).output

    model.script("go", {"calls": [["c1", "raises", {}]]})
    for agent in ("plain", "custom"):
        assert "would not be durable" in failure(Runner(app).start(choose, {"agent": agent}))["detail"]
    assert seen(Runner(app).start(choose, {"agent": "wrapped"})) == ["custom"]


@pytest.mark.parametrize(
    ("tools", "problem"),
    [
        ({"pya": {}}, 'no tool or toolset "pya"; it has pay'),
        ({"pay": {"approval": True}}, 'must be "none" or "required"'),
        ({"pay": {"aproval": "required"}}, 'unknown setting "aproval"'),
        ({"pay": {"approval": "required", "read_only": True}}, "must be a ledger call"),
        ({"pay": {"budget": 3, "read_only": True}}, '"budget", so it must be a ledger call'),
        ({"pay": {"rate_per_s": 3, "delegates": True}}, '"rate_per_s", so it must be a ledger call'),
    ],
)
def test_wrong_settings_stop_the_worker_from_starting(app, make, tools, problem):
    with_payments(make({"tools": tools}))
    with pytest.raises(ValueError, match=problem):
        Runner(app)
