"""The agent of the guide to budgets, on a pod."""

import re

import pytest

from tests.agents.local_stack import local_stack
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, ROOT

pytestmark = pytest.mark.timeout(1200)
APP = ROOT / "tests/agents/apps/budgeted.py"


def test_the_guide_shows_this_agent():
    section = (ROOT / "docs/guides/budgets.md").read_text().partition("\n## An agent's tool")[2]
    shown = re.search(r"```python\n(.*?)```", section, re.S)[1]
    assert shown.replace("\n\n", "\n") in re.sub(r"\n+", "\n", APP.read_text())


@pytest.mark.full
def test_a_customer_gets_the_reports_that_fit(build, python_site, model):
    model.script("go", *({"calls": [[f"c{n}", "credit_report", {"company": "x"}]]} for n in range(3)), {"text": "done"})
    with local_stack(f"{build}/cli/holdfast", APP, PYTHONPATH=python_site, MODEL_URL=model.url) as stack:
        for customer in "ann", "bob":
            stack.client.submit("research", {"text": "go", "customer": customer}, task_id=customer)
            [call] = wait_until(lambda task=customer: stack.client.approvals(task_id=task), PATIENCE, "the third call")
            assert (call.step_id, call.budget_reason, call.amount) == ("c2", "budget_exceeded", 3000)
        assert "matches nothing" not in stack.logs()
