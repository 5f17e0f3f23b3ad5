"""The pool that runs synchronous Python functions."""

import threading

from holdfast._threads import Threads
from tests.lib.stack import wait_until


def test_the_threads_of_a_burst_end():
    pool, together = Threads(idle_seconds=0.05), threading.Barrier(50, timeout=120)
    jobs = [pool.submit(lambda: (together.wait(), threading.current_thread())[1]) for _ in range(50)]
    threads = {job.result() for job in jobs}
    assert len(threads) == 50
    wait_until(lambda: not any(thread.is_alive() for thread in threads), 120, "idle threads end")
    assert pool.submit(int, "7").result(120) == 7
