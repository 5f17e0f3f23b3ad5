"""Registered undos, requested rollbacks and hand-written sagas: every SDK, on a pod that encrypts."""

import json
import os
import re

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk import languages
from tests.sdk.apps.sagas import VALUES
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.saga_shop import Shop

DONE = ["reserve", "charge", "ship"]
UNDONE = ["reserve", "charge", "refund", "release"]


@pytest.fixture(scope="module", params=languages.PYTHON_BY_DEFAULT)
def shop(new_site, request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("sagas")
    with new_site(folder, Shop, languages.worker(request, request.param, "sagas")) as made:
        (folder / "key").write_text(os.urandom(32).hex())
        made.settings |= {
            "key.k1.file": folder / "key",
            "encryption.write_key": "k1",
            "encryption.program_output": "false",
        }
        made.start().await_events("worker.started", PATIENCE)
        yield made


def test_a_saga_that_succeeds_undoes_nothing(shop):
    shop.begin("fine", "order")
    assert shop.until("fine", "r.status = 'succeeded'").rollback is None
    assert shop.effects("fine") == DONE


def test_a_failure_runs_the_undos_and_a_retry_repeats_the_work(shop):
    shop.begin("failed", "order", "refuse-ship")
    shop.begin("declined", "order", "refuse-charge")
    assert shop.rolled_back("failed").status == shop.rolled_back("declined").status == "failed"
    assert (shop.effects("failed"), shop.effects("declined")) == (UNDONE, ["reserve", "release"])
    assert shop.retry("failed") == shop.retry("declined") == "succeeded"
    assert (shop.effects("failed"), shop.effects("declined")) == (UNDONE + DONE, ["reserve", "release", *DONE])


def test_the_function_waits_for_the_rollback_that_it_requests(shop):
    shop.begin("polite", "polite", "refuse-ship")
    shop.begin("parallel", "parallel")
    shop.begin("rude", "polite", "refuse-ship", "refuse-apologize")
    shop.until("polite", "r.status = 'succeeded'")
    assert shop.effects("polite") == [*UNDONE, "apologize"]
    shop.until("parallel", "r.status = 'succeeded'")
    assert shop.effects("parallel") == ["reserve", "release"]
    shop.until("rude", "r.status = 'failed' AND b.ended_at IS NOT NULL")
    assert shop.retry("rude") == "succeeded"
    assert shop.effects("rude") == UNDONE + DONE


def test_the_undo_of_a_cancelled_step_follows_its_effect(shop):
    shop.begin("cancelled", "order", "hold")
    wait_until(lambda: shop.effects("cancelled"), PATIENCE, "the step")
    shop.client.cancel("cancelled")
    shop.until("cancelled", "EXISTS (SELECT FROM @schema@.followups f WHERE f.due_at > b.started_at + '1 s')")
    assert shop.effects("cancelled") == ["reserve"]
    shop.file("cancelled", "hold").unlink()
    shop.rolled_back("cancelled")
    assert shop.effects("cancelled") == ["reserve", "reserved", "release"]


def test_the_undo_of_a_step_that_a_failure_has_stopped_is_unconfirmed(shop):
    shop.begin("abandoned", "parallel", "hold", "refuse-ship")
    shop.begin("reserved", "order", "refuse-ship")
    for task, unconfirmed in ("abandoned", 1), ("reserved", None):
        ended = shop.rolled_back(task)
        assert shop.db.one("SELECT @schema@.rollback_report(%s)", ended.run_id).get("unconfirmed") == unconfirmed
        assert (ended.step_interrupted_at is None) == (unconfirmed is None)


def test_a_retry_does_not_forget_a_step_that_responded_to_the_failure(shop):
    shop.begin("manual", "manual", "refuse-ship")
    shop.begin("interrupted", "manual", "refuse-ship", "hold-release")
    wait_until(lambda: "release" in shop.effects("interrupted"), PATIENCE, "the response")
    shop.client.cancel("interrupted")
    for task, status in ("manual", "failed"), ("interrupted", "cancelled"):
        shop.until(task, f"r.status = '{status}'")
        assert shop.retry(task) == "failed"
        assert "ship" not in shop.effects(task)


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_retry_that_tries_nothing_again_names_the_command_that_would(shop):
    shop.begin("warned", "manual", "refuse-ship")
    shop.until("warned", "r.status = 'failed'")
    assert 'holdfast retry --from "ship"' in run(*shop.command("retry", "warned", "--dry-run"))
    assert "warning" not in run(*shop.command("retry", "warned", "--from", "reserve", "--dry-run"))


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_replay_reports_a_removed_undo_tool_and_retry_a_forgotten_signal(shop, tmp_path):
    shop.begin("signed", "signed", "refuse-ship")
    shop.until("signed", "r.wait_signal IS NOT NULL")
    app = ROOT / "tests/sdk/apps/sagas.py"
    (tmp_path / "app.py").write_text(app.read_text().replace('"refund"', '"give_back"'))
    renamed = {"worker.app.command": shop.settings["worker.app.command"].replace(str(app), str(tmp_path / "app.py"))}
    assert "Divergent: 0" in run(*shop.command("replay"))
    checked = execute(shop.command("replay", settings=renamed), None)
    assert checked.returncode == 1 and 'needs the tool "refund"' in checked.stdout

    run(*shop.command("signal", "signed", "go"))
    shop.rolled_back("signed")
    shop.file("signed", "refuse-ship").unlink()
    assert "waits again for the signal go" in run(*shop.command("retry", "signed"))
    shop.until("signed", "r.wait_signal IS NOT NULL")
    run(*shop.command("signal", "signed", "go"))
    shop.until("signed", "r.status = 'succeeded'")


def test_replay_reports_a_stored_undo_that_its_tool_refuses(shop, tmp_path):
    shop.begin("stored", "order", "hold")
    undo = shop.operation("stored", "o.step_id = 'reserve.undo'")
    for settings, requests in ({}, [["stored"]]), ({"privacy.mask": "/id"}, []):
        assert "Divergent: 0" in run(*shop.command("replay", "--export", tmp_path, settings=settings))
        history = json.loads((tmp_path / f"{undo.run_id}.json").read_text())
        assert [[*one["undo_request"].values()] for one in history.get("undos", ())] == requests
    store = "UPDATE @schema@.tool_operations SET request_body = %s WHERE operation_id = %s"
    shop.db.sql(store, json.dumps({"id": {"of": "an earlier build"}}), undo.operation_id)
    checked = execute(shop.command("replay"), 1)
    assert 'its tool no longer accepts the stored undo "reserve.undo"' in checked.stdout
    assert shop.effects("stored") in ([], ["reserve"])
    shop.file("stored", "hold").unlink()
    shop.until("stored", "r.status = 'succeeded'")


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_replay_warns_of_a_compensation_that_open_runs_lack(shop, tmp_path):
    for task in "early1", "early2":
        shop.begin(task, "shipped")
        shop.until(task, "r.wait_signal IS NOT NULL")
    app = ROOT / "tests/sdk/apps/sagas.py"
    (tmp_path / "app.py").write_text(app.read_text().replace("**options)(send)", 'compensate_tool="repay")(send)'))
    changed = {"worker.app.command": shop.settings["worker.app.command"].replace(str(app), str(tmp_path / "app.py"))}
    for settings, tools in ({}, []), (changed, ["ship"]):
        checked = execute(shop.command("replay", settings=settings))
        assert re.findall(r'compensation of tool "(\w+)"', checked.stderr) == tools


def test_a_divergence_names_cleanup_code(shop):
    with pytest.raises(Exception, match="replay diverged.*an earlier attempt started this in response to an error"):
        shop.client.submit("cleanup", {}, task_id="cleanup").result(PATIENCE)


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_refund_in_the_function_is_not_repeated_by_rollback_on(shop):
    shop.begin("twice", "twice")
    shop.rolled_back("twice")
    assert shop.effects("twice") == ["pay", "repay", "p1"]


def test_a_call_without_arguments_or_result_is_compensated(shop):
    shop.begin("locked", "locked", "refuse-ship")
    shop.rolled_back("locked")
    assert shop.effects("locked") == ["lock", "unlock"]


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_compensation_receives_the_exact_result(shop):
    for name in VALUES:
        shop.begin(name, "produced")
    for name in VALUES:
        shop.rolled_back(name)
        assert shop.effects(name) == ["True"], name


@pytest.mark.parametrize("shop", [pytest.param("go", marks=pytest.mark.go)], indirect=True)
def test_an_undo_with_a_null_request_is_sent(shop):
    shop.begin("bare", "bare", "refuse-ship")
    shop.rolled_back("bare")
    assert shop.effects("bare") == ["reserve", "lock"]


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_an_operator_compensates_a_call_that_returned_nothing(shop):
    shop.begin("kept", "kept")
    shop.until("kept", "r.status = 'succeeded'")
    shop.op("compensate", shop.operation("kept", "true"))
    shop.operation("kept", "o.tool_name = 'unlock' AND o.status = 'succeeded'")
    assert shop.effects("kept") == ["lock", "unlock"]


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_call_that_was_resolved_with_null_is_compensated(shop):
    shop.begin("resolved", "locked", "lose-lock", "refuse-ship")
    lost = shop.operation("resolved", "o.status = 'unknown'")
    shop.op(
        "resolve", lost, "--succeeded", f"--revision={lost.revision}", "--evidence=e", "--reason=r", "--result=null"
    )
    shop.rolled_back("resolved")
    assert shop.effects("resolved") == ["lock", "unlock"]


@pytest.mark.parametrize("shop", ["python"], indirect=True)
def test_a_dropped_result_is_not_taken_for_null(shop):
    limit = shop.db.one("SELECT max_body_bytes FROM @schema@.control")
    shop.db.sql("UPDATE @schema@.control SET max_body_bytes = 150000")
    try:
        shop.begin("dropped-long", "produced")
        refused = shop.operation("dropped-long", "o.undo_state = 'refused'")
    finally:
        shop.db.sql("UPDATE @schema@.control SET max_body_bytes = %s", limit)
    assert '"/result" does not exist' in shop.op("compensate", refused, code=None).stderr
    assert shop.effects("dropped-long") == []


def test_a_step_does_not_execute_under_the_undo_of_another_request(shop):
    shop.file("drifting", "crash").touch()
    with pytest.raises(Exception, match='(?i)recorded undo "reserve.undo" now has a different request.id'):
        shop.client.submit("drifting", {}, task_id="drifting").result(PATIENCE)
    assert (shop.effects("drifting"), shop.effects("drifting-b")) == (["reserve"], [])
    shop.file("drifting-b", "refuse-ship").touch()
    assert shop.retry("drifting") == "failed"
    shop.rolled_back("drifting")
    assert shop.effects("drifting") == shop.effects("drifting-b") == ["reserve", "release"]


@pytest.mark.full_except("python")
def test_a_crash_after_the_effect_of_a_step_loses_no_undo(shop):
    shop.begin("crashed", "order", "crash", max_attempts=1)
    assert shop.rolled_back("crashed").status == "failed"
    assert set(shop.effects("crashed")[:-1]) == {"reserve"} and shop.effects("crashed")[-1] == "release"


def test_the_guide_shows_these_applications():
    sources = ["apps/sagas.py", "apps/sagas.mjs", "go/sagas/main.go", "java/apps/Sagas.java"]
    text = " ".join(" ".join((ROOT / "tests/sdk" / name).read_text().split()) for name in sources)
    examples = re.findall(r"```\w+\n(.*?)```", (ROOT / "docs/guides/sagas.md").read_text(), re.DOTALL)
    assert len(examples) == 5 and all(" ".join(example.split()) in text for example in examples)
