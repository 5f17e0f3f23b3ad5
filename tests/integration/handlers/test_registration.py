"""A pod executes nothing until the database has its handlers' options."""

import contextlib

from tests.lib.stack import wait_until

CONFIG = """
[ingest]
enabled = false
[handler.job]
kind = command
command = false
on_failure = alert
[handler.alert]
kind = command
command = true
"""


def test_a_failed_registration_loses_no_hook(new_site, tmp_path):
    with new_site(tmp_path) as site, contextlib.closing(site.db.another()) as holder:
        [run] = site.db.submit(task="t", handler="job", max_attempts=1)
        holder.begin()
        holder.sql("LOCK @schema@.registry IN EXCLUSIVE MODE")
        site.start_pod(site.admin_section() + CONFIG)
        wait_until(
            lambda: site.logs().count('"acquire.failed"') > 1 or site.run_status("t").status == "failed",
            120,
            "the pod registers again or gives up",
        )
        readiness = site.get("/readyz?verbose")
        assert '"pod.running"' not in site.logs()
        holder.end()
        wait_until(lambda: '"pod.running"' in site.logs(), 120, "the pod reports that it is running")
        site.await_run(f"failure:{run.run_id}", "succeeded")
        assert "handlers are not registered" in readiness
        site.assert_clean_exit()


def test_a_pod_serves_as_many_handlers_as_the_limit_allows(new_site, tmp_path):
    sections = "".join(f"[handler.h{n}]\nkind = command\ncommand = true\n" for n in range(10_000))
    with new_site(tmp_path) as site:
        site.db.submit(task="t", handler="h9999")
        site.start_pod("[ingest]\nenabled = false\n" + sections)
        site.await_run("t", "succeeded", timeout=180)
        assert "db_bug" not in site.logs()
        site.assert_clean_exit()
