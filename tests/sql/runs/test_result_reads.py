"""Reading a result costs the same, whatever the run's input. Only a failure lists calls."""

import functools
import secrets

import pytest
from database import intent
from neighbour_work import buffers
from verbs import answered
from workflow_calls import call, claim, commit, declare


@pytest.mark.cost
@pytest.mark.parametrize(("status", "field", "calls"), [("succeeded", "output", 300), ("failed", "failure", 1)])
def test_a_result_reads_no_input_and_only_a_failure_reads_calls(db, status, field, calls):
    declare(db)
    for task, size in ("small", 1), ("large", 300):
        db.submit(task=task, input={"text": secrets.token_hex(1000 * size)})
        [run] = claim(db)
        commit(db, run, intents=[intent(run, f"call{n}") for n in range(min(size, calls))])
        while claimed := db.dispatch("d1"):
            for one in claimed:
                answered(db, one, "succeeded")
        commit(db, run, finish=status, output={"reason": "done"})
    small, large = (functools.partial(call, db, "admin_result", task=task) for task in ("small", "large"))
    assert small()["runs"][0][field] == large()["runs"][0][field] == {"reason": "done"}
    assert buffers(db, large) <= buffers(db, small) + 4 < 30
    assert call(db, "admin_result", task="small", tenant="other") == {}
