"""A commit request that the network delays until the same producer has begun its next transaction."""

import socket

from tests.integration.relay.relay_events import ONLY_RELAY, drained, outbox, published, runs
from tests.lib.proxy import HOST, Wire


class LateCommit:
    """Withholds one shard's first commit, which the client then repeats. The withheld request reaches the broker
    when the shard's next transaction has made its first write."""

    def __init__(self, broker_port, transactional_id):
        self.broker_port, self.transactional_id = broker_port, transactional_id.encode()
        self.request, self.delivered = None, False

    def watch(self, message):
        if self.delivered or self.transactional_id not in message.tail:
            return None
        if self.request is None:
            if message.kind != "EndTxn":
                return None
            self.request = message.tail
            return "before"
        return self.deliver if message.kind.startswith("Produce") else None

    def deliver(self, _link):
        with socket.create_connection((HOST, self.broker_port), timeout=30) as connection:
            connection.sendall(self.request)
            assert connection.recv(4), "the broker has answered"
        self.delivered = True


def test_a_late_commit_does_not_split_the_next_batch(house):
    late = LateCommit(house.kafka.port, f"{house.topic('relay')}-0")
    runs(house, 2)
    expected = outbox(house)
    with Wire(house.kafka.port, "kafka", late.watch) as wire:
        pod = house.pod(ONLY_RELAY, HOLDFAST_KAFKA_BOOTSTRAP_SERVERS=f"{HOST}:{wire.port}")
        drained(house)
        assert late.request is not None and not late.delivered
        house.arm("relay.after_read", "hold")
        runs(house, 2)
        expected |= outbox(house)
        house.disarm("relay.after_read", "hold")
        drained(house)
        pod.stop()
    assert late.delivered
    published(house, expected)
