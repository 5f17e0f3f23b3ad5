"""The load's Kafka producer, which outlasts restarts of the only broker."""

import itertools
import json
import threading
import time

import confluent_kafka

SETTINGS = {
    "enable.idempotence": True,
    "linger.ms": 5,
    "message.timeout.ms": 300000,
    "log_level": 0,
    "socket.timeout.ms": 10000,
    "reconnect.backoff.max.ms": 1000,
    "statistics.interval.ms": 1000,
}


class Producer:
    """Replaces a client that has forgotten its brokers (see broker/rebootstrap.c), and resends its records in order.

    Any thread may produce. Only one at a time may poll or flush.
    """

    def __init__(self, bootstrap):
        self.settings = SETTINGS | {"bootstrap.servers": bootstrap, "stats_cb": self._check}
        self.lock, self.numbers, self.unsent = threading.Lock(), itertools.count(), {}
        self.client, self.stranded = confluent_kafka.Producer(self.settings), False

    def _check(self, statistics):
        self.stranded = all(
            b["source"] not in ("configured", "learned") for b in json.loads(statistics)["brokers"].values()
        )

    def _send(self, number, topic, value, key, on_delivery):
        def delivered(error, message):
            with self.lock:
                del self.unsent[number]
            if on_delivery:
                on_delivery(error, message)

        self.client.produce(topic, value, key, on_delivery=delivered)
        self.unsent[number] = topic, value, key, on_delivery

    def produce(self, topic, value, key, on_delivery=None):
        with self.lock:
            self._send(next(self.numbers), topic, value, key, on_delivery)

    def poll(self, seconds):
        self.client.poll(seconds)
        if self.stranded:
            with self.lock:
                self.client, self.stranded = confluent_kafka.Producer(self.settings), False
                for number, record in list(self.unsent.items()):
                    self._send(number, *record)

    def flush(self, seconds):
        """Returns the number of records that are still undelivered."""
        end = time.monotonic() + seconds
        while self.unsent and time.monotonic() < end:
            self.poll(0.1)
        return len(self.unsent)
