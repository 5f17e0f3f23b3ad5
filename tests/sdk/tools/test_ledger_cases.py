"""A pod and the test runner of every SDK must agree with one table of ledger cases."""

import itertools
import os
import re

import pytest

from tests.sdk.languages import LANGUAGES
from tests.sdk.programs.ledger_cases import CASES, DEPLOYS, RELEASED, RESERVE, UNDONE, Turn
from tests.sdk.programs.long_names import with_long_names
from tests.sdk.programs.operators import in_runner, on_pod
from tests.sdk.programs.recovery import DECLARATIONS, FAIL, both, call, child, deploy, log_of, seq, step, wait
from tests.sdk.programs.turns import take_turns

pytestmark = pytest.mark.timeout(600)


def check_table(operator):
    take_turns(operator, CASES)
    _, undo = log_of(operator.folder, "a-compensation-is-built-from-its-template")
    assert undo["request"]["value"] == ["templated", 1]
    pay, undo = log_of(operator.folder, "rollback_on-cancel")
    assert undo["request"] == {"request": pay["request"], "result": pay["key"]}


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_runner_agrees(request, language, tmp_path):
    with in_runner(request, language, tmp_path) as operator:
        check_table(operator)
        take_turns(operator, DEPLOYS)
        take_turns(operator, with_long_names(CASES | DEPLOYS))


@pytest.mark.full
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_pod_agrees(request, language, tmp_path):
    with on_pod(request, language, tmp_path) as operator:
        check_table(operator)


def encrypted(folder):
    (folder / "key").write_text(os.urandom(32).hex())
    return {"key.k1.file": folder / "key", "encryption.write_key": "k1"}


@pytest.mark.full
def test_a_pod_agrees_with_long_names_encryption_and_live_runs(request, tmp_path):
    with on_pod(request, "python", tmp_path, encrypted(tmp_path) | {"pool.live_ms": 300}) as operator:
        cases = CASES | DEPLOYS
        del cases["the hook starts once for each failed run"]  # SQL cannot see that an encrypted journal has no work
        take_turns(operator, with_long_names(cases), operator.replace_pod)


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full
def test_a_pod_agrees_across_deploys(request, language, tmp_path):
    with on_pod(request, language, tmp_path) as operator:
        take_turns(operator, DEPLOYS, operator.replace_pod)
        # An adoption has no journal entry yet when another build gets the run, so the ledger must be checked too.
        [refusal] = operator.db.sql(
            "SELECT d.failure FROM @schema@.agent_runs r JOIN @schema@.run_data d USING (run_id) "
            "WHERE r.task_id ^@ 'cleanup-code-and' AND r.prev_run_id IS NULL"
        )
        assert 'recorded call "charge" now has no undo' in refusal.failure["detail"]


@pytest.mark.full
def test_an_operator_learns_why_an_undo_waits_and_sends_it(request, tmp_path):
    with on_pod(request, "python", tmp_path) as operator:
        take_turns(
            operator, {"order": CASES["another request to an undo's tool after a failed call needs an operator"]}
        )
        shown = " ".join(operator.cli("show", "order").stdout.split())
        assert "called undo itself" in shown and "holdfast op compensate" in shown
        undo = re.search(r"Operation (\S+) could not be undone", shown)[1]
        sent = operator.cli("op", "compensate", undo, "--reason", "the charge stands")
        assert sent.returncode == 0, sent.stderr
        operator.act({})
        assert operator.state("order")["rolled_back"]
        assert [line["name"] for line in log_of(tmp_path, "order")][3:] == ["charge.undo.compensate"]


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full_except("python")
def test_the_runner_repeats_an_undo_beyond_the_attempts_of_its_tool(request, language, tmp_path):
    tools = DECLARATIONS["tools"] | {"undo": {"capability": "safe_to_repeat", "max_attempts": 1}}
    turn = Turn("start plain", UNDONE, f"reserve {RELEASED} {RELEASED}", [RESERVE, FAIL], {RELEASED: "lost_once"})
    with in_runner(request, language, tmp_path, DECLARATIONS | {"tools": tools}) as operator:
        take_turns(operator, {"outage": [turn]})


# The declaration, a fault, and the commands after which the option would matter.
REFUSED = {
    "query_url": ("tools", {"capability": "query"}, "lost", []),
    "absent_is_final_after_ms": ("tools", {"capability": "query", "lookup": True}, "lost", []),
    "remote_cancel_tool": ("tools", {"on_cancel": "remote_cancel"}, "lost", ["cancel"]),
    "on_diverged": ("tasks", {"on_diverged": "wait"}, "", ["signal go"]),
}


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full_except("python")
def test_the_runner_names_an_option_that_it_does_not_model(request, language, tmp_path):
    declarations = {kind: {option: {} for option in REFUSED} for kind in ("tasks", "tools")}
    for option, (kind, others, _, _) in REFUSED.items():
        declarations[kind][option] = {option: 1} | others
    with in_runner(request, language, tmp_path, declarations) as operator:
        for (option, (_, _, fault, commands)), ignored in itertools.product(REFUSED.items(), (False, True)):
            operator.ignore = [option] * ignored
            deploy(tmp_path, option, seq(call("it", option), wait()), {"it": fault})
            states = [operator.act({option: f"start {option}"})[option]]
            deploy(tmp_path, option, step("other"), {})
            states += [operator.act({option: command})[option] for command in commands]
            refusals = [state.get("not_modelled", "") for state in states]
            assert not any(refusals[:-1]), option
            assert (f"does not model the option {option} of" in refusals[-1]) != ignored, states


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full_except("python")
def test_the_runner_executes_a_task_whose_options_it_does_not_model(request, language, tmp_path):
    tool = {"budget": 5, "total_budget": 9, "key_budget": 5, "key_by": "/case", "key_field": "/key"}
    task = {"key_by": "/case", "ordered": True, "stop_on_failure": True, "key_concurrency": 1, "debounce_ms": 100}
    with in_runner(request, language, tmp_path, {"tasks": {"plain": task}, "tools": {"pay": tool}}) as operator:
        take_turns(operator, {"order": [Turn("start plain", "succeeded", "pay", [call("pay")])]})


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.full_except("python")
def test_the_runner_refuses_a_run_that_an_earlier_one_could_delay(request, language, tmp_path):
    queues = {"ordered": True, "stop_on_failure": True, "key_concurrency": 1, "debounce_ms": 100}
    tasks = {"plain": {}} | {option: {option: value} for option, value in queues.items()}
    with in_runner(request, language, tmp_path, {"tasks": tasks, "tools": {}}) as operator:
        for option, overlap, ignored in itertools.product(queues, (False, True), (False, True)):
            operator.ignore = [option] * ignored
            first, second = child("a", wait() if overlap else step("work"), task=option), child("b", task=option)
            deploy(tmp_path, "parent", both(first, second) if overlap else seq(first, second), {})
            refusal = operator.act({"parent": "start plain"})["parent"].get("not_modelled", "")
            matters = overlap or option == "debounce_ms"
            assert (f"option {option} of" in refusal) == (matters and not ignored), (option, overlap, refusal)
