"""The deprecated setting `defaults`. apps/recorded_types.test.mjs has the counterpart."""

import pytest

import holdfast
from holdfast._worker._worker import hello


@pytest.mark.parametrize("options", [{}, {"defaults": "0.7"}])
def test_the_value_0_7_is_accepted_and_always_declared(options):
    app = holdfast.App(**options)
    app.task("task")(lambda ctx: None)
    app.tool("tool")(lambda op: None)
    declared = hello(app)
    assert declared["tasks"]["task"]["defaults"] == declared["tools"]["tool"]["defaults"] == "0.7"


@pytest.mark.parametrize("defaults", ["0.5", "0.6", "", 0.7])
def test_other_values_are_refused(defaults):
    with pytest.raises(ValueError, match='no longer supported; follow "Upgrading to 0.10.0"'):
        holdfast.App(defaults=defaults)
