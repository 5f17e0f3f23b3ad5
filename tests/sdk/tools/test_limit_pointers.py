"""What the Python SDK derives from the pointers of a tool's limits."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pytest
from pydantic import BaseModel, Field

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
