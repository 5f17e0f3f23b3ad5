"""On real Kafka, an ordinary restart leaves no finding."""

from tests.lib.installation import Installation
from tests.lib.stack import wait_until


def test_nothing_needs_attention_after_a_restart(build, postgres, kafka, tmp_path):
    with Installation(build, postgres, kafka, tmp_path) as site:
        site.config = site.write_config(site.admin_section())
        for task in "before", "after":
            site.end_pods()
            site.full_pod(site.config)
            site.submit(task, "plan", steps=[])
            site.await_run(task, "succeeded")
        site.until("count(*) = 1 FROM @schema@.pod_reports WHERE expires_at > now() AND seen_at > started_at")

        def is_quiet():
            status = site.cli("status")
            assert status.startswith("Nothing needs attention."), status
            return True

        wait_until(is_quiet, 30, "no finding", every=1)
