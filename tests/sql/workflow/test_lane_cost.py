"""A claim does not read past the work that waits for other builds."""

import pytest
from build_calls import Build, ramp
from database import Database
from retention_calls import buffers

pytestmark = pytest.mark.cost


def cost(db: Database, statement: str) -> int:
    db.sql("ANALYZE @schema@.ready, @schema@.tool_operations")
    return buffers(db, f"SELECT * FROM @iface@.{statement}")


@pytest.mark.parametrize("reason", ["pin", "ramp", "refusal"])
def test_ready_runs(db: Database, reason: str) -> None:
    pinned = ["plan"] if reason == "pin" else []
    other, own = Build(db, "v1", pinned=pinned), Build(db, "v2", pinned=pinned)
    if reason == "ramp":
        ramp(db, "v1", 100)
    other.begin("theirs")
    if reason == "refusal":
        assert own.give_back(own.claim()[0]) == "released"
    claim = f"claim('{own.owner}', gen_random_uuid(), 10, 1000, '{{plan}}')"
    few = cost(db, claim)
    # Copies of that run's place in the queue, which is all that a claim may read.
    db.sql(
        "INSERT INTO @schema@.ready (run_id, tenant_id, handler, priority, since, lane) "
        "SELECT gen_random_uuid(), tenant_id, handler, priority, since, lane "
        "FROM @schema@.ready, generate_series(1, 100000)"
    )
    assert cost(db, claim) <= few + 20
    db.sql(
        "DELETE FROM @schema@.ready y WHERE NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = y.run_id)"
    )


def test_queued_calls(db: Database) -> None:
    other, own = Build(db, "v1", pinned=["plan"]), Build(db, "v2", pinned=["plan"])
    db.submit(task="t")
    other.plan(other.claim()[0], "pay")
    claim = f"claim_operations('{own.owner}', gen_random_uuid(), 10, 1000, '{{pay}}', NULL)"
    few = cost(db, claim)
    db.sql(
        "INSERT INTO @schema@.tool_operations SELECT copy.* FROM @schema@.tool_operations o, generate_series(1, 10000) n, "
        "jsonb_populate_record(o, jsonb_build_object('operation_id', o.operation_id || n, 'step_id', 's' || n)) copy"
    )
    assert cost(db, claim) <= few + 20
    db.sql("DELETE FROM @schema@.tool_operations WHERE step_id <> 'pay'")
