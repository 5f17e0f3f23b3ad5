"""Generates the IDs of tasks, requests and signals."""

import os
import time
import uuid


def new_id() -> str:
    """A version 7 UUID. These are ordered by time, so PostgreSQL adds them to index pages that are in its cache."""
    value = bytearray((time.time_ns() // 1_000_000).to_bytes(6, "big") + os.urandom(10))
    value[6], value[8] = value[6] & 0x0F | 0x70, value[8] & 0x3F | 0x80
    return str(uuid.UUID(bytes=bytes(value)))
