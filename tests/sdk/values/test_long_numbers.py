"""A JSON number from another language reaches a Python Decimal with all its digits."""

import copy
import dataclasses
import random
from decimal import Decimal
from typing import Any

from holdfast._values import _json, _values


@dataclasses.dataclass
class Payment:
    amount: Decimal
    rate: float
    extra: Any


def receive(payment: Payment): ...


def test_decimals_keep_their_digits_also_through_the_journal():
    rng = random.Random(1)
    for _ in range(300):
        number = f"{rng.randrange(10 ** rng.randint(1, 22))}.{rng.randrange(10 ** rng.randint(1, 18))}"
        sent = _json.parse(f'{{"amount":{number},"rate":{number},"extra":["é",{number}]}}')
        for value in sent, _json.parse(_json.exact_text(sent, _values.dumps)):
            payment = _values.convert(receive, "payment", value)
            assert payment == Payment(Decimal(number), float(number), ["é", float(number)])


def test_without_a_decimal_it_is_an_ordinary_float():
    value = copy.deepcopy(_json.parse('{"amount":"1","rate":1.123456789012345678,"extra":1.123456789012345678}'))
    payment = _values.convert(receive, "payment", value)
    declared = _values._annotations.of(receive, "payment")
    expected = {"amount": "1", "rate": 1.1234567890123457, "extra": 1.1234567890123457}
    assert _values.plain("it", value) == _values.plain("it", payment, declared, _values.PRIVATE) == expected
