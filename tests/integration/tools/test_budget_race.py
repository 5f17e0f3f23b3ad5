"""A budget on three pods that encrypt, with kills, lost responses and rollbacks. The service's ledger is the judge."""

import json
import random
import time

import pytest

from tests.lib.stack import wait_until

BUDGET, PERIOD_S = 1000, 2
CONFIG = """\
[key.k1]
env = KEY
[encryption]
write_key = k1
[tool.refund]
url = {url}/idem/refund
allow_private = true
capability = idempotency_key
retention_ms = 1h
timeout_ms = 3000
connect_timeout_ms = 3000
budget = {budget}
budget_of = /cents
budget_period_ms = {period}s
[tool.charge]
url = {url}/idem/charge
allow_private = true
capability = idempotency_key
retention_ms = 1h
timeout_ms = 3000
connect_timeout_ms = 3000
compensate_tool = refund
compensate_request = {{"cents": 50}}
[tool.refuse]
kind = exec
command = exit 64 #
"""


@pytest.mark.full
def test_no_period_exceeds_the_budget(new_site, tmp_path):
    with new_site(tmp_path, environment={"KEY": "11" * 32}) as site:
        remote, rng = site.remote(), random.Random(1)
        site.config = site.write_config(CONFIG.format(url=remote.url, budget=BUDGET, period=PERIOD_S))
        pods = [site.full_pod(site.config) for _ in range(3)]
        site.until("count(*) = 1 FROM @schema@.registry WHERE name = 'plan'")
        remote.script("/idem/refund", *(["ok"] * 19 + ["close_after"]) * 40)

        def enqueue(task, steps):
            site.db.sql("SELECT @iface@.enqueue('plan', %s, %s)", json.dumps({"steps": steps}), task)

        def decide(decision, limit):
            site.db.sql(
                "SELECT @iface@.admin_decide_approval(jsonb_build_object('operation', operation_id, 'digest', "
                "request_digest, 'decision', %s::text, 'by', 'ann', 'reason', 'checked')) "
                "FROM (SELECT * FROM @schema@.tool_operations WHERE approval = 'pending' AND status = 'prepared' "
                "LIMIT %s) o",
                decision,
                limit,
            )

        for n in range(4):
            enqueue(f"saga{n}", [{"id": "a", "tool": "charge"}, {"id": "b", "tool": "refuse", "after": ["a"]}])
            site.await_run(f"saga{n}", "failed")
        for wave in range(20):
            for n in range(10):
                steps = [{"id": f"r{k}", "tool": "refund", "request": {"cents": rng.randint(1, 20)}} for k in range(10)]
                enqueue(f"t{wave}-{n}", steps)
            time.sleep(1)  # spreads the calls over many periods
            if wave % 5 == 1:
                site.cli("rollback", f"saga{wave // 5}", "--reason", "test", config=site.config, dsn=site.db.dsn)
                decide("approved", 3)
            if wave % 7 == 3:
                pods.pop(0).kill()
                pods.append(site.full_pod(site.config))

        def all_settled():
            decide("denied", 200)
            return site.db.one(
                "SELECT count(*) = 2004 AND bool_and(status IN ('succeeded', 'failed_final')) "
                "FROM @schema@.tool_operations WHERE tool_name = 'refund'"
            )

        wait_until(all_settled, 180, "every refund is settled")
        calls = site.db.sql("SELECT * FROM @schema@.tool_operations WHERE tool_name = 'refund'")
        received = [one for one in remote.ledger()["executions"] if one["path"].startswith("/idem/refund")]
        assert {one["key"] for one in received} == {call.operation_id for call in calls if call.status == "succeeded"}
        approved = {call.operation_id for call in calls if call.approval == "approved"}
        spent = [(one["at"], json.loads(one["body"])["cents"]) for one in received if one["key"] not in approved]
        most = max(sum(cents for at, cents in spent if start <= at < start + PERIOD_S) for start, _ in spent)
        assert BUDGET / 2 < most <= BUDGET
        assert sum(cents for _, cents in spent) > 2 * BUDGET
        assert approved and any(call.approval == "denied" for call in calls)
        assert any(call.attempts > 1 for call in calls)
