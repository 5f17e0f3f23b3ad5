"""A stand-in for a cloud API. Creating a machine starts a job, which takes the request's `seconds`."""

import contextlib
import json
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit


@dataclass
class Job:
    id: str
    key: str
    done_at: float
    cancelled: bool = False
    deleted: bool = False

    def describe(self) -> dict[str, str]:
        if self.cancelled:
            return {"id": self.id, "status": "cancelled"}
        if time.monotonic() < self.done_at:
            return {"id": self.id, "status": "running"}
        return {"id": self.id, "status": "done", "machine": f"vm-{self.id}"}


jobs: dict[str, Job] = {}


class Cloud(BaseHTTPRequestHandler):
    def reply(self, status: int, body: object, **headers: str) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Type": "application/json", "Content-Length": str(len(data)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    def reply_with(self, job: Job | None) -> None:
        self.reply(200 if job else 404, job.describe() if job else {})

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/machines":
            name = f"job-{time.monotonic_ns()}"
            jobs[name] = Job(name, self.headers["Idempotency-Key"], time.monotonic() + request["seconds"])
            self.reply(202, jobs[name].describe(), Location=f"/jobs/{name}")
            return
        job = jobs.get(self.path.removeprefix("/jobs/").removesuffix("/cancel"))
        if job and job.describe()["status"] == "running":
            job.cancelled = True
        self.reply_with(job)

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        keys = parse_qs(url.query).get("key", [])
        by_key = next((job for job in list(jobs.values()) if job.key in keys), None)
        self.reply_with(by_key or jobs.get(url.path.removeprefix("/jobs/")))

    def do_DELETE(self) -> None:
        job = jobs.get(self.path.removeprefix("/machines/vm-"))
        self.reply(200 if job and not job.deleted else 404, {})
        if job:
            job.deleted = True

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # holdfast closes connections with a reset
            super().handle()


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 8900), Cloud).serve_forever()
