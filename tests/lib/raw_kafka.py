"""The few requests of Kafka's protocol that no client sends: a transaction that its coordinator does not know.

    hang = HangingTransaction(bootstrap, "x.relay", 0, "x.relay-0")   # begins it: hides what follows in that partition
    hang.abort()                                                      # what kafka-transactions.sh abort sends

The broker accepts it where it does not ask the coordinator (transaction.partition.verification.enable=false, or a version
before it asked): as it did when a produce request arrived after the end marker of its transaction.
"""
import socket
import struct
import time


def _crc32c_table():
    table = []
    for n in range(256):
        for _ in range(8):
            n = (n >> 1) ^ (0x82F63B78 if n & 1 else 0)
        table.append(n)
    return table


_TABLE = _crc32c_table()


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = _TABLE[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFF


def varint(n):
    """Zigzag, as in records."""
    return unsigned((n << 1) ^ (n >> 63))


def unsigned(n):
    out = b""
    while n > 0x7F:
        out += bytes([n & 0x7F | 0x80])
        n >>= 7
    return out + bytes([n])


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def ask(bootstrap, api, version, body, flexible=False):
    """One request on a connection of its own; returns the answer behind its header."""
    header = struct.pack(">hhi", api, version, 7) + text("raw") + (b"\0" if flexible else b"")
    host, port = bootstrap.split(":")
    with socket.create_connection((host, int(port)), 60) as s:
        s.sendall(struct.pack(">i", len(header + body)) + header + body)
        data = b""
        while len(data) < 4 or len(data) < 4 + struct.unpack(">i", data[:4])[0]:
            chunk = s.recv(65536)
            assert chunk, "Kafka closed the connection"
            data += chunk
    return data[9 if flexible else 8:]


def batch(producer, epoch, sequence, key, value):
    """A record batch of one record, part of a transaction."""
    record = b"\0" + varint(0) + varint(0) + varint(len(key)) + key + varint(len(value)) + value + varint(0)
    record = varint(len(record)) + record
    now = int(time.time() * 1000)
    summed = struct.pack(">hiqqqhii", 0x10, 0, now, now, producer, epoch, sequence, 1) + record
    inner = struct.pack(">ibI", -1, 2, crc32c(summed)) + summed
    return struct.pack(">qi", 0, len(inner)) + inner


def identity_of(bootstrap, transactional_id):
    """Producer id and epoch of a transactional id; waits while its coordinator starts or ends its last transaction."""
    end = time.monotonic() + 60
    while True:
        ask(bootstrap, 10, 1, text(transactional_id) + b"\1")  # FindCoordinator: the broker becomes one
        answer = ask(bootstrap, 22, 1, text(transactional_id) + struct.pack(">i", 10000))  # InitProducerId
        _, error, producer, epoch = struct.unpack(">ihqh", answer[:16])
        if error == 0:
            return producer, epoch
        assert error in (14, 15, 16, 51) and time.monotonic() < end, f"InitProducerId: error {error}"
        time.sleep(0.05)


class HangingTransaction:
    def __init__(self, bootstrap, topic, partition, transactional_id, key=b"raw", value=b"late"):
        self.bootstrap, self.topic, self.partition = bootstrap, topic, partition
        self.producer, self.epoch = identity_of(bootstrap, transactional_id)
        records = batch(self.producer, self.epoch, 0, key, value)
        body = text(transactional_id) + struct.pack(">hii", -1, 20000, 1) + text(topic)
        body += struct.pack(">iii", 1, partition, len(records)) + records
        answer = ask(bootstrap, 0, 7, body)  # Produce
        at = 4 + 2 + len(topic) + 4 + 4
        error, self.offset = struct.unpack(">hq", answer[at:at + 10])
        assert error == 0, f"Produce: error {error}"

    def abort(self):
        """Where a coordinator of a later epoch (each start of the broker is one) has ended one of this producer, by that."""
        for coordinator in range(100):
            error = self._abort(coordinator)
            if error != 52:  # TRANSACTION_COORDINATOR_FENCED
                break
        assert error == 0, f"WriteTxnMarkers: error {error}"

    def _abort(self, coordinator):
        name = self.topic.encode()
        marker = struct.pack(">qhb", self.producer, self.epoch, 0) + unsigned(2) + unsigned(len(name) + 1) + name
        marker += unsigned(2) + struct.pack(">i", self.partition) + b"\0" + struct.pack(">i", coordinator) + b"\0"
        answer = ask(self.bootstrap, 27, 1, unsigned(2) + marker + b"\0", flexible=True)  # WriteTxnMarkers
        at = 1 + 8 + 1 + 1 + len(name) + 1 + 4
        return struct.unpack(">h", answer[at:at + 2])[0]
