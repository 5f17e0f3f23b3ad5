"""A Patroni cluster with synchronous replication and its etcd, on loopback."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import urllib.request
from pathlib import Path

from tests.lib.stack import HOST, Postgres, Server, StackError, free_port, wait_until


def program(name):
    if not (found := shutil.which(name)):
        raise StackError(f"{name} is missing: run scripts/deps --full")
    return found


def request(url, body=None):
    with urllib.request.urlopen(url, body and json.dumps(body).encode(), timeout=60) as response:
        return response.read()


class Etcd(Server):
    name = "etcd"

    def prepare(self):
        self.address = f"{HOST}:{free_port()}"

    def command(self):
        client, peer = f"http://{self.address}", f"http://{HOST}:{free_port()}"
        return [
            program("etcd"),
            f"--data-dir={self.folder}/data",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
        ]

    def ready(self):
        return request(f"http://{self.address}/health")


class Member(Postgres):
    """A Patroni process and the PostgreSQL server that it manages."""

    stop_signals = (signal.SIGTERM, signal.SIGTERM, signal.SIGKILL)  # on SIGTERM, Patroni stops its server
    start_timeout = 180

    def __init__(self, etcd, member):
        super().__init__(database="postgres", settings={"log_line_prefix": "%n ", "shared_buffers": "32MB"})
        self.etcd, self.member, self.api = etcd, member, f"{HOST}:{free_port()}"
        self.data = f"{self.folder}/data"

    def prepare(self):
        if self.user:
            shutil.chown(self.folder, self.user)
        dcs = {"ttl": 20, "loop_wait": 2, "retry_timeout": 9, "synchronous_mode": True, "synchronous_mode_strict": True}
        config = {
            "scope": "holdfast",
            "name": self.member,
            "etcd3": {"host": self.etcd.address},
            "restapi": {"listen": self.api, "connect_address": self.api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": dcs,
                "initdb": [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, {"auth": "trust"}, "no-sync"],
            },
            "postgresql": {
                "listen": f"{HOST}:{self.port}",
                "connect_address": f"{HOST}:{self.port}",
                "data_dir": self.data,
                "bin_dir": self.bindir(),
                "pgpass": f"{self.folder}/pgpass",
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "parameters": self.settings,
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
            },
        }
        Path(self.folder, "patroni.yml").write_text(json.dumps(config))

    def command(self):
        return [program("patroni"), f"{self.folder}/patroni.yml"]

    def environment(self):
        return {"PATH": "/usr/bin:/bin", "HOME": self.folder}

    def ready(self):
        return request(f"http://{self.api}/health")

    def promoted_at(self):
        """Unix time at which the server last became writable."""
        lines = [line for line in Path(self.log).read_text().splitlines() if "is ready to accept connections" in line]
        return float(lines[-1].split()[0])

    def _sweep_group(self):
        super()._sweep_group()
        with contextlib.suppress(OSError):  # Patroni detaches the server from its own process group
            postmaster = Path(self.data, "postmaster.pid").read_text().split()[0]
            backends = subprocess.run(
                ["pgrep", "-P", postmaster], capture_output=True, text=True, check=False
            ).stdout.split()
            for pid in (postmaster, *backends):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)


class Cluster(contextlib.ExitStack):
    """Three members, so that a synchronous standby remains after the loss of one."""

    def start(self):
        etcd = self.enter_context(Etcd())
        self.members = [self.enter_context(Member(etcd, name)) for name in "abc"]
        self.with_role("sync_standby")

    def with_role(self, role):
        def find():
            alive = {member.member: member for member in self.members if member.alive()}
            rows = json.loads(request(f"http://{next(iter(alive.values())).api}/cluster"))["members"]
            return next(
                alive[row["name"]] for row in rows if row["role"] == role and row["state"] in ("running", "streaming")
            )

        return wait_until(find, 120, f"a member with the role {role}", every=0.5)

    def switch_over(self):
        leader, standby = self.with_role("leader"), self.with_role("sync_standby")
        with contextlib.suppress(OSError):  # a slow switchover gets a 503; callers wait for the new timeline
            request(f"http://{leader.api}/switchover", {"leader": leader.member, "candidate": standby.member})

    def kill_primary(self):
        self.with_role("sync_standby")
        self.with_role("leader").kill()

    def dsn(self, user):
        return f"postgresql://{user}@{','.join(f'{HOST}:{member.port}' for member in self.members)}/postgres"
