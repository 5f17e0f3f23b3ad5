"""Finds the topics on which a tenant's results can appear."""

import math
import time

from confluent_kafka import Consumer, KafkaError, Producer

from ..errors import HoldfastError

Partition = tuple[str, int]
_LIST_SECONDS = 30  # listing a large cluster is expensive


class ResultTopics:
    """The results topic and the routed ones, as far as the login can see them. Thread-safe."""

    def __init__(self, results: str, tenant_id: str) -> None:
        self.name = results
        self._tenant = f"{results}.tenant.{tenant_id}"
        self._listed: tuple[float, list[str]] = -math.inf, []

    def partitions(self, handle: Consumer | Producer, timeout: float) -> set[Partition]:
        """Raises KafkaException if Kafka does not answer within `timeout` seconds, and HoldfastError if it refuses."""
        at, names = self._listed
        if time.monotonic() - at < _LIST_SECONDS:
            topics = [handle.list_topics(name, timeout).topics[name] for name in names]
            if not any(topic.error for topic in topics):
                return {(name, p) for name, topic in zip(names, topics, strict=True) for p in topic.partitions}
        visible = handle.list_topics(None, timeout).topics
        names = [n for n in visible if n in (self.name, self._tenant) or n.startswith(f"{self.name}.handler.")]
        if not names:
            visible, names = handle.list_topics(self.name, timeout).topics, [self.name]
            if (error := visible[self.name].error) and error.code() != KafkaError.LEADER_NOT_AVAILABLE:
                raise HoldfastError(f"topic {self.name}: {error.str()}; check topic_prefix and the ACLs")
        self._listed = time.monotonic(), names
        return {(name, p) for name in names for p in visible[name].partitions}
