"""Workers that reach the pods through a load balancer, and their faults."""

import asyncio
import os
import signal
import sys

import stack

from tests.lib.balancer import Balancer
from tests.lib.pod import Pod

TOKEN = "a-token-for-the-tests"
APPS = {"worker1": "remote_app.py", "worker2": "remote_app.py", "worker3": "waiting_app.py"}


class RemoteWorkers:
    def __init__(self, world):
        self.world, self.balancer = world, Balancer()
        self.workers = [Pod(name, os.path.join(world.dir, f"{name}.txt")) for name in APPS]

    def pod_options(self):
        """For one more pod. `abandon` keeps the early takeover of its other runs."""
        self.balancer.ports.append(port := stack.free_port())
        options = {"listen": f"tcp://127.0.0.1:{port}", "token": TOKEN, "on_stuck": "abandon"}
        return [f"--set=worker.remote.{name}={value}" for name, value in options.items()] + [
            "--set=pod.development=false"
        ]

    def launch(self, worker):
        environment = {
            "HOLDFAST_WORKER_SOCKET": f"tcp://127.0.0.1:{self.balancer.port}",
            "HOLDFAST_WORKER_TOKEN": TOKEN,
            "PYTHONPATH": os.path.join(stack.ROOT, "sdk/python/src"),
            "REMOTE": f"http://127.0.0.1:{self.world.network.ports['http']}/bare",
        }
        command = [sys.executable, "-m", "holdfast", os.path.join(stack.ROOT, "tests/chaos", APPS[worker.name])]
        worker.launch(command, environment, preexec_fn=stack.die_with_parent)

    def start(self):
        for worker in self.workers:
            self.launch(worker)

    def check(self):
        for worker in self.workers:
            if not worker.alive():
                self.world.trouble.append(f"{worker.name} has ended; log {worker.log}")
                self.launch(worker)

    async def cut(self, rng, seconds):
        """Loses the traffic for a while, and then sends the workers to any pod."""
        self.balancer.lose_from = b""
        await asyncio.sleep(seconds / 4)
        self.balancer.ports = rng.sample(self.balancer.ports, len(self.balancer.ports))
        self.balancer.drop()

    async def freeze(self, rng, seconds):
        """For longer than a lease. Sometimes the worker never wakes."""
        worker = rng.choice(self.workers)
        worker.signal(signal.SIGSTOP)
        await asyncio.sleep(self.world.ttl + 1 + seconds)
        if rng.random() < 0.25:
            worker.kill()
            self.launch(worker)
        worker.signal(signal.SIGCONT)

    def close(self):
        for worker in self.workers:
            worker.kill()
