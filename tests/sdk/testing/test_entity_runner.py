"""Entities in the Python test runner and client. apps/entity.test.mjs is the counterpart."""

import asyncio
import enum
import uuid
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal

import pydantic
import pytest

import holdfast
from holdfast.testing import Blocked, Diverged, NotModelled, Runner, each_crash, replay
from tests.sdk.cluster import node_tests

app = holdfast.App()
outage = set()


@dataclass
class Entry:
    account: str | int
    cents: int


@dataclass
class Account:
    entries: list[int] = field(default_factory=list)


@app.entity(key_by="/account", initial=Account())
async def account(ctx: holdfast.Context, state: Account, entry: Entry) -> Account:
    state.entries.append(entry.cents)
    await ctx.sleep("1s")
    if entry.cents in outage or entry.cents < 0:
        raise holdfast.Fail("unavailable")
    await ctx.step(f"entry {len(state.entries)}", lambda: None)
    return state


@app.task
async def deposit(ctx: holdfast.Context, entry: Entry) -> int:
    return sum((await ctx.child("book", account, entry)).entries)


def declare(function, initial=0, key_by="/id"):
    own = holdfast.App()
    entity = own.entity("it", key_by=key_by, initial=initial)(function)
    return Runner(own), entity


def reason(run):
    with pytest.raises(holdfast.TaskFailed) as failed:
        run.result()
    return failed.value.failure["reason"]


def test_each_key_applies_its_events_once_and_in_order_at_every_crash_point():
    for runner in each_crash(app):
        runs = [runner.start(account, Entry(key, n)) for n, key in enumerate([7, "b", "7"])]
        assert [run.result().entries for run in runs] == [[0], [1], [0, 2]]
        assert [runner.entity_state(account, key) for key in (7, "c")] == [Account([0, 2]), Account()]


def test_a_failure_stops_the_key_until_it_is_retried_or_skipped():
    runner = Runner(app)
    runner.set_entity_state(account, "a", Account([1]))
    outage.add(20)
    first, second, third = (runner.start(account, Entry("a", cents)) for cents in (20, -1, 3))
    with pytest.raises(Blocked, match="task-1, which has failed"):
        third.result()
    assert runner.entity_state(account, "a") == Account([1])
    assert runner.start(deposit, Entry("b", 5)).result() == 5
    outage.clear()
    first.retry()
    assert reason(second) == "failed"
    second.skip()
    assert third.result() == Account([1, 20, 3])
    second.retry()
    assert reason(second) == "superseded"
    assert runner.start(deposit, Entry("a", 4)).result() == 28


def test_a_parent_waits_while_its_child_stops_a_key():
    runner = Runner(app)
    outage.add(30)
    cancelled, skipped, retried = (runner.start(deposit, Entry("a", 30)) for _ in range(3))
    with pytest.raises(Blocked, match="task-1:book has failed"):
        cancelled.result()
    cancelled.cancel()
    runner.advance("1m")
    skipped.calls["book"].child.skip()
    assert reason(skipped) == "child_failed"
    runner.advance("1m")
    outage.clear()
    child = retried.calls["book"].child
    child.retry()
    assert retried.result() == 30
    with pytest.raises(ValueError, match="already applied"):
        child.retry()


def test_malformed_and_cancelled_events_stop_nothing():
    runner = Runner(app)
    assert reason(runner.start("account", {"account": "a", "cents": "many"})) == "invalid_input"
    assert reason(runner.start("account", {"cents": 1})) == "invalid_key"
    runner.start(account, Entry("a", 1)).cancel()
    assert runner.start(account, Entry("a", 2)).result() == Account([2])


@dataclass
class Rich:
    total: Decimal = Decimal("0.10")
    days: set[date] = field(default_factory=set)
    counts: dict[int, int] = field(default_factory=dict)


def test_the_initial_state_gives_its_type_to_a_function_without_annotations():
    def count(ctx, state, event):
        return Rich(state.total * 2, state.days | {date(2026, 1, 1)}, {1: state.counts.get(1, 0) + 1})

    runner, entity = declare(count, Rich())
    runner.start(entity, {"id": True})
    expected = Rich(Decimal("0.40"), {date(2026, 1, 1)}, {1: 2})
    assert runner.start(entity, {"id": True}).result() == runner.entity_state(entity, True) == expected


@pytest.mark.parametrize("returned", [None, "text"])
def test_a_state_that_the_next_event_could_not_read_is_not_stored(returned):
    async def wrong(ctx, state: int, event):
        return returned

    runner, entity = declare(wrong)
    assert reason(runner.start(entity, {"id": 1})) == "invalid_result"
    assert runner.entity_state(entity, 1) == 0


def test_an_entity_cannot_continue_as_new():
    runner, entity = declare(lambda ctx, state, event: ctx.continue_as_new(event))
    assert reason(runner.start(entity, {"id": 1})) == "invalid_use"


class Tagged(pydantic.BaseModel):
    tag: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


def test_the_state_of_an_earlier_deployment_gets_stable_defaults_or_is_refused():
    seen = set()

    async def tagged(ctx, state: Tagged, event: Tagged) -> Tagged:
        seen.add(state.tag)
        await ctx.sleep("1s")
        return state

    runner, entity = declare(tagged, Tagged())
    _, earlier = declare(lambda ctx, state, event: state)
    runner.set_entity_state(earlier, 1, {"removed": None})
    runner.set_entity_state(earlier, 2, {"tag": 5})
    assert {runner.start(entity, {"id": 1}).result().tag} == seen
    assert reason(runner.start(entity, {"id": 2})) == "invalid_state"
    runner.set_entity_state(earlier, 3, {"renamed": 5})
    assert reason(runner.start(entity, {"id": 3})) == "invalid_state"


def test_a_history_has_the_state_before_its_event():
    runner = Runner(app)
    runner.set_entity_state(account, "a", Account([1]))
    run = runner.start(account, Entry("a", 2))
    run.result()
    history = run.history()
    replay(app, history)
    assert history.pop("entity") == {"state": {"entries": [1]}}
    with pytest.raises(Diverged, match="has no state"):
        replay(app, history)


@pytest.mark.parametrize(("key_by", "key"), [("key", "k"), ("key:/id", {"id": "k"})])
def test_the_key_may_be_that_of_the_record(key_by, key):
    runner, entity = declare(lambda ctx, state, event: state + 1, key_by=key_by)
    runner.start(entity, record=holdfast.KafkaRecord(key=key))
    assert runner.entity_state(entity, "k") == 1


def test_wrong_declarations_are_refused():
    with pytest.raises(TypeError, match="ctx, state, event"):
        declare(lambda ctx, event: 1)
    with pytest.raises(TypeError, match="needs key_by"):
        declare(lambda ctx, state, event: 1, key_by="")
    with pytest.raises(ValueError, match="does not match"):
        declare(account.function, initial=5)
    with pytest.raises(NotModelled, match="key_by"):
        declare(lambda ctx, state, event: 1, key_by="topic")[0].start("it")


def test_a_client_sends_keys_as_text_and_decodes_the_state(monkeypatch):
    stored = {"1": {}, "true": {"state": {"entries": [1]}}, "x": {"state": 5}}
    monkeypatch.setattr("holdfast.api.Api.request", lambda *path, query: stored[query["key"]])

    async def read(entity, key):
        async with holdfast.AsyncClient("127.0.0.1:1", api="http://127.0.0.1:1") as client:
            return await client.entity_state(entity, key)

    assert [asyncio.run(read(account, key)) for key in (1, True)] == [Account(), Account([1])]
    assert [asyncio.run(read("account", key)) for key in (1, True)] == [None, {"entries": [1]}]
    with pytest.raises(ValueError, match="does not match"):
        asyncio.run(read(account, enum.Enum("Key", {"X": "x"}, type=str).X))


def test_typescript(node_project):
    node_tests(node_project, "runner:", file="entity.test.mjs")


@dataclass
class Ledger:
    accounts: list[Account] = field(default_factory=list)


def test_a_nested_field_is_not_dropped():
    own = holdfast.App()

    @own.entity(key_by="/id", initial=Ledger())
    async def it(ctx, state: Ledger, event: dict) -> Ledger:
        return state

    runner, key = Runner(own), uuid.uuid4()
    runner.set_entity_state(declare(lambda ctx, state, event: state)[1], key, {"accounts": [{"renamed": 5}]})
    run = runner.start(it, {"id": str(key)})
    assert reason(run) == "invalid_state"


@pytest.mark.parametrize(("undoes", "status", "left"), [(True, "succeeded", 70), (False, "running", 100)])
def test_an_event_is_undone_or_holds_a_retry(undoes, status, left):
    own, closed = holdfast.App(), True
    wallet = own.entity("wallet", key_by="/id", initial=100)(lambda ctx, state, event: state + event["cents"])
    ship, refund = own.tool("ship")(lambda op: None), {"id": 1, "cents": 30}

    @own.task
    async def order(ctx):
        undo = {"undo": holdfast.Undo(wallet, refund)} if undoes else {}
        await ctx.child("debit", wallet, {"id": 1, "cents": -30}, **undo)
        if closed and not undoes:
            await ctx.child("refund", wallet, refund)
        if closed:
            raise holdfast.Fail("closed")
        await ctx.call("ship", ship)

    runner = Runner(own)
    run = runner.start(order)
    assert runner.entity_state(wallet, 1) == 100
    closed = False
    run.retry(from_step="debit")
    assert (run.status, runner.entity_state(wallet, 1)) == (status, left)
    with pytest.raises(TypeError, match="an entity and one event"):
        holdfast.Undo(order, {})
