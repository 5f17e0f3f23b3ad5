"""The service, slots and name that a process declares in its hello."""

import os
import socket

from .._values._values import Object, without_none
from ..app import App
from . import _django_connections

_DEFAULT_SLOTS = 100


def _slots(app: App) -> int | str:
    if app.slots is not None:
        return app.slots
    if text := os.environ.get("HOLDFAST_WORKER_SLOTS", "").strip():
        return int(text) if text.isdecimal() else text  # the pod explains what is wrong with it
    threads = app.hooks.slots or _django_connections.default_slots
    return threads.count if threads and not any(task._is_async for task in app.tasks.values()) else _DEFAULT_SLOTS


def of(app: App) -> Object:
    service = app.service or os.environ.get("HOLDFAST_WORKER_SERVICE", "").strip() or None
    process = f"{socket.gethostname()}:{os.getpid()}"
    only = app.only or os.environ.get("HOLDFAST_WORKER_ONLY", "").strip() or None
    return without_none(service=service, only=only, slots=_slots(app), process=process)
