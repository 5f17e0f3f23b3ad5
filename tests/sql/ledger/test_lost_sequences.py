"""A copy of the data without its sequences keeps the gate closed, and says why."""

import re
from pathlib import Path

import psycopg
import pytest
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
