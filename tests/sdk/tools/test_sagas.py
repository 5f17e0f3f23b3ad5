"""Registered undos, requested rollbacks and hand-written sagas: every SDK, on a pod that encrypts."""

import json
import os
import re

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk import languages
from tests.sdk.apps.sagas import VALUES
from tests.sdk.cluster import PATIENCE, ROOT, run, with_worker
from tests.sdk.saga_shop import (
    await_operation,
    await_task,
    begin,
    effects_of,
    op_command,
    retry_task,
    rolled_back,
    task_file,
)

DONE = ["reserve", "charge", "ship"]
UNDONE = ["reserve", "charge", "refund", "release"]


@pytest.fixture(scope="module", params=languages.PYTHON_BY_DEFAULT)
def shop(new_site, request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("sagas")
    with new_site(folder, with_worker, languages.worker(request, request.param, "sagas")) as made:
        (folder / "key").write_text(os.urandom(32).hex())
        made.settings |= {
            "key.k1.file": folder / "key",
            "encryption.write_key": "k1",
            "encryption.program_output": "false",
        }
        made.settings |= {
            "tool.void.kind": "exec",
            "tool.void.command": f"/bin/sh -c 'cat >> {folder}/voided.requests; echo {{}}'",
        }
        for name in ("cleanup", "drifting"):
            made.settings |= {f"handler.{name}.kind": "worker", f"handler.{name}.on_diverged": "fail"}
        made.start().await_events("worker.started", PATIENCE)
        yield made


@pytest.mark.full
@pytest.mark.only("python")
def test_a_saga_that_succeeds_undoes_nothing(shop):
    begin(shop, "fine", "order")
    assert await_task(shop, "fine", "r.status = 'succeeded'").rollback is None
    assert effects_of(shop, "fine") == DONE


def test_a_failure_runs_the_undos_and_a_retry_repeats_the_work(shop):
    begin(shop, "failed", "order", "refuse-ship")
    begin(shop, "declined", "order", "refuse-charge")
    assert rolled_back(shop, "failed").status == rolled_back(shop, "declined").status == "failed"
    assert (effects_of(shop, "failed"), effects_of(shop, "declined")) == (UNDONE, ["reserve", "release"])
    assert retry_task(shop, "failed") == retry_task(shop, "declined") == "succeeded"
    assert (effects_of(shop, "failed"), effects_of(shop, "declined")) == (UNDONE + DONE, ["reserve", "release", *DONE])


@pytest.mark.only("python")
def test_an_undo_and_its_lookup_get_the_call_that_a_retry_reused(shop):
    begin(shop, "described", "described")
    sent = await_operation(shop, "described", "o.step_id = 'charge' AND r.status = 'succeeded'")
    run(*shop.command("retry", "described", "--from", "pack", "--allow-succeeded"))
    await_task(shop, "described", "r.prev_run_id IS NOT NULL AND r.status = 'succeeded'")
    run(*shop.command("rollback", "described", "--reason", "test", settings={"postgres.dsn": shop.boss_dsn}))
    rolled_back(shop, "described")
    payment = "payment-described"
    call = {"request": {"id": "described"}, "result": {"id": payment}, "key": sent.external_key, "remote_id": payment}
    assert [json.loads(task_file(shop, "described", verb).read_text()) for verb in ("invoke", "lookup")] == [call] * 2


@pytest.mark.only("python")
def test_references_are_resolved_or_the_undo_is_not_sent(shop):
    for task in "voided", "misspelt", "without_call":
        begin(shop, task, task, "refuse-ship")
    rolled_back(shop, "voided")
    for task, why in ("misspelt", '"/result/number" does not exist'), ("without_call", "undoes no call"):
        undo = await_operation(shop, task, "o.undo_state = 'refused'")
        assert why in json.loads(op_command(shop, "show", undo, "--json").stdout)["evidence"][-1]["detail"]["why"]
        assert why in op_command(shop, "compensate", undo, "--reason", "test", code=2).stderr
    requests = task_file(shop, "voided", "requests")
    assert re.findall(r'"payment":\s*([^}]*)', requests.read_text()) == ['"payment-voided"']


@pytest.mark.only("python")
def test_an_operator_sends_an_undo_with_references(shop):
    begin(shop, "by_hand", "voided", "refuse-ship", "refuse-charge")
    rolled_back(shop, "by_hand")
    assert retry_task(shop, "by_hand") == "succeeded"
    shop.db.sql(
        "UPDATE @schema@.tool_operations o SET undo = 'compensate', undo_state = 'refused' FROM @schema@.agent_runs r "
        "WHERE r.run_id = o.run_id AND r.task_id = 'by_hand' AND r.status = 'succeeded' AND o.step_id = 'charge.undo'"
    )
    op_command(shop, "compensate", await_operation(shop, "by_hand", "o.undo_state = 'refused'"), "--reason", "test")
    await_operation(shop, "by_hand", "o.tool_name = 'void' AND o.status = 'succeeded'")
    assert "payment-by_hand" in task_file(shop, "voided", "requests").read_text()


@pytest.mark.only("python")
def test_a_caught_refusal_after_the_point_of_no_return_undoes_nothing(shop):
    begin(shop, "receipt", "with_receipt", "refuse-send_receipt")
    await_task(shop, "receipt", "r.status = 'succeeded'")
    assert effects_of(shop, "receipt") == DONE


@pytest.mark.only("python")
def test_the_undo_of_a_parent_outlives_the_links_of_its_child(shop):
    begin(shop, "unpaid", "rental", "refuse-second-charge")
    begin(shop, "paid", "rental")
    assert rolled_back(shop, "unpaid").status == "failed"
    assert effects_of(shop, "unpaid") == ["provision", "charge", "destroy"]
    await_task(shop, "paid", "r.status = 'succeeded'")
    assert effects_of(shop, "paid") == ["provision", *["charge"] * 12, "destroy"]


def test_the_function_waits_for_the_rollback_that_it_requests(shop):
    begin(shop, "polite", "polite", "refuse-ship")
    begin(shop, "parallel", "parallel")
    begin(shop, "rude", "polite", "refuse-ship", "refuse-apologize")
    await_task(shop, "polite", "r.status = 'succeeded'")
    assert effects_of(shop, "polite") == [*UNDONE, "apologize"]
    await_task(shop, "parallel", "r.status = 'succeeded'")
    assert effects_of(shop, "parallel") == ["reserve", "release"]
    await_task(shop, "rude", "r.status = 'failed' AND b.ended_at IS NOT NULL")
    assert retry_task(shop, "rude") == "succeeded"
    assert effects_of(shop, "rude") == UNDONE + DONE


def test_the_undo_of_a_cancelled_step_follows_its_effect(shop):
    begin(shop, "cancelled", "order", "hold")
    wait_until(lambda: effects_of(shop, "cancelled"), PATIENCE, "the step")
    shop.client.cancel("cancelled")
    await_task(shop, "cancelled", "EXISTS (SELECT FROM @schema@.followups f WHERE f.due_at > b.started_at + '1 s')")
    assert effects_of(shop, "cancelled") == ["reserve"]
    task_file(shop, "cancelled", "hold").unlink()
    rolled_back(shop, "cancelled")
    assert effects_of(shop, "cancelled") == ["reserve", "reserved", "release"]


@pytest.mark.full
def test_the_undo_of_a_step_that_a_failure_has_stopped_is_unconfirmed(shop):
    begin(shop, "abandoned", "parallel", "hold", "refuse-ship")
    begin(shop, "reserved", "order", "refuse-ship")
    for task, unconfirmed in ("abandoned", 1), ("reserved", None):
        ended = rolled_back(shop, task)
        assert shop.db.one("SELECT @schema@.rollback_report(%s)", ended.run_id).get("unconfirmed") == unconfirmed
        assert (ended.step_interrupted_at is None) == (unconfirmed is None)


@pytest.mark.full
def test_a_retry_does_not_forget_a_step_that_responded_to_the_failure(shop):
    begin(shop, "manual", "manual", "refuse-ship")
    begin(shop, "interrupted", "manual", "refuse-ship", "hold-release")
    wait_until(lambda: "release" in effects_of(shop, "interrupted"), PATIENCE, "the response")
    shop.client.cancel("interrupted")
    for task, status in ("manual", "failed"), ("interrupted", "cancelled"):
        await_task(shop, task, f"r.status = '{status}'")
        assert retry_task(shop, task) == "failed"
        assert "ship" not in effects_of(shop, task)


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_retry_that_tries_nothing_again_names_the_command_that_would(shop):
    begin(shop, "warned", "manual", "refuse-ship")
    await_task(shop, "warned", "r.status = 'failed'")
    assert 'holdfast retry --from "ship"' in run(*shop.command("retry", "warned", "--dry-run"))
    assert "warning" not in run(*shop.command("retry", "warned", "--from", "reserve", "--dry-run"))


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_replay_reports_a_removed_undo_tool_and_retry_a_forgotten_signal(shop, tmp_path):
    begin(shop, "signed", "signed", "refuse-ship")
    await_task(shop, "signed", "r.wait_signal IS NOT NULL")
    app = ROOT / "tests/sdk/apps/sagas.py"
    (tmp_path / "app.py").write_text(app.read_text().replace("refund", "give_back"))
    renamed = {"worker.app.command": shop.settings["worker.app.command"].replace(str(app), str(tmp_path / "app.py"))}
    assert "Divergent: 0" in run(*shop.command("replay"))
    checked = execute(shop.command("replay", settings=renamed), None)
    assert checked.returncode == 1 and 'needs the tool "refund"' in checked.stdout

    run(*shop.command("signal", "signed", "go"))
    rolled_back(shop, "signed")
    task_file(shop, "signed", "refuse-ship").unlink()
    assert "--leave signal:go" in execute(shop.command("retry", "signed"), 1).stdout
    run(*shop.command("retry", "signed", "--leave", "signal:go"))
    await_task(shop, "signed", "r.wait_signal IS NOT NULL")
    run(*shop.command("signal", "signed", "go"))
    await_task(shop, "signed", "r.status = 'succeeded'")


@pytest.mark.full
def test_replay_reports_a_stored_undo_that_its_tool_refuses(shop, tmp_path):
    begin(shop, "stored", "order", "hold")
    undo = await_operation(shop, "stored", "o.step_id = 'reserve.undo'")
    for settings, requests in ({}, [["stored"]]), ({"privacy.mask": "/id"}, []):
        assert "Divergent: 0" in run(*shop.command("replay", "--export", tmp_path, settings=settings))
        history = json.loads((tmp_path / f"{undo.run_id}.json").read_text())
        assert [[*one["undo_request"].values()] for one in history.get("undos", ())] == requests
    store = "UPDATE @schema@.tool_operations SET request_body = %s WHERE operation_id = %s"
    shop.db.sql(store, json.dumps({"id": {"of": "an earlier build"}}), undo.operation_id)
    checked = execute(shop.command("replay"), 1)
    assert 'its tool no longer accepts the stored undo "reserve.undo"' in checked.stdout
    assert effects_of(shop, "stored") in ([], ["reserve"])
    task_file(shop, "stored", "hold").unlink()
    await_task(shop, "stored", "r.status = 'succeeded'")


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_replay_warns_of_a_compensation_that_open_runs_lack(shop, tmp_path):
    for task in "early1", "early2":
        begin(shop, task, "shipped")
        await_task(shop, task, "r.wait_signal IS NOT NULL")
    app = ROOT / "tests/sdk/apps/sagas.py"
    (tmp_path / "app.py").write_text(app.read_text().replace("**options)(send)", 'compensate_tool="repay")(send)'))
    changed = {"worker.app.command": shop.settings["worker.app.command"].replace(str(app), str(tmp_path / "app.py"))}
    for settings, tools in ({}, []), (changed, ["ship"]):
        checked = execute(shop.command("replay", settings=settings))
        assert re.findall(r'compensation of tool "(\w+)"', checked.stderr) == tools


@pytest.mark.full
def test_a_divergence_names_cleanup_code(shop):
    with pytest.raises(Exception, match="replay diverged.*an earlier attempt started this in response to an error"):
        shop.client.submit("cleanup", {}, task_id="cleanup").result(PATIENCE)


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_refund_in_the_function_is_not_repeated_by_rollback_on(shop):
    begin(shop, "twice", "twice")
    rolled_back(shop, "twice")
    assert effects_of(shop, "twice") == ["pay", "repay", "p1"]


@pytest.mark.full
def test_a_call_without_arguments_or_result_is_compensated(shop):
    begin(shop, "locked", "locked", "refuse-ship")
    rolled_back(shop, "locked")
    assert effects_of(shop, "locked") == ["lock", "unlock"]


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_compensation_receives_the_exact_result(shop):
    for name in VALUES:
        begin(shop, name, "produced")
    for name in VALUES:
        rolled_back(shop, name)
        assert effects_of(shop, name) == ["True"], name


@pytest.mark.full
@pytest.mark.parametrize("shop", [pytest.param("go", marks=pytest.mark.go)], indirect=True)
def test_an_undo_with_a_null_request_is_sent(shop):
    begin(shop, "bare", "bare", "refuse-ship")
    rolled_back(shop, "bare")
    assert effects_of(shop, "bare") == ["reserve", "lock"]


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_an_operator_compensates_a_call_that_returned_nothing(shop):
    begin(shop, "kept", "kept")
    await_task(shop, "kept", "r.status = 'succeeded'")
    op_command(shop, "compensate", await_operation(shop, "kept", "true"))
    await_operation(shop, "kept", "o.tool_name = 'unlock' AND o.status = 'succeeded'")
    assert effects_of(shop, "kept") == ["lock", "unlock"]


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_call_that_was_resolved_with_null_is_compensated(shop):
    begin(shop, "resolved", "locked", "lose-lock", "refuse-ship")
    lost = await_operation(shop, "resolved", "o.status = 'unknown'")
    op_command(
        shop,
        "resolve",
        lost,
        "--succeeded",
        f"--revision={lost.revision}",
        "--evidence=e",
        "--reason=r",
        "--result=null",
    )
    rolled_back(shop, "resolved")
    assert effects_of(shop, "resolved") == ["lock", "unlock"]


@pytest.mark.full
@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_dropped_result_is_not_taken_for_null(shop):
    limit = shop.db.one("SELECT max_body_bytes FROM @schema@.control")
    shop.db.sql("UPDATE @schema@.control SET max_body_bytes = 150000")
    try:
        begin(shop, "dropped-long", "produced")
        refused = await_operation(shop, "dropped-long", "o.undo_state = 'refused'")
    finally:
        shop.db.sql("UPDATE @schema@.control SET max_body_bytes = %s", limit)
    assert '"/result" does not exist' in op_command(shop, "compensate", refused, code=None).stderr
    assert effects_of(shop, "dropped-long") == []


@pytest.mark.full
def test_a_step_does_not_execute_under_the_undo_of_another_request(shop):
    task_file(shop, "drifting", "crash").touch()
    with pytest.raises(Exception, match='(?i)recorded undo "reserve.undo" now has a different request.id'):
        shop.client.submit("drifting", {}, task_id="drifting").result(PATIENCE)
    assert (effects_of(shop, "drifting"), effects_of(shop, "drifting-b")) == (["reserve"], [])
    task_file(shop, "drifting-b", "refuse-ship").touch()
    assert retry_task(shop, "drifting") == "failed"
    rolled_back(shop, "drifting")
    assert effects_of(shop, "drifting") == effects_of(shop, "drifting-b") == ["reserve", "release"]


@pytest.mark.full
def test_a_crash_after_the_effect_of_a_step_loses_no_undo(shop):
    begin(shop, "crashed", "order", "crash", max_attempts=1)
    assert rolled_back(shop, "crashed").status == "failed"
    assert set(effects_of(shop, "crashed")[:-1]) == {"reserve"} and effects_of(shop, "crashed")[-1] == "release"


def test_the_guide_shows_these_applications():
    sources = ["apps/sagas.py", "apps/sagas.mjs", "go/sagas/main.go", "java/apps/Sagas.java"]
    text = " ".join(" ".join((ROOT / "tests/sdk" / name).read_text().split()) for name in sources)
    examples = re.findall(r"```\w+\n(.*?)```", (ROOT / "docs/guides/sagas.md").read_text(), re.DOTALL)
    examples = [example for example in examples if not example.startswith("holdfast ")]
    assert len(examples) == 12 and all(" ".join(example.split()) in text for example in examples)
