"""A jump of the host's clock between the pod's message and its reading does not move a run's timers."""

import pytest

from tests.lib.clock import Clock
from tests.sdk.cluster import APPS, PATIENCE, python_worker, with_worker


@pytest.mark.full
@pytest.mark.parametrize("language", ["python", "typescript"])
def test_a_timer_fires_although_the_worker_is_a_day_ahead(new_site, request, language, tmp_path):
    if language == "python":
        command = python_worker(request.getfixturevalue("python_site"), APPS / "conformance.py")
    else:
        command = f"exec node {request.getfixturevalue('node_project')}/conformance.mjs"
    with Clock() as clock:
        with new_site(tmp_path, with_worker, f"LD_PRELOAD={clock.library} CLOCK_SHIFT_S=86400 {command}") as cluster:
            cluster.start()
            submitted = cluster.client.submit("signals", task_id="t")
            for name in ("go", "item", "item", "other"):
                cluster.client.signal("t", name, name)
            assert submitted.result(PATIENCE) == ["item", "item", "timeout", "timer", ["other", "other"]]
