"""What the Python SDK derives from the pointers of a tool's limits."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field

import holdfast
from holdfast._worker._worker import hello


class Voucher(BaseModel):
    cents: int = 500
    euros: Decimal = Field(Decimal("19.99"), alias="price")
    notes: dict[str, int] = {}


@dataclass
class Order:
    voucher: Voucher | None
    count: int


def grant(op, voucher: Voucher, order: Order, anything: Any, large: Voucher = Voucher(cents=900), cents: int = 7):  # noqa: B008
    pass


@pytest.mark.parametrize(
    ("pointer", "default", "warns"),
    [
        ("/cents", "7", False),
        ("/voucher/cents", "500", False),
        ("/voucher/price", "19.99", False),
        ("/order/voucher/cents", "500", False),
        ("/large/cents", "900", False),
        ("/order/count", None, False),
        ("/voucher/notes/any", None, False),
        ("/anything/at/all", None, False),
        ("/count", None, True),
        ("/voucher/cent", None, True),
        ("/cents/value", None, True),
    ],
)
def test_a_pointer_is_compared_with_the_parameters(caplog, pointer, default, warns):
    app = holdfast.App()
    app.tool(budget=1000, budget_of=pointer)(grant)
    assert hello(app)["tools"]["grant"].get("budget_default") == default
    assert (f"budget_of = {pointer} matches nothing" in caplog.text) == warns


class Refund(BaseModel):
    cents: int = Field(0, validation_alias=AliasChoices("cents", "amount", AliasPath("price", "total")))
    customer: int | None = Field(None, alias="client")
    account: UUID
    code: int | str


def refund(op, refund: Refund, again: list[Refund], customer: int, name: str):
    pass


@pytest.mark.parametrize(
    ("options", "readings"),
    [
        ({"budget_of": "/refund/cents"}, {"budget_aliases": "/refund/amount,/refund/price/total"}),
        ({"budget_of": "/again/0/price/total"}, {"budget_aliases": "/again/0/amount,/again/0/cents"}),
        ({"key_by": "/refund/client"}, {"budget_aliases": "/refund/customer", "budget_key_type": "number"}),
        ({"key_by": "/refund/account"}, {"budget_key_type": "uuid"}),
        ({"key_by": "/customer"}, {"budget_key_type": "number"}),
        ({"key_by": "/refund/code"}, None),
        ({"key_by": "/name"}, None),
    ],
)
def test_the_other_spellings_of_an_amount_or_key_are_declared(options, readings):
    app = holdfast.App()
    app.tool(budget=1000, **options)(refund)
    assert hello(app)["readings"].get("refund") == readings
