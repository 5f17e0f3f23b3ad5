"""The pool that runs synchronous Python functions."""

import threading

import pytest

from holdfast._worker._threads import Threads
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, ROOT, python_worker, replace_worker, with_worker


@pytest.mark.full
def test_the_threads_of_a_burst_end():
    pool, together = Threads(idle_seconds=0.05), threading.Barrier(50, timeout=120)
    jobs = [pool.submit(lambda: (together.wait(), threading.current_thread())[1]) for _ in range(50)]
    threads = {job.result() for job in jobs}
    assert len(threads) == 50
    wait_until(lambda: not any(thread.is_alive() for thread in threads), 120, "idle threads end")
    assert pool.submit(int, "7").result(120) == 7


@pytest.mark.full
def test_waiting_for_a_thread_uses_no_timeout(new_site, tmp_path):
    with new_site(tmp_path, with_worker, python_worker(ROOT / "sdk/python/src", APPS / "bounded.py")) as cluster:
        client = cluster.client

        def parked(task_id):
            task = client.submit("body", {"wait": True}, task_id=task_id)
            leases = "@schema@.agent_runs r JOIN @schema@.worker_leases l USING (run_id)"
            cluster.until(
                f"EXISTS (SELECT FROM {leases} WHERE task_id = '{task_id}' AND l.epoch > 0 AND owner IS NULL)"
            )
            return task

        pod = cluster.start({"pool.live_ms": 0})
        tasks = [parked("replayed")]
        replace_worker(pod)
        tasks.append(parked("resumed"))
        client.submit("hog")
        wait_until((tmp_path / "hogging").exists, PATIENCE, "the only thread is taken")
        for task in tasks:
            client.signal(task.task_id, "go")
        tasks += [client.submit("body", {"wait": False}), client.submit("parts")]
        client.submit("clock").result(PATIENCE)
        (tmp_path / "hogging").unlink()
        assert [task.result(PATIENCE) for task in tasks] == [True] * 4
