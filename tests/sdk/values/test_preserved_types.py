"""Python values without an annotation keep their types, or cause a warning."""

import random
import runpy
import threading
import uuid
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from types import SimpleNamespace
from typing import Any
from zoneinfo import ZoneInfo

import pydantic
import pytest

import holdfast
from holdfast.testing import Runner, TypeChangeWarning, replay
from tests.sdk.cluster import APPS, PATIENCE, ROOT, python_worker, with_worker

LEAVES = [
    *(Decimal("12.50"), Decimal("1E+30"), uuid.UUID(int=7), b"text", b"\0\xff", 7, "12", None, 1.5, 1e22, (1, "a")),
    -0.0,
    *(date(2026, 1, 2), time(3, 4), timedelta(-1, 2, 3), datetime(2026, 1, 2, tzinfo=UTC)),
    *(
        datetime.fromisoformat("2026-01-02T03:04"),
        datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
    ),
]


def generate(rng, depth=3):
    if not depth or rng.random() < 0.2:
        return rng.choice(LEAVES)
    a, b, key = generate(rng, depth - 1), generate(rng, depth - 1), rng.choice(LEAVES)
    return rng.choice([[a, b], (a, b), {"a": a, "b": b}, {key: a}, {key}, frozenset([key])])


def test_values_keep_their_types_on_every_path(caplog):
    app, rng, seen = holdfast.App(), random.Random(1), []
    echo = app.tool("echo")(lambda op, value: value)
    child = app.task("child")(lambda ctx, input: seen.append(input["value"]) or [input["value"], Decimal(1)])

    @app.task
    async def relay(ctx, input):
        value = await ctx.call("call", echo, await ctx.step("step", lambda: input["value"]))
        return await ctx.child("child", child, {"value": value})

    for value in [*LEAVES, {1: "a", "1": "b"}, *(generate(rng) for _ in range(60))]:
        output = Runner(app).start(relay, {"value": value}).result()
        assert repr(seen[-1]) == repr(output[0]) == repr(value)
    assert not caplog.records


def test_negative_zero_is_tagged_also_for_a_target_given_by_name():
    app = holdfast.App()
    echo = app.tool("echo")(lambda op, value: value)
    task = app.task("task")(lambda ctx: [ctx.call("own", echo, -0.0), ctx.call("named", "echo", {"value": -0.0})])
    calls = Runner(app).start(task).calls
    assert calls["own"].request == {"value": {"$holdfast": "$float", "value": "-0.0"}}
    assert calls["named"].request == calls["own"].request


class Invoice(pydantic.BaseModel):
    total: Decimal
    notes: dict[str, Any] = {}


def test_an_annotated_value_stays_plain_json():
    app = holdfast.App()

    @app.tool
    def send(op, invoice: Invoice) -> Invoice:
        return invoice

    @app.task
    def bill(ctx, invoice: Invoice) -> Invoice:
        return ctx.call("send", send, invoice)

    assert Runner(app).start(bill, Invoice(total=Decimal(3))).calls["send"].request == {"invoice": {"total": "3"}}
    mixed = Invoice(total=Decimal(3), notes={"due": date(2026, 1, 2)})
    assert Runner(app).start(bill, mixed).result() == mixed


def test_without_preserve_types_each_change_is_reported_once():
    app = holdfast.App(preserve_types=False)
    task = app.task("old")(lambda ctx, it: ctx.step(f"prices:{it['n']}", lambda: {7: [{"net": Decimal(12)}] * 2}))
    with pytest.warns(TypeChangeWarning) as warned:
        assert [Runner(app).start(task, {"n": n}).result() for n in (1, 2)] == [{"7": [{"net": "12"}] * 2}] * 2
    assert [str(warning.message) for warning in warned if warning.category is TypeChangeWarning] == [
        'the result of step "prices:1" changes type: a key of the value is int and arrives as str; '
        "[][].net is Decimal and arrives as str. Annotate the type, or remove preserve_types=False"
    ]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("before", [False, True])
def test_a_run_survives_a_change_of_the_setting(before):
    app, paid = holdfast.App(preserve_types=before), []
    pay = app.tool("pay")(lambda op, amount: paid.append(amount))
    task = app.task("task")(lambda ctx: [ctx.call("pay", pay, Decimal(3)), ctx.signal("go")])
    run = Runner(app).start(task)
    app.hooks.preserve_types = not before
    replay(app, run.history())
    run.cancel()
    run.retry()
    run.signal("go")
    assert (run.status, len(paid)) == ("succeeded", 1)


def test_a_malformed_tag_is_invalid_input():
    app = holdfast.App()
    task = app.task("task")(lambda ctx, input: None)
    for tag in ("$decimal", "$uuid", "$datetime", "$timedelta", "$dict", "$bytes"):
        for value in ("x", None, [[]]):
            with pytest.raises(holdfast.TaskFailed) as failed:
                Runner(app).start(task, {"a": {"$holdfast": tag, "value": value}}).result()
            assert failed.value.failure["reason"] == "invalid_input"


def test_a_providers_object_does_not_make_a_call_unknown(caplog):
    app, card = holdfast.App(), SimpleNamespace(to_dict=lambda: {"last4": "4242"})
    charge = SimpleNamespace(id="ch_1", api_key="k", _client=1, card=card, fee=float("nan"), lock=threading.Lock())
    charge.self = charge
    tool = app.tool("charge")(lambda op: charge)
    task = app.task("task")(lambda ctx: ctx.call("charge", tool))
    kept = {"id": "ch_1", "card": {"last4": "4242"}, "fee": None, "lock": None, "self": None}
    assert Runner(app).start(task).result() == kept
    assert "the result of charge will not arrive as it was returned" in caplog.text


def nested(depth, leaf):
    return SimpleNamespace(inner=nested(depth - 1, leaf)) if depth else leaf


def run_with_result(result):
    app, calls = holdfast.App(), []
    tool = app.tool("pay")(lambda op: calls.append(op) or result)
    run = Runner(app).start(app.task("task")(lambda ctx: ctx.call("pay", tool)))
    return run, calls


def test_a_providers_object_is_not_cut():
    rows = [SimpleNamespace(id=f"transfer-{n}", status="paid" * 10, token="t") for n in range(5000)]
    value = run_with_result(nested(20, rows))[0].result()
    for _ in range(20):
        value = value["inner"]
    assert value == [{"id": row.id, "status": row.status} for row in rows]


@pytest.mark.parametrize("result", [nested(61, 1), nested(1, [nested(1, "x" * 2**20)] * 17)], ids=["deep", "large"])
def test_a_providers_object_that_cannot_be_stored_whole_fails_the_run(result):
    run, calls = run_with_result(result)
    with pytest.raises(holdfast.TaskFailed) as failed:
        run.result()
    assert (failed.value.failure["reason"], len(calls)) == ("result_too_large", 1)


@pytest.mark.full
def test_types_survive_a_pod(new_site, tmp_path):
    with new_site(tmp_path, with_worker, python_worker(ROOT / "sdk/python/src", APPS / "preserved.py")) as cluster:
        value = {"id": uuid.UUID(int=7), "all": dict(enumerate(LEAVES))}
        cluster.start()
        relay = runpy.run_path(APPS / "preserved.py")["relay"]
        task = cluster.client.submit(relay, value)
        assert repr(task.result(PATIENCE)) == repr(value)
        assert cluster.db.one("SELECT remote_id FROM @schema@.tool_operations") == str(value["id"])
        floats = {"all": [1e23, -1.5e16, 1e15]}
        assert repr(cluster.client.submit(relay, floats).result(PATIENCE)) == repr(floats)
