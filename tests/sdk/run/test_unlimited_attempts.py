"""Only a limit of the program or the submission lets an unexpected error fail a run."""

import pytest

import holdfast
from tests.sdk.cluster import PATIENCE, run, with_worker
from tests.sdk.languages import LANGUAGES, PYTHON_BY_DEFAULT, command, worker

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_runner_retries_a_passing_error_and_reports_a_lasting_one(request, language):
    words = [word for word in command(request, language, "outage") if word not in ("-m", "holdfast")]
    patient, fallback, broken = run(*words, "runner").splitlines()
    assert (patient, fallback) == ("18", "2")  # RetryAfter uses the attempts of a step that has a limit
    assert "keeps failing" in broken
    assert "the disk is gone" in broken


@pytest.mark.parametrize("language", PYTHON_BY_DEFAULT)
def test_a_pod_retries_until_a_limit_that_was_set(request, new_site, tmp_path, language):
    with new_site(tmp_path, with_worker, worker(request, language, "outage")) as site:
        site.start().await_events("worker.started", PATIENCE)
        assert [site.client.submit(task, {}).result(PATIENCE) for task in ("patient", "fallback")] == [18, 2]
        with pytest.raises(holdfast.TaskFailed, match="the disk is gone"):
            site.client.submit("broken", {}, max_attempts=4).result(PATIENCE)
        site.until("count(*) = 0 FROM holdfast.run_journal WHERE entries @? '$[*].probe'")
        site.client.submit("broken", {})  # only this step has the default backoff and no limit
        site.until("count(*) = 1 FROM holdfast.failing_work WHERE name = 'broken' AND error_group IS NOT NULL")


def test_failed_attempts_do_not_fill_an_encrypted_history(request, new_site, tmp_path):
    with new_site(tmp_path, with_worker, worker(request, "python", "failing"), shipped_settings=True) as site:
        (tmp_path / "key").write_text("ab" * 32)
        site.settings |= {"key.k.file": tmp_path / "key", "encryption.write_key": "k"}
        site.start().await_events("worker.started", PATIENCE)
        assert site.client.submit("patient", {}).result(PATIENCE) == 80
        # The step and the function each keep their first failure and the last ten.
        assert site.db.one("SELECT count(*) FROM @schema@.run_journal") <= 2 * 11 + 2
