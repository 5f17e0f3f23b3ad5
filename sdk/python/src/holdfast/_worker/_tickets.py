"""Keeps what a pod has not acknowledged, for the next connection (sdk/worker-protocol.md, "Resuming")."""

from collections.abc import Callable
from typing import Any

from .._values._values import Object, dumps
from ..app import App
from . import _worker

_NOT_ENTERED = '{"detail":"the connection ended before the request arrived"}'


class Tickets:
    """Stands between a worker that outlives its connections and the current one. Use it on the event loop."""

    def __init__(self, app: App) -> None:
        self.worker = _worker.Worker(app, self._send)
        self._kept: dict[int, tuple[Any, dict[str, str]]] = {}  # the ticket, and the last line of each verb
        self._write: Callable[[str], None] = lambda _: None
        self._connection = self._last_id = 0
        self._resumed = False

    @property
    def open(self) -> bool:
        return bool(self._kept)

    def connect(self, write: Callable[[str], None]) -> Object:
        """Return the further fields of the new connection's hello."""
        self._write, self._resumed = write, False
        self._connection += 1
        return {"connection": self._connection, "last_id": self._last_id}

    def _send(self, call_id: int, verb: str, body: Any) -> None:
        line = f"{call_id} {verb} {dumps(body)}\n"
        if call_id in self._kept and verb != "chunk":
            self._kept[call_id][1][verb] = line
        if self._resumed or call_id == 0:
            self._write(line)

    def receive(self, call_id: int, verb: str, body: Object) -> None:
        self._last_id = max(self._last_id, call_id)
        if verb == "ack":
            self._kept.pop(call_id, None)
        elif verb == "resume":
            self._resume()
        elif verb == "offer":
            self._kept[call_id] = body["ticket"], {"not_sent": f"{call_id} not_sent {_NOT_ENTERED}\n"}
            self._write(f"{call_id} ready {{}}\n")
        else:
            if "ticket" in body:
                _, lines = self._kept.get(call_id, (None, {}))
                lines.pop("save" if verb == "saved" else "not_sent", None)
                self._kept[call_id] = body["ticket"], lines
            self.worker.receive(call_id, verb, body)

    def _resume(self) -> None:
        for call_id, (ticket, lines) in self._kept.items():
            self._write(f"{call_id} resume {dumps({'ticket': ticket, 'saving': 'save' in lines})}\n")
            for line in lines.values():
                self._write(line)
        self._write("0 resumed {}\n")
        self._resumed = True
