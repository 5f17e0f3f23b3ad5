"""The client's requests to the HTTP API of `holdfast serve`."""

import contextlib
import http.client
import json
from collections.abc import Iterator
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Any, Literal, TypedDict
from urllib.parse import quote, urlencode, urlsplit

from ._values import _json
from ._values._values import Object, encode
from .errors import HoldfastError

Status = Literal["pending", "running", "succeeded", "failed", "cancelled"]
_TIMEOUT_SECONDS = 15
_DOWNLOAD_SECONDS = 120  # for a run, whose input and output can have 16 MiB each
_UPLOAD_BYTES_PER_SECOND = 100_000
_TOO_LARGE = "the request is too large for the API or a proxy in front of it; in nginx, raise client_max_body_size"
_WITHHELD = ('"[masked]"', '"sealed with ', '"not shown: ')  # what the API puts in place of a value


class ApiError(HoldfastError):
    """The HTTP API refused a request. `status` and the problem's `code` are None if it did not answer."""

    def __init__(self, detail: str, status: int | None = None, code: str | None = None) -> None:
        super().__init__(detail)
        self.status, self.code = status, code


class TaskNotFound(HoldfastError):
    """The task does not exist, was rejected or purged, or its submission is still in Kafka."""


class ResultGone(HoldfastError):
    """The task exists, but neither Kafka nor the API can supply its result."""


@dataclass(frozen=True)
class RunInfo:
    """A run, without its payloads."""

    task_id: str
    run_id: str
    handler: str
    status: Status
    labels: dict[str, str]
    created_at: datetime
    ended_at: datetime | None
    # "recovered": the task succeeded afterwards. "child": only a child task was rolled back.
    rollback: Literal["in_progress", "ended", "recovered", "child"] | None = None


@dataclass(frozen=True)
class Approval:
    """A tool call that waits for approval. `request` is masked, and None for a viewer's token."""

    operation_id: str
    task_id: str
    run_id: str
    step_id: str
    tool_name: str
    request: Any
    request_digest: str
    requested_at: datetime
    expires_at: datetime | None
    budget_reason: Literal["budget_exceeded", "budget_amount_invalid", "budget_key_missing"] | None = None
    """Why its tool's budget did not admit the call. None if it waits for another reason."""
    amount: float | None = None
    """What the call counts against its tool's budget. None without a budget or a valid amount."""


class RunFilter(TypedDict, total=False):
    status: Status
    handler: str
    label: list[str]
    """KEY=VALUE, or KEY for any value."""
    since: str
    """An RFC 3339 time, or an age such as "2h"."""
    until: str
    rolled_back: bool
    """Only runs with, or without, a rollback."""


class ScheduleOptions(TypedDict, total=False):
    time_zone: str
    missed: Literal["keep", "latest", "all", "skip"]
    overlap: Literal["wait", "allow", "skip", "queue"]
    expire_ms: int
    jitter_ms: int
    priority: int
    max_attempts: int


class Api:
    """Thread-safe: each request has its own connection. Redirects are not followed, so the token goes nowhere else."""

    def __init__(self, url: str, token: str | None, tenant_id: str) -> None:
        self._url, self._token, self._tenant_id = urlsplit(url), token, tenant_id
        if self._url.scheme not in ("http", "https") or not self._url.hostname:
            raise ValueError(f"api {url!r} must be an http or https URL")

    def request(
        self, *path: str, body: Object | None = None, query: Object | None = None, minimal: bool = False
    ) -> Any:
        with self.open(*path, body=body, query=query, minimal=minimal) as response:
            return _json.parse(response.read().decode())

    @contextlib.contextmanager
    def open(
        self, *path: str, body: Object | None = None, query: Object | None = None, minimal: bool = False
    ) -> Iterator[http.client.HTTPResponse]:
        """Yield a successful response. Raises ApiError, also if reading it fails.

        `minimal` asks for the outcome of a task or run, without its input and history.
        """
        target = "/".join([self._url.path.rstrip("/"), "api/v1", *(quote(part, safe="") for part in path)])
        is_run = path[0] == "runs" and len(path) > 1
        takes_tenant = path[0] not in ("session", "uploads") and not is_run
        if parameters := ({"tenant": self._tenant_id} if takes_tenant else {}) | (query or {}):
            target += "?" + urlencode(parameters, doseq=True)
        headers = {"Authorization": f"Bearer {self._token}"} if self._token else {}
        if minimal:
            headers["Prefer"] = "return=minimal"
        data = None if body is None else encode("the request", body, limit=False).encode()
        if data:
            headers["Content-Type"] = "application/json"
        kind = http.client.HTTPSConnection if self._url.scheme == "https" else http.client.HTTPConnection
        seconds = _DOWNLOAD_SECONDS if is_run else _TIMEOUT_SECONDS
        connection = kind(self._url.netloc, timeout=seconds + len(data or b"") / _UPLOAD_BYTES_PER_SECOND)
        try:
            connection.request("POST" if data else "GET", target, data, headers)
            response = connection.getresponse()
            if response.status == http.HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                raise ApiError(_TOO_LARGE, response.status, "too_large")
            if response.status >= http.HTTPStatus.MULTIPLE_CHOICES:
                problem = json.loads(response.read())
                raise ApiError(str(problem.get("detail", response.reason)), response.status, problem.get("code"))
            with response:
                yield response
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise ApiError(f"no usable answer from the API at {self._url.netloc}: {error}") from error
        finally:
            connection.close()

    def _items(self, path: str, query: Object, kind: type[Any]) -> Iterator[Object]:
        """Yield the fields of the dataclass `kind` for each item of a paged list."""
        while True:
            page = self.request(path, query=query)
            for item in page["items"]:
                values = {f.name: item[f.name] for f in fields(kind) if f.name in item}
                yield values | {k: datetime.fromisoformat(v) for k, v in values.items() if v and k.endswith("_at")}
            if page["next_cursor"] is None:
                return
            query = query | {"cursor": page["next_cursor"]}

    def runs(self, query: Object) -> Iterator[RunInfo]:
        query = {k: str(v).lower() if isinstance(v, bool) else v for k, v in query.items()}
        for values in self._items("runs", query, RunInfo):
            values["labels"] = values["labels"] or {}
            yield RunInfo(**values)

    def approvals(self, query: Object) -> Iterator[Approval]:
        return (Approval(**values) for values in self._items("approvals", query, Approval))

    def latest(self, task_id: str) -> RunInfo:
        """Raises TaskNotFound with the server's explanation."""
        if run := next(self.runs({"task": task_id, "limit": 1}), None):
            return run
        try:
            self.request("tasks", task_id, minimal=True)
        except ApiError as error:
            if error.status != http.HTTPStatus.NOT_FOUND:
                raise
            raise TaskNotFound(str(error)) from None
        if run := next(self.runs({"task": task_id, "limit": 1}), None):  # stored between the two requests
            return run
        raise TaskNotFound(f"there is no task {task_id}")

    def open_runs(self, run_ids: set[str]) -> set[str]:
        """Return those of up to 50 runs that have not ended."""
        page = self.request("runs", query={"run": sorted(run_ids), "limit": len(run_ids)})
        return {run["run_id"] for run in page["items"] if run["status"] in ("pending", "running")}

    def ending(self, run_id: str, status: str) -> Object | None:
        """Return the ended run as a result event, or None if its payload is not certain to be the original."""
        task = self.request("runs", run_id, minimal=True)
        stored = next((item for item in task["runs"] if item["run_id"] == run_id), None)
        if stored is None or self.request("session")["role"] != "operator":
            return None
        name = "output" if status == "succeeded" else "failure"
        if not stored.get("output_intact") and any(mark in json.dumps(stored[name]) for mark in _WITHHELD):
            return None
        body = {field: stored[field] for field in (name, "calls", "calls_truncated") if field in stored}
        return {"type": f"run.{status}", "time": stored["updated_at"], "run_id": run_id} | body
