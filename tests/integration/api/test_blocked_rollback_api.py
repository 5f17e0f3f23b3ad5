"""Blocked rollbacks through the CLI and the API, on a real pod."""

from typing import Any

from tests.lib.api_stack import OPERATOR
from tests.lib.stack import wait_until

ACME = "acme-0123456789abcdef"
SETTINGS = [
    *(f"tool.{tool}.kind=exec" for tool in ("charge", "refund", "ship")),
    *(f"tool.{tool}.command=sh -c 'echo 1'" for tool in ("charge", "refund", "ship")),
    "tool.charge.compensate_tool=refund",
    "tool.declined.kind=exec",
    "tool.declined.command=sh -c 'exit 65'",
    "handler.plan.rollback_on=failure",
    f"api.operator_tokens=ops:{OPERATOR} ann[acme]:{ACME}",
]
AFTER = {"charge": [], "ship": ["charge"], "declined": ["ship"]}
ORDER = {"steps": [{"id": tool, "tool": tool, "request": {}, "after": after} for tool, after in AFTER.items()]}


def blocked(console: Any) -> list[str]:
    return sorted(run["task_id"] for run in console.lines("list", "--rollback-blocked"))


def test_one_command_decides_one_rollback_or_a_filter(console: Any) -> None:
    tenants = {"a": "default", "b": "default", "c": "default", "d": "acme"}
    for task, tenant in tenants.items():
        console.submit(task, ORDER, handler="plan", tenant_id=tenant)
    wait_until(lambda: blocked(console) == list(tenants), 60, "all rollbacks are blocked")
    assert "4 rollbacks of handler plan are blocked by a call of tool ship" in console.cli("status").stdout
    assert "The undo refund is not sent" in console.cli("show", "a").stdout

    kept = console.call("bulkRollback", body={"filter": {}, "keep": True}, token=ACME)["items"]
    assert [(run["task_id"], run["outcome"]) for run in kept] == [("d", "ok")]
    assert "keeps its remaining effects" in console.cli("rollback", "a", "--keep", "-r", "shipped").stdout
    assert "2 would be decided" in console.cli("bulk", "rollback", "--all", "--dry-run").stderr
    assert blocked(console) == ["b", "c"]
    assert "2 decided, 0 refused" in console.cli("bulk", "rollback", "--handler", "plan", "-r", "returned").stderr

    def undone() -> dict[str, int] | None:
        counts = {run["task_id"]: run.get("rollback_counts") for run in console.lines("list", "--rolled-back")}
        return {task: one["undone"] for task, one in counts.items()} if all(counts.values()) else None

    assert wait_until(undone, 60, "all rollbacks have ended") == {"a": 0, "b": 1, "c": 1, "d": 0}
    assert "blocked by a call" not in console.cli("status").stdout
