"""A copy of the data without its sequences keeps the gate closed, and says why."""

import re
from pathlib import Path

import psycopg
import pytest
from failover_calls import ended, recover, result, run_id
from retention_calls import finish, start

MANUAL = Path(__file__).resolve().parents[3] / "docs/operations/failover.md"


def open_gate(db):
    return db.sql("SELECT outcome, reason FROM @iface@.gate_open('ann', 'moved')")[0]


@pytest.mark.parametrize("history", ["gate", "run"])
def test_the_gate_opens_once_the_sequences_are_copied(db, history):
    if history == "gate":
        db.sql("SELECT FROM @iface@.gate_close('ann', 'moving')")
    else:
        finish(db, start(db))
    query = re.search(r'-Atc "(.*?)"', MANUAL.read_text(), re.DOTALL)[1].replace("'holdfast'", "'@schema@'")
    copies = db.sql(query)
    db.sql(
        "SELECT setval(format('%I.%I', schemaname, sequencename), start_value, false) FROM pg_sequences "
        "WHERE schemaname = '@schema@'"
    )
    for _ in range(3):  # an attempt must not advance a sequence past the problem
        refusal = open_gate(db)
        assert refusal.outcome == "not_allowed" and "logical replication" in refusal.reason
        if history == "gate":
            with pytest.raises(psycopg.Error, match="logical replication"):
                db.sql("SELECT FROM @iface@.gate_close('ann', 'audit')")
    for row in copies:
        db.sql(row.format)
    assert open_gate(db).outcome == "ok"


def test_a_recovery_before_the_first_event_is_not_taken_for_a_copy(db):
    db.sql("SELECT setval('@schema@.outbox_seq', 1, false)")
    run = run_id(db)
    db.submit(task="t", run_id=run)
    recover(db, [ended(run)])
    assert result(db, run)[0] == "succeeded" and not db.one("SELECT is_called FROM @schema@.outbox_seq")
    assert db.one("SELECT outcome FROM @iface@.gate_close('ann', 'audit')") == "ok"
    assert open_gate(db).outcome == "ok"
