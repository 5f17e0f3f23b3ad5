"""Invalid and generated values in the request of an undo. apps/undo_requests.test.mjs is the counterpart."""

import itertools

import pydantic
import pytest

import holdfast
from holdfast import Undo
from holdfast.testing import Runner
from tests.sdk.cluster import run

IDS = itertools.count()


class Payment(pydantic.BaseModel):
    id: int = pydantic.Field(default_factory=IDS.__next__)


class Shop:
    def __init__(self):
        self.app, self.charged, self.refunded = holdfast.App(), [], []

        @self.app.tool
        def charge(op, payment: Payment):
            self.charged.append(payment.id)

        @self.app.tool
        def refund(op, id: int, payment: Payment | None = None):
            self.refunded.append(id)

        self.charge, self.refund = charge, refund

    def start(self, function):
        return Runner(self.app).start(self.app.task(function), max_attempts=3)


@pytest.fixture
def shop():
    return Shop()


def test_an_invalid_undo_fails_before_the_effect(shop):
    async def task(ctx):
        await ctx.call("charge", shop.charge, Payment(), undo=Undo(shop.refund, "seven"))

    with pytest.raises(holdfast.TaskFailed, match="the undo refund has an invalid request: id"):
        shop.start(task).result()
    assert shop.charged == []


def test_a_tool_given_by_name_takes_a_plain_value_as_its_first_argument(shop):
    async def task(ctx):
        await ctx.call("refund", "refund", 7, undo=Undo("refund", 8))
        await ctx.call("again", "refund", id=9)

    shop.start(task).rollback()
    assert shop.refunded == [7, 9, 8]


def test_the_undo_of_an_adopted_call_keeps_its_generated_id(shop):
    async def task(ctx):
        payment = Payment()
        await ctx.call("charge", shop.charge, payment, undo=Undo(shop.refund, payment.id))
        await ctx.step("pack", int)

    order = shop.start(task)
    for _ in range(2):
        order.retry(from_step="pack", allow_succeeded=True)
    order.rollback()
    assert len(shop.charged) == 1 and shop.refunded == shop.charged


def test_an_undo_cannot_be_added_to_a_call_with_a_generated_id(shop):
    async def task(ctx):
        payment = Payment()
        options = {"undo": Undo(shop.refund, payment.id)} if shop.charged else {}
        await ctx.call("charge", shop.charge, payment, **options)

    with pytest.raises(holdfast.TaskFailed, match="generated defaults that its new undo cannot reproduce"):
        shop.start(task).result()
    assert shop.refunded == []


def test_a_step_is_not_repeated_with_another_generated_id(shop):
    async def task(ctx):
        await ctx.step("reserve", lambda: 1 / 0, undo=Undo(shop.refund, 1, Payment()))

    with pytest.raises(holdfast.TaskFailed, match="now has a different request.payment.id"):
        shop.start(task).result()


@pytest.mark.parametrize(
    ("pointer", "sent"), [("/result/id", [7]), ("/remote_id", ["7"]), ("/request/cents", [500]), ("/result/other", [])]
)
def test_an_undo_gets_its_call_and_resolves_references(shop, pointer, sent):
    seen = []

    @shop.app.tool
    def pay(op, cents):
        return {"id": 7}

    @shop.app.tool
    def repay(op, value):
        seen.append((value, op.undone))

    async def task(ctx):
        await ctx.call("pay", pay, 500, undo=Undo("repay", value={"$ref": pointer}))

    order = shop.start(task)
    order.rollback()
    assert [value for value, _ in seen] == sent and order.rolled_back == bool(sent)
    for _, call in seen:
        assert (call.request, call.result, call.remote_id) == ({"cents": 500}, {"id": 7}, "7")
        assert call.key == order.calls["pay"].key


def test_typescript(node_project):
    assert "# fail 0" in run("node", "--test-reporter=tap", "undo_requests.test.mjs", cwd=node_project)
