"""A pod that listens, and applications that connect to it."""

import contextlib
import itertools
import subprocess
import tempfile
from pathlib import Path

from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, Cluster


class Listening(Cluster):
    def __init__(self, build, postgres, kafka, folder):
        super().__init__(build, postgres, kafka, folder, "")
        self.sockets = tempfile.TemporaryDirectory(dir="/tmp")  # the path of a socket must be short
        self.socket = Path(self.sockets.name, "worker.sock")
        self.settings |= {"worker.app.command": "", "worker.app.listen": self.socket, "pool.grace_ms": 60000}
        self.numbers = itertools.count()

    def finish(self):
        with self.sockets:
            super().finish()

    @contextlib.contextmanager
    def application(self, words, until="worker.serving", **environment):
        """Starts a process, waits until the last pod has logged the event `until` for it, and kills it at the end."""
        app = Pod("app", Path(self.folder, f"app{next(self.numbers)}.log"))
        environment |= {"HOLDFAST_WORKER_SOCKET": str(self.socket), "D": str(self.folder)}
        app.launch(words, environment, stdin=subprocess.PIPE)
        app.pid = app.process.pid
        try:
            if until:
                self.await_event(until, app)
            yield app
        finally:
            app.kill()
            app.process.stdin.close()

    def await_event(self, name, app):
        def logged():
            assert app.alive(), app.tail()
            assert self.pods[-1].alive(), self.pods[-1].tail()
            return any(event["pid"] == app.pid for event in self.pods[-1].events(name))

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
