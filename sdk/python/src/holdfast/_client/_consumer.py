"""A consumer that notices when librdkafka has forgotten every broker."""

import json
from collections.abc import Callable

from confluent_kafka import Consumer

from .._values._values import Object

_CHECK_MS = 5000


class WatchedConsumer(Consumer):
    """Must be polled, or its statistics pile up.

    A restarting broker can list no brokers. librdkafka 2.10 and later then never connects again, and reports no error
    (confluentinc/librdkafka#5301). A poll sets `stranded` in that state, and the owner must open another consumer.
    """

    def __init__(self, properties: Object) -> None:
        self.stranded = False
        interval = int(properties.get("statistics.interval.ms", 0))
        self._forward: Callable[[str], object] | None = properties.get("stats_cb") if interval else None
        super().__init__(properties | {"statistics.interval.ms": interval or _CHECK_MS, "stats_cb": self._check})

    def _check(self, statistics: str) -> None:
        sources = {broker["source"] for broker in json.loads(statistics)["brokers"].values()}
        self.stranded = sources.isdisjoint(("configured", "learned"))
        if self._forward:
            self._forward(statistics)
