"""Every row of the migration guide has a test, and the guides to jobs show tested code."""

import re
import tempfile
from pathlib import Path

import pytest

import holdfast
from holdfast.testing import Runner
from tests.sdk.cluster import ROOT

# Each test, and the first cells of the rows that it covers.
ROWS = {
    "the_client_submits_a_job_and_delivers_a_webhook": [
        "@app.task",
        "delay(), apply_async()",
        "AsyncResult.get()",
        "Workflow, workflow ID",
    ],
    "a_resent_submission_returns_the_first_result": ["task_id"],
    "a_submission_joins_only_an_open_run": ["jobId with removeOnComplete"],
    "pools_share_one_application": ["Queues, -Q", "An activity on another task queue"],
    "a_delayed_job_can_expire_or_be_promoted": ["countdown, eta", "expires", "job.promote()"],
    "jobs_end_as_in_the_runner": [
        "max_retries",
        "self.retry(countdown=)",
        "Activity heartbeats",
        "Cancelling an activity or child",
        "An external workflow's handle",
        "Search attributes",
    ],
    "a_job_that_times_out_runs_alone_and_then_starts_its_hook": ["time_limit", "link_error"],
    "progress_is_private_and_adds_no_history": ["update_state()", "An exception that is not retried"],
    "replay_restores_values_and_order_and_repeats_nothing": ["chain", "An idempotent activity"],
    "a_fan_out_returns_its_results_in_order": ["group, chord"],
    "a_rate_limit_refills_up_to_its_burst": ["rate_limit, per worker"],
    "due_times_fire_before_a_change_or_removal": ["Beat"],
    "only_a_firing_that_has_not_started_expires": ["Beat's expires"],
    "a_cancellation_starts_the_hook": ["task_revoked"],
    "list_and_bulk": ["Flower"],
    "a_payment_whose_response_is_lost_is_made_once": ["An activity that must not repeat"],
    "signal_or_start_from_a_source_both_clients_and_the_cli": ["Signal; signal-with-start"],
    "requests_get_their_replies_once": ["Query; update"],
    "a_step_that_loses_its_file_downloads_it_again": ["Sessions"],
    "a_task_that_continues_as_new_keeps_its_signals_and_has_one_result": ["Continue-as-new"],
    "a_new_run_takes_the_patched_branch": ["patched, GetVersion; replay tests"],
    "a_failure_runs_the_undos_and_a_retry_repeats_the_work": ["Compensation in a catch block"],
    "time_is_skipped_and_a_retry_waits_again": ["The time-skipping test environment"],
}


def blocks(guide, fence):
    return re.findall(rf"```{fence}\n(.*?)```", (ROOT / f"docs/guides/{guide}.md").read_text(), re.S)


def test_every_row_names_a_test():
    page = (ROOT / "docs/guides/migrating.md").read_text().replace("`", "")
    rows = set(re.findall(r"^(?:\| )+([^|]+) \|", page, re.M)) - {"Celery", "Temporal"}
    assert rows == {row for covered in ROWS.values() for row in covered}
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    assert [name for name in ROWS if f"def test_{name}(" not in sources] == []


def test_a_step_that_loses_its_file_downloads_it_again():
    files = []

    def download(url, folder):
        files.append(Path(folder, "video"))
        files[-1].write_text(url)
        return files[-1]

    def convert(path):
        if len(files) == 1:
            path.unlink()
        return path.read_text()

    app = holdfast.App()

    @app.task
    def video(ctx):
        names = {
            "ctx": ctx,
            "url": "a",
            "tempfile": tempfile,
            "download": download,
            "convert": convert,
            "upload": str.upper,
        }
        exec(blocks("migrating", "python")[1], names)
        return names["address"]

    assert (Runner(app).start(video).result(), len(files)) == ("A", 2)


@pytest.mark.parametrize(
    ("fence", "path"),
    [("python", "apps/jobs.py"), ("ts", "apps/jobs.mjs"), ("go", "go/jobs/main.go"), ("java", "java/apps/Jobs.java")],
)
def test_the_guide_to_long_jobs_shows_the_tested_export(fence, path):
    shown, source = blocks("long-jobs", fence)[0], (ROOT / "tests/sdk" / path).read_text()
    assert " ".join(shown.split()) in " ".join(source.split())
