"""Fixtures of the relay's tests."""

import pytest

from tests.lib.raw_kafka import HangingTransaction
from tests.lib.stack import wait_until


@pytest.fixture
def careless(house):
    """The broker appends to a transaction without asking its coordinator, as versions before KIP-890 do, and as it does
    when the answer was given before."""
    house.set_broker("transaction.partition.verification.enable", "false")
    # The broker takes it over some time after it has answered.
    wait_until(
        lambda: HangingTransaction(house.kafka.bootstrap, house.topic("intents"), 0, "trial").abort() or True,
        60,
        "it no longer asks",
    )
    yield house
    house.set_broker("transaction.partition.verification.enable", "true")
