"""A Python value arrives equal to what was passed, or is refused with the name of its field."""

import hashlib
import json
import random
import uuid
from datetime import UTC, datetime
from decimal import Decimal
from fractions import Fraction

import pytest
from pydantic import BaseModel, Field, SecretStr, field_validator

import holdfast
from holdfast._tools import _arguments
from holdfast.testing import Runner


class Card(BaseModel):
    owner: str


class CompanyCard(Card):
    vat: str


class Charge(BaseModel):
    discount: int = Field(default=0, serialization_alias="discountCents")
    currency: str = Field(default="USD", validation_alias="ccy")
    token: SecretStr | None = None
    cards: dict[int, Card] = {}
    blob: bytes = b""
    tags: set[str] = set()
    amount: Decimal = Decimal(0)
    at: datetime | None = None


class Order(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


class Price(BaseModel):
    cents: int

    @field_validator("cents")
    @classmethod
    def scale(cls, value):
        return value * 100


def arrivals(annotation, value):
    app, seen = holdfast.App(), []

    @app.tool(max_response_bytes=900_000)
    def send(op, it: annotation) -> annotation:
        seen.append(it)
        return it

    def load() -> annotation:
        return value

    @app.task
    async def task(ctx):
        seen.extend([await ctx.call("send", send, value), await ctx.step("load", load)])

    Runner(app).start(task, max_attempts=1).result()
    return seen


@pytest.mark.parametrize("seed", range(40))
def test_models_round_trip(seed):
    rng = random.Random(seed)

    def text():
        return "".join(rng.choices('a"\\\n語😀', k=rng.randrange(5)))

    fields = {
        "discount": rng.getrandbits(70),
        "ccy": text(),
        "token": text(),
        "cards": {rng.randrange(99): Card(owner=text())},
        "blob": rng.randbytes(rng.randrange(4)),
        "tags": {text() for _ in range(4)},
        "amount": Decimal(rng.getrandbits(80)) / 100,
        "at": datetime.fromtimestamp(rng.getrandbits(30), UTC),
    }
    charge = Charge(**dict(rng.sample(sorted(fields.items()), rng.randrange(9))))
    seen = arrivals(Charge, charge)
    assert seen == [charge] * 3 and all(arrived.model_fields_set == charge.model_fields_set for arrived in seen)


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None


def test_unset_fields_reach_the_model_and_other_readers_get_every_field():
    app, patches = holdfast.App(), [Patch(name="a"), Patch(email=None)]
    sparse, full = [{"name": "a"}, {"email": None}], [patch.model_dump() for patch in patches]

    @app.tool
    def load(op) -> list[Patch]:
        return patches

    @app.task(exclude_unset=True)
    async def inner(ctx) -> list[Patch]:
        return await ctx.call("typed", load)

    @app.task
    async def outer(ctx):
        arrived = await ctx.child("inner", inner)
        assert [patch.model_dump(exclude_unset=True) for patch in arrived] == sparse
        return [arrived, await ctx.call("by-name", "load")]

    assert Runner(app).start(outer, max_attempts=1).result() == [full, full]


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (list[Card], [CompanyCard(owner="a", vat="b")], r"it\[0\] is a CompanyCard"),
        (Price, Price(cents=1), r"it\.cents would arrive"),
        (dict, {"note": "a\0"}, r"it\.note contains U\+0000"),
    ],
)
def test_a_value_that_would_change_is_refused(annotation, value, message):
    with pytest.raises(holdfast.TaskFailed, match=message):
        arrivals(annotation, value)


def test_a_request_keeps_the_key_that_marks_unset_fields():
    value = {"$holdfast_unset": ["a"], "a": 1}
    assert arrivals(dict, value)[0] == value


def test_an_oversized_output_fails_at_once():
    app, executions = holdfast.App(), []
    job = app.task("job")(lambda ctx: executions.append(1) or "x" * 17_000_000)
    with pytest.raises(holdfast.TaskFailed, match="output exceeds 16777216 bytes"):
        Runner(app).start(job).result()
    assert executions == [1]


def test_a_converter_and_a_long_text():
    holdfast.register_converter(Fraction, str, Fraction)
    assert arrivals(list, [Fraction(1, 3)]) == [[Fraction(1, 3)]] * 3
    assert arrivals(str, "語" * 140_000) == ["語" * 140_000] * 3


def test_generated_defaults_do_not_diverge():
    app = holdfast.App()

    @app.tool
    def send(op, order: Order):
        return order.id

    @app.task
    async def task(ctx, order: Order):
        await ctx.call("new", send, Order())
        return await ctx.call("input", send, order) == order.id

    assert Runner(app).start(task, {}, max_attempts=1).result() is True


def test_a_request_that_0_2_0_recorded_still_replays():
    @holdfast.App().tool
    def send(op, card: Card):
        pass

    body = {"tool": "send", "request": {"card": {"owner": "a", "vat": "b"}}}
    entry = {"value": None, "digest": hashlib.sha256(json.dumps(body, sort_keys=True).encode()).hexdigest()[:32]}
    request = _arguments.for_call("it", send, (CompanyCard(owner="a", vat="b"),), {}, entry)
    assert (request.body, request.digest) == (body, entry["digest"])


class Approval(BaseModel):
    by: str
    token: SecretStr
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


def test_a_typed_signal_is_validated_and_the_same_on_every_replay():
    app, seen = holdfast.App(), []

    @app.task
    async def approve(ctx):
        with pytest.raises(holdfast.InvalidSignal, match="token: Field required"):
            await ctx.signal("approval", type=Approval)
        seen.append(await ctx.signal("approval", type=Approval))
        await ctx.sleep("1h")
        return await ctx.signal("count", type=int | None)

    run = Runner(app).start(approve)
    run.signal("approval", {"by": "ada"})
    run.signal("approval", {"by": "ada", "token": SecretStr("t")})
    run.signal("count", "3")
    assert run.result() == 3
    assert len(seen) > 1 and all(approval == seen[0] for approval in seen)
    assert seen[0].token.get_secret_value() == "t"
