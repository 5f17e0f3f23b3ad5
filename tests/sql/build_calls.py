"""Builds as their pods report them, and what operators do with them."""

import uuid
from typing import Any

from database import Database, intent, item
from retention_calls import call

SERVICE = "shop"


class Build:
    """One pod with one build of the service. A program is a handler without an SDK."""

    def __init__(self, db: Database, name: str, *, program: bool = False, **declared: Any) -> None:
        self.db, self.name, self.program = db, name, program
        self.token = str(uuid.uuid4())
        self.pod = f"{name}-{self.token[:4]}"
        self.owner = f"{self.pod}/{self.token}"
        self.declared = {"service": SERVICE, "handlers": ["plan"], "tools": ["pay", "refund"], "waits": ["plan"]}
        self.declared |= declared
        self.report()

    def report(self, ttl_ms: int = 600_000) -> None:
        worker = {"worker": "app", "build": self.name, "program": self.program} | self.declared
        call(self.db, "build_report", pod=self.pod, token=self.token, ttl_ms=ttl_ms, workers=[worker])
        handlers = self.declared["handlers"]
        report = {"pod": self.pod, "version": "0.11.0", "slots": dict.fromkeys(handlers, 100), "uptime_ms": 0}
        builds = {"handler_builds": dict.fromkeys(handlers, self.name)} if self.program else {}
        call(self.db, "pod_report", **report, **builds, ttl_ms=ttl_ms)

    def stop(self) -> None:
        self.report(ttl_ms=0)

    def claim(self, limit: int = 500) -> list[Any]:
        return self.db.claim(self.owner, limit, handlers=self.declared["handlers"])

    def tasks(self) -> list[str]:
        return sorted(run.task_id for run in self.claim())

    def commit(self, run: Any, **fields: Any) -> None:
        [done] = self.db.commit(item(run, self.owner, **fields))
        assert done.outcome == "ok", done
        run.revision = done.revision

    def begin(self, task: str = "t", **fields: Any) -> Any:
        """Starts a new run, and leaves it ready after one commit."""
        self.db.submit(task=task)
        [run] = self.claim()
        self.commit(run, checkpoint={"step": 1}, release=True, **fields)
        return run

    def plan(self, run: Any, step: str, **fields: Any) -> str:
        one = intent(run, step, **fields)
        self.commit(run, intents=[one])
        return one["operation_id"]

    def calls(self, *operation_ids: str, tools: tuple[str, ...] = ("pay", "refund")) -> list[Any]:
        rows = self.db.dispatch(self.owner, *operation_ids, tools=list(tools))
        return [row for row in rows if row.outcome == "claimed"]

    def give_back(self, run: Any) -> str:
        query = {"run": str(run.run_id), "owner": self.owner, "epoch": run.epoch, "step": "pay"}
        return call(self.db, "give_back_run", **query, **({"recheck": True} if self.program else {}))["outcome"]


def ramp(db: Database, build: str, percent: int, service: str = SERVICE) -> dict[str, Any]:
    return call(db, "admin_ramp_build", service=service, build=build, percent=percent, by="ann")


def promote(db: Database, build: str, service: str = SERVICE) -> dict[str, Any]:
    return call(db, "admin_promote_build", service=service, build=build, by="ann")


def listed(db: Database, *fields: str, **query: Any) -> dict[str, tuple[Any, ...]]:
    items = call(db, "admin_builds", **query)["items"]
    return {build["build"]: tuple(build[field] for field in fields) for build in items}


def old_pod(db: Database, ttl_ms: int = 600_000) -> None:
    call(db, "pod_report", pod="old", version="0.10.0", slots={}, uptime_ms=0, ttl_ms=ttl_ms)


def facts(db: Database) -> dict[str, Any]:
    return db.one("SELECT @schema@.rollout_facts()")
