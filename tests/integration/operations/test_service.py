"""A pod as process 1 of a container, and a migration beside the objects of other users."""

import os
import pathlib
import re
import signal
import subprocess

import pytest

from tests.lib.stack import die_with_parent, free_port, wait_until

UNSHARE = ["unshare", "--pid", "--kill-child", "--mount-proc"]


def children(pid):
    found = subprocess.run(["pgrep", "-P", str(pid)], capture_output=True, text=True, check=False)
    return [int(child) for child in found.stdout.split()]


def test_process_1_reaps_orphans_forwards_signals_and_raises_its_file_limit(build, tmp_path):
    if subprocess.run([*UNSHARE, "true"], check=False).returncode:
        pytest.skip("creating a PID namespace needs root")
    log = tmp_path / "pod.log"
    script = 'ulimit -Sn 256; (sleep 600 &); exec "$@"'
    pod = [
        f"{build}/cli/holdfast",
        "run",
        "--set",
        "postgres.dsn=host=/nonexistent",
        "--set",
        f"kafka.bootstrap.servers=127.0.0.1:{free_port()}",
    ]
    with log.open("wb") as out:
        process = subprocess.Popen([*UNSHARE, "sh", "-c", script, "sh", *pod], stderr=out, preexec_fn=die_with_parent)
    try:
        wait_until(lambda: '"pod.wait' in log.read_text(), 60, "the pod waits for its services")
        [init] = children(process.pid)
        pids = {pathlib.Path(f"/proc/{pid}/comm").read_text().strip(): pid for pid in children(init)}
        limits = pathlib.Path(f"/proc/{pids['holdfast']}/limits").read_text()
        soft, hard = map(int, re.search(r"open files +(\d+) +(\d+)", limits).groups())
        assert soft == min(hard, 65536)
        os.kill(pids["sleep"], signal.SIGKILL)
        wait_until(lambda: children(init) == [pids["holdfast"]], 60, "the orphan is reaped")
        os.kill(init, signal.SIGTERM)
        assert process.wait(60) == 0, log.read_text()
    finally:
        process.kill()
        process.wait()


def test_migrate_keeps_grants_and_dependent_views(build, postgres):
    migrate = [f"{build}/cli/holdfast", "migrate", "--set", f"postgres.dsn={postgres.create_database('neighbour')}"]
    subprocess.run(migrate, check=True, timeout=120)
    postgres.psql(
        "CREATE ROLE analyst; GRANT SELECT ON holdfast.runs_view TO analyst; "
        "CREATE VIEW public.report AS SELECT status FROM holdfast.runs_view",
        "neighbour",
    )
    subprocess.run(migrate, check=True, timeout=120)
    query = "SELECT has_table_privilege('analyst', 'holdfast.runs_view', 'SELECT'), count(*) FROM public.report"
    assert postgres.psql(query, "neighbour") == "t|0"
