"""Workers that outgrow their container or max_memory_bytes. Files stand in for the kernel's memory controller."""

import pytest

import holdfast
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, is_running, with_worker, worker_pid
from tests.sdk.connecting import begin, notes, unblock
from tests.sdk.languages import worker

pytestmark = pytest.mark.timeout(600)
LIMIT = 256 << 20


@pytest.fixture
def site(new_site, request, tmp_path, monkeypatch):
    files = {"proc/self/cgroup": "0::/", "sys/fs/cgroup/memory.max": LIMIT, "sys/fs/cgroup/memory.oom.group": 1}
    for name, value in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{value}\n")
    monkeypatch.setenv("HOLDFAST_TEST_ROOT", str(tmp_path))
    with new_site(tmp_path, with_worker, worker(request, "python", "hungry")) as made:
        made.settings |= {"pool.grace_ms": 60000}
        yield made


def test_a_task_that_fills_the_container_fails_alone(site):
    pod = site.start()
    assert pod.await_events("pod.memory_limit", PATIENCE)[0]["max_context_bytes"] == LIMIT // 16
    healthy = begin(site, "long", "healthy")
    hungry = site.client.submit("export", {"bytes": LIMIT})
    pod.await_events("pod.out_of_memory", PATIENCE)
    unblock(site, "healthy")
    with pytest.raises(holdfast.TaskFailed, match="out of memory"):
        hungry.result(PATIENCE)
    assert healthy.result(PATIENCE) and pod.alive()


@pytest.mark.full_cases("port")
@pytest.mark.parametrize("variant", ["plain", "port"])
def test_a_large_worker_finishes_its_work_and_is_replaced(site, variant, monkeypatch):
    monkeypatch.setenv("LISTEN", str(free_port()))
    pod = site.start({"worker.app.max_memory_bytes": "150MB", "worker.app.env": "LISTEN" * (variant == "port")})
    busy = begin(site, "neighbour", "busy")
    wait_until(lambda: {"call 1", "step"} <= set(notes(site, "busy")), PATIENCE, "the call and the step")
    assert not pod.events("worker.too_large")
    old = site.client.submit("leak", {"bytes": 150_000_000}).result(PATIENCE)
    if variant == "port":
        pod.await_events("worker.no_extra_process", PATIENCE)
    else:
        wait_until(lambda: site.client.submit("pid").result(PATIENCE) != old, PATIENCE, "the successor", every=0.5)
    unblock(site, "busy")
    assert busy.result(PATIENCE) == [old, old]
    wait_until(lambda: not is_running(old), PATIENCE, "the end of the large process")
    assert notes(site, "hook") == ["flushed"]
    assert site.client.submit("pid").result(PATIENCE) == worker_pid(pod) != old
    assert [event["pid"] for event in pod.events("worker.too_large")] == [old]


@pytest.mark.full
def test_the_smallest_buffers_admit_a_run_that_is_larger(site):
    site.start({"pool.live_ms": 0})
    assert site.client.submit("collect", {"bytes": 15_000_000}).result(3 * PATIENCE) == [15_000_000] * 5
