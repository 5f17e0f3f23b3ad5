"""The Python client's position in a results partition whose leader changes."""

import time
from unittest.mock import Mock

import pytest
from confluent_kafka import KafkaError, KafkaException

from holdfast._client._connection import end_offset


def consumer(*codes):
    answers = [*(KafkaException(KafkaError(code)) for code in codes), (0, 7)]
    return Mock(get_watermark_offsets=Mock(side_effect=answers))


def test_an_election_is_waited_out():
    electing = consumer(KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.LEADER_NOT_AVAILABLE)
    assert end_offset(electing, ("results", 0), time.monotonic() + 600) == 7


@pytest.mark.parametrize(
    "code, seconds", [(KafkaError.TOPIC_AUTHORIZATION_FAILED, 600), (KafkaError.NOT_LEADER_FOR_PARTITION, 0)]
)
def test_other_errors_and_the_deadline_end_the_wait(code, seconds):
    with pytest.raises(KafkaException):
        end_offset(consumer(code), ("results", 0), time.monotonic() + seconds)
