"""The records that a reader has read last, so that a later wait need not read them again."""

from collections import deque
from collections.abc import Iterable

from confluent_kafka import Message

from ._topics import Partition

Offsets = dict[Partition, int]
"""By partition. A missing partition is read from its beginning."""
MAX_BYTES = 32 << 20
_RECORD_BYTES = 500  # beside its value


def position(message: Message) -> tuple[Partition, int]:
    return (message.topic() or "", message.partition() or 0), message.offset() or 0


class Recent:
    """Has every record from a floor to the reader's position. The floor rises as the oldest records are dropped."""

    def __init__(self, floor: Offsets) -> None:
        self._floor = dict(floor)
        self._all: deque[Message] = deque()
        self._by_key: dict[bytes, list[Message]] = {}
        self._bytes = 0

    def covers(self, start: Offsets) -> bool:
        return all(start.get(partition, 0) >= offset for partition, offset in self._floor.items())

    def of(self, key: bytes) -> Iterable[Message]:
        return self._by_key.get(key, ())

    def add(self, message: Message) -> None:
        self._all.append(message)
        self._by_key.setdefault(message.key() or b"", []).append(message)
        self._bytes += len(message) + _RECORD_BYTES
        while self._bytes > MAX_BYTES:
            self._drop_oldest()

    def _drop_oldest(self) -> None:
        oldest = self._all.popleft()
        self._bytes -= len(oldest) + _RECORD_BYTES
        key = oldest.key() or b""
        del self._by_key[key][0]
        if not self._by_key[key]:
            del self._by_key[key]
        partition, offset = position(oldest)
        self._floor[partition] = offset + 1
