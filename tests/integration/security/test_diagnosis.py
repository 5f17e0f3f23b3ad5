"""The payloads that show and op show print while a run is stuck: encrypted at rest, masked, and by role."""

import json

import pytest

from tests.lib.sealed import add_key, dump_rows, run_command, sealed_config, with_canaries
from tests.lib.stack import wait_until

OPTIONS = """
[privacy]
mask = /pin, /stdout
[relay]
enabled = false
[handler.broken]
kind = command
command = echo CANARY-MASKED; echo CANARY-REASON >&2; exit 1
retry_ms = 600000
retry_max_ms = 600000
"""


@pytest.fixture(scope="module")
def site(new_site, postgres, tmp_path_factory):
    with new_site(tmp_path_factory.mktemp("diagnosis"), with_canaries) as made:
        add_key(made, "k")
        postgres.psql("CREATE ROLE diagnosis_viewer LOGIN IN ROLE holdfast_viewer")
        made.viewer = sealed_config(
            made, "viewer", ["k"], "k", postgres.url(made.database, "diagnosis_viewer"), OPTIONS
        )
        made.operator = sealed_config(made, "operator", ["k"], "k", made.boss_dsn, OPTIONS)
        made.worker = sealed_config(made, "worker", ["k"], "k", more=OPTIONS)
        made.full_pod(made.worker)
        yield made


@pytest.mark.full
def test_only_an_operator_sees_the_request(site):
    site.submit("pay", "plan", steps=[{"id": "a", "tool": "doubt", "request": {"cents": 5, "pin": "1234"}}])
    operation = f"default/{site.await_run('pay', 'running', 120)}/a/1"
    site.await_status(operation, "unknown", 120)

    def request(config):
        return json.loads(run_command(site, config, "op", "show", operation, "--json"))["request"]

    assert request(site.operator) == {"cents": 5, "pin": "[masked]"}
    assert "\n  request                {" in run_command(site, site.operator, "op", "show", operation)
    assert request(site.viewer) is None and request(site.worker) is None
    assert request(sealed_config(site, "keyless", [], "", site.boss_dsn)).startswith("not shown: ")
    site.db.sql("UPDATE @schema@.tool_operations SET compensates = operation_id")
    assert request(site.operator).startswith("not shown: a compensation")


@pytest.mark.full
def test_a_run_that_waits_for_its_retry_shows_the_failure(site):
    site.submit("retried", "broken")
    failures = "SELECT failures FROM @schema@.agent_runs WHERE task_id = 'retried'"
    wait_until(lambda: site.db.one(failures), 120, "the first attempt fails")
    text = run_command(site, site.operator, "show", "retried")
    assert "last error" in text and "CANARY-REASON" in text and "CANARY-MASKED" not in text
    [run] = json.loads(run_command(site, site.operator, "show", "retried", "--json"))["runs"]
    assert (run["status"], run["failure"], run["last_failure"]["stdout"]) == ("running", None, "[masked]")
    assert "CANARY" not in run_command(site, site.viewer, "show", "retried", "--json") + dump_rows(site)
