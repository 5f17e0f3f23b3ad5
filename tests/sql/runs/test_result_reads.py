"""Reading a result costs the same, whatever the run's input and calls."""

import functools
import secrets

import pytest
from database import intent
from neighbour_work import buffers
from workflow_calls import call, claim, commit, declare


@pytest.mark.cost
def test_a_result_reads_neither_input_nor_calls(db):
    declare(db)
    for task, size in ("small", 1), ("large", 300):
        db.submit(task=task, input={"text": secrets.token_hex(1000 * size)})
        [run] = claim(db)
        commit(db, run, intents=[intent(run, f"call{n}") for n in range(size)])
        commit(db, run, finish="failed", output={"reason": "done"})
    small, large = (functools.partial(call, db, "admin_result", task=task) for task in ("small", "large"))
    assert small()["runs"][0]["failure"] == large()["runs"][0]["failure"] == {"reason": "done"}
    assert buffers(db, large) <= buffers(db, small) + 4 < 30
    assert call(db, "admin_result", task="small", tenant="other") == {}
