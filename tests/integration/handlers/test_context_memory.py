"""pool.max_context_bytes pauses leasing and fails no run."""

import pytest

from tests.integration.handlers.capacity_pods import Cluster


@pytest.fixture
def cluster(build, postgres, kafka, tmp_path):
    made = Cluster(build, postgres, kafka, tmp_path)
    yield made
    made.close()


def test_a_full_pod_leases_again_when_a_step_ends(cluster):
    cluster.enqueue("t", 4, input={"wait": "go", "text": "x" * 60_000}, max_attempts=1)
    cluster.start("[pool]\nmax_context_bytes = 100kB\nbatch = 1")
    cluster.await_received(2)
    cluster.submit("larger-than-the-limit", "other", text="x" * 200_000)
    cluster.await_count("true", 5)
    assert cluster.count("epoch > 0") == 2
    cluster.touch("go")
    cluster.await_count("status = 'succeeded' AND epoch = 1", 5)


@pytest.mark.full
def test_runs_whose_history_does_not_fit_are_released_without_using_an_attempt(cluster):
    cluster.enqueue("large", 2, input={"wait": "go"}, priority=25)
    cluster.enqueue("small", 1, max_attempts=1)
    # The priority is also the size of the journal in MiB. The large runs fill the first response.
    cluster.db.sql(
        """SET session_replication_role = replica;
           UPDATE @schema@.agent_runs SET revision = 2;
           INSERT INTO @schema@.run_journal (run_id, revision, entries)
           SELECT run_id, 2, jsonb_build_array(repeat('x', priority << 20)) FROM @schema@.agent_runs;
           RESET session_replication_role"""
    )
    cluster.start("[pool]\nmax_context_bytes = 1MB\n[postgres]\ncall_timeout_ms = 60s")
    cluster.await_received(2)
    cluster.await_count("task_id = 'small0' AND status = 'running' AND owner IS NULL AND attempts = 0", 1)
    cluster.touch("go")
    cluster.await_count("status = 'succeeded'", 3)
