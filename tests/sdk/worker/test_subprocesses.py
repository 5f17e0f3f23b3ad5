"""A subprocess in another process group ends with the attempt that the pod gives up."""

import os
import signal
import time
from pathlib import Path

import pytest

from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, is_running, python_worker, replace_worker, with_worker

pytestmark = pytest.mark.timeout(600)

# The first execution ignores SIGTERM and never ends. The second reports whether the first is left.
PROGRAM = """
mark="$(dirname "$0")/$1.pid"
if [ ! -s "$mark" ]; then
    trap '' TERM
    echo $$ >"$mark"
    exec sleep 600
fi
word=alone
if grep -qs '^State:.[RSD]' "/proc/$(cat "$mark")/status"; then word=overlap; fi
if [ "$1" = exec ]; then
    read -r _
    echo '{"decision":"succeed","output":"'$word'"}'
else
    echo $word
fi
"""


@pytest.fixture(scope="module")
def cluster(new_site, tmp_path_factory, python_site):
    folder = tmp_path_factory.mktemp("subprocesses")
    (folder / "program.sh").write_text(PROGRAM)
    with new_site(folder, with_worker, python_worker(python_site, APPS / "subprocesses.py")) as made:
        made.settings |= {
            "worker.app.stop_timeout_ms": 100,
            "handler.command.kind": "command",
            "handler.replaced.kind": "command",
            "handler.exec.kind": "exec",
            "tool.tool.kind": "exec",
            "tool.tool.capability": "safe_to_repeat",
        }
        for section in ("handler.command", "handler.replaced", "handler.exec", "tool.tool"):
            name = section.split(".")[1]
            line = f"{'exec ' * (name == 'replaced')}timeout 600 sh {folder}/program.sh {name}"
            made.settings |= {f"{section}.command": line, f"{section}.timeout_ms": 3000}
        made.start().await_events("worker.started", PATIENCE)
        yield made


def await_program(cluster, name):
    wait_until(Path(cluster.folder, f"{name}.pid").read_text, PATIENCE, f"the program {name}")


@pytest.mark.full
def test_a_timeout_ends_it(cluster):
    submit = cluster.client.submit
    runs = {name: submit(name, {}) for name in ("command", "replaced", "exec")}
    runs |= {name: submit("work", {"timeout": "3s"}, task_id=name) for name in ("group", "session")}
    plan = submit("plan", {"steps": [{"id": "call", "tool": "tool", "request": {}}]})
    assert {name: run.result(PATIENCE) for name, run in runs.items()} == dict.fromkeys(runs, "alone")
    assert "alone" in str(plan.result(PATIENCE))


@pytest.mark.full
def test_the_commands_of_a_killed_shell_end_but_background_commands_do_not(cluster):
    assert cluster.client.submit("work", {"timeout": "5m"}, task_id="shell").result(PATIENCE) == "alone"
    assert [is_running(pid) for pid in Path(cluster.folder, "background.pids").read_text().split()] == [True, True]


@pytest.mark.full
def test_a_crash_ends_it_but_spares_daemons_and_the_processes_of_earlier_work(cluster):
    spared = [cluster.client.submit("helper").result(PATIENCE)]
    try:
        time.sleep(0.05)  # start times are kept in steps of 10 ms
        work = cluster.client.submit("work", {"timeout": "5m"}, task_id="crash")
        await_program(cluster, "crash")
        spared.append(cluster.client.submit("daemon").result(PATIENCE))
        replace_worker(cluster.pods[0])
        assert work.result(PATIENCE) == "alone"
        assert all(map(is_running, spared))
    finally:
        for pid in filter(is_running, spared):
            os.kill(pid, signal.SIGKILL)


@pytest.mark.full
def test_a_shutdown_ends_it(cluster):
    cluster.pods[0].signal(signal.SIGTERM)
    assert cluster.pods[0].wait(PATIENCE) == 0
    pod = cluster.start({"pool.grace_ms": 100})
    work = cluster.client.submit("work", {"timeout": "5m"}, task_id="shutdown")
    await_program(cluster, "shutdown")
    pod.signal(signal.SIGTERM)
    assert pod.wait(PATIENCE) == 0
    cluster.start()
    assert work.result(PATIENCE) == "alone"
