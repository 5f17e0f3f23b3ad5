"""pool.max_context_bytes pauses leasing and fails no run."""

import pytest

from tests.integration.handlers.capacity_pods import await_count, await_received, count_runs, enqueue, start, touch


@pytest.fixture
def cluster(new_site, tmp_path):
    with new_site(tmp_path, program="holdfast-test", log_level="info") as made:
        yield made


@pytest.mark.full
def test_a_full_pod_leases_again_when_a_step_ends(cluster):
    enqueue(cluster, "t", 4, input={"wait": "go", "text": "x" * 60_000}, max_attempts=1)
    start(cluster, "[pool]\nmax_context_bytes = 100kB\nbatch = 1")
    await_received(cluster, 2)
    cluster.submit("larger-than-the-limit", "other", text="x" * 200_000)
    await_count(cluster, "true", 5)
    assert count_runs(cluster, "epoch > 0") == 2
    touch(cluster, "go")
    await_count(cluster, "status = 'succeeded' AND epoch = 1", 5)


@pytest.mark.full
def test_runs_whose_history_does_not_fit_are_released_without_using_an_attempt(cluster):
    enqueue(cluster, "large", 2, input={"wait": "go"}, priority=25)
    enqueue(cluster, "small", 1, max_attempts=1)
    # The priority is also the size of the journal in MiB. The large runs fill the first response.
    cluster.db.sql(
        """SET session_replication_role = replica;
           UPDATE @schema@.agent_runs SET revision = 2;
           INSERT INTO @schema@.run_journal (run_id, revision, entries)
           SELECT run_id, 2, jsonb_build_array(repeat('x', priority << 20)) FROM @schema@.agent_runs;
           RESET session_replication_role"""
    )
    start(cluster, "[pool]\nmax_context_bytes = 1MB\n[postgres]\ncall_timeout_ms = 60s")
    await_received(cluster, 2)
    await_count(cluster, "task_id = 'small0' AND status = 'running' AND owner IS NULL AND attempts = 0", 1)
    touch(cluster, "go")
    await_count(cluster, "status = 'succeeded'", 3)
