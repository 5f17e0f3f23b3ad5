"""A pod that listens, and applications that connect to it."""

import contextlib
import itertools
import subprocess
import tempfile
from pathlib import Path

from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, with_worker


def with_socket(site):
    """A setup function for new_site: the pods wait for workers on site.socket."""
    with_worker(site, "")
    folder = site.cleanup.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))  # the path of a socket must be short
    site.socket, site.numbers = Path(folder, "worker.sock"), itertools.count()
    site.settings |= {"worker.app.command": "", "worker.app.listen": site.socket, "pool.grace_ms": 60000}
    site.settings |= {"pod.newest_build_only": "true"}  # as under holdfast up


@contextlib.contextmanager
def running_app(site, words, until="worker.serving", **environment):
    """Starts a process, waits until the last pod has logged the event `until` for it, and kills it at the end."""
    app = Pod("app", Path(site.folder, f"app{next(site.numbers)}.log"))
    environment |= {"HOLDFAST_WORKER_SOCKET": str(site.socket), "D": str(site.folder)}
    app.launch(words, environment, stdin=subprocess.PIPE)
    app.pid = app.process.pid
    try:
        if until:
            await_event(site, until, app)
        yield app
    finally:
        app.kill()
        app.process.stdin.close()


def await_event(site, name, app):
    def logged():
        assert app.alive(), app.tail()
        assert site.pods[-1].alive(), site.pods[-1].tail()
        return any(event["pid"] == app.pid for event in site.pods[-1].events(name))

    wait_until(logged, PATIENCE, name)


def notes(cluster, task_id):
    """Returns what the task's code has noted, without immediate repetitions."""
    path = Path(cluster.folder, f"{task_id}.notes")
    return [line for line, _ in itertools.groupby(path.read_text().splitlines())] if path.exists() else []


def begin(cluster, task, task_id, input=None, **options):
    submission = cluster.client.submit(task, input, task_id=task_id, **options)
    wait_until(lambda: notes(cluster, task_id), PATIENCE, f"the start of {task_id}")
    return submission


def unblock(cluster, task_id):
    Path(cluster.folder, f"{task_id}.go").touch()
