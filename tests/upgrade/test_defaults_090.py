"""Open and failed runs that release 0.9.0 stored with and without `defaults` and `HF_VERSION`, in four SDKs and in C."""

import json

import pytest
from rollout import installation
from rollout_030 import LANGUAGES as SDKS
from rollout_090 import CLEANING, FAILED, LANGUAGES, SUCCEEDED, WAITS, Rollout090
from world import always

pytestmark = pytest.mark.full


@pytest.mark.timeout(900)
def test_with_the_settings_nothing_changes(services, typescript, tmp_path):
    with installation(services, "settings", tmp_path, "0.9.0") as world:
        site = Rollout090(world, "0.9.0", typescript, has_setting=True)
        site.store()
        assert site.stop("old") == 0
        listed = site.try_to_migrate()
        assert "c_order" in listed and "with the behaviour of" not in listed  # pods do not declare the option signals
        site.cli(site.new, "migrate", "--accept-changes", dsn=world.dsn)
        site.retry_the_failed()
        site.deploy("new", site.new)
        site.go("open", "back", "unshipped")
        site.await_orders(SUCCEEDED, "open", "back", *FAILED)
        site.await_rollbacks("unshipped")
        finish(site)
        site.expect("draw pay pack refund", "unshipped")
        site.expect("draw pay pack refund pay pack ship", "refunded")
        site.expect("draw pay pack ship", "kept", "erring")


@pytest.mark.timeout(900)
def test_without_the_settings_the_operator_confirms_the_change_and_each_undo(services, typescript, tmp_path):
    with installation(services, "no settings", tmp_path, "0.9.0") as world:
        site = Rollout090(world, "0.9.0", typescript)
        site.store()
        site.place("before", "after")
        site.await_orders(WAITS, "after")
        for task in site.orders("before"):
            site.held_undo(task)
        assert site.stop("old") == 0

        listed = site.try_to_migrate()
        for name in (f"{language}_{kind}" for language in LANGUAGES for kind in ("order", "pay")):
            assert name in listed
        assert "--accept-changes" in listed and "on_old" not in listed.partition("exec handlers")[0]
        site.migrate_schema()

        refuse_the_released_sdks(site)
        site.retry_the_failed()
        site.deploy("new", site.new)
        site.go("unshipped", "after")
        site.await_orders(SUCCEEDED, "open", *FAILED)
        held = {task: site.held_undo(task) for task in site.orders("unshipped", *CLEANING)}
        site.expect("draw pay pack", "unshipped")
        assert "unsent undos" in site.cli(site.new, "status").stdout
        for task in site.orders("unshipped"):
            site.send_held_undo(task)
        for task in site.orders(*CLEANING):
            operation, revision = held[task]
            verdict = ("--gone", "--revision", str(revision), "--evidence", "the log", "--reason", "refunded")
            site.cli(site.new, "op", "undone", operation, *verdict)
        site.await_rollbacks("unshipped", *CLEANING)

        assert site.stop("new") == 0
        world.services.clock.set(600)
        site.start_with("new", site.new, site.new_sdk)
        site.place("later")
        site.go("back")
        site.await_rollbacks("later")
        site.await_orders(SUCCEEDED, "back")
        finish(site)
        site.expect("draw pay pack cleanup", *CLEANING)
        site.expect("draw pay pack refund", "unshipped", "later")
        site.expect("draw pay pack refund pay pack ship", "refunded", in_c="draw pay pack refund draw pay pack ship")
        site.expect("draw pay pack ship", "kept")
        site.expect("draw pay pack ship", "erring", in_c="draw pay draw pack ship")


def finish(site):
    site.await_published()
    assert site.stop("new") == 0
    site.expect("draw pay pack ship", "open", "back")
    always(site.world)


def refuse_the_released_sdks(site):
    """The pod names the fix and goes on with its other work. The runs of the refused workers wait."""
    site.world.set("pod", "development", "false")  # a developer's pod does not start with such a worker
    site.start_with("refusing", site.new, site.old_sdk)
    site.go("open")
    site.await_run("c-open")  # on the binary that the release has built
    log = site.world.pods["refusing"].lines()
    for language in SDKS:
        assert any(line.get("worker") == language and "Upgrading to 0.10.0" in json.dumps(line) for line in log), log
    site.wait("the signals", lambda: not site.world.services.lag(site.world, "tasks"))
    assert site.stop("refusing") == 0
    waiting = "SELECT status, failures FROM holdfast.agent_runs WHERE task_id = ANY(%s)"
    assert site.sql(waiting, [f"{language}-open" for language in SDKS]) == [("running", 0)] * len(SDKS)
