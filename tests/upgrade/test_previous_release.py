"""Runs of the previous release, in four SDKs and in C, go through an upgrade and back with unchanged programs."""

import pytest
from release import LATEST
from rollout import installation
from rollout_090 import FAILED, SUCCEEDED, Rollout090
from world import always


@pytest.mark.timeout(900)
def test_open_and_failed_runs_finish_on_either_release(services, typescript, tmp_path):
    with installation(services, "previous", tmp_path, LATEST) as world:
        site = Rollout090(world, LATEST, typescript)
        site.store()
        site.migrate_schema()
        assert site.stop("old") == 0
        site.retry_the_failed()
        site.deploy("new", site.new)
        site.go("open", "unshipped")
        site.await_orders(SUCCEEDED, "open", *FAILED)
        site.await_rollbacks("unshipped")
        assert site.stop("new") == 0

        site.start_with("back", site.old, site.new_sdk)
        site.go("back")
        site.place("later")
        site.await_orders(SUCCEEDED, "back")
        site.await_rollbacks("later")
        site.await_published()
        assert site.stop("back") == 0
        site.expect("draw pay pack ship", "open", "back", "kept", "erring")
        site.expect("draw pay pack refund", "unshipped", "later")
        site.expect("draw pay pack refund pay pack ship", "refunded")
        always(world)
