"""What lies between the pods and what they talk to, and the remote behind it: programs of their own (tests/chaos/front,
tests/lib/remote.py), for what one interpreter does for all of them all wait for on a busy machine."""
import asyncio
import contextlib
import ctypes
import os
import socket
import subprocess

import stack


def before_others():
    """It has little to do, and all wait for it: late answers are asked for again, and a remote that is behind stays behind."""
    stack.die_with_parent()
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, -10)


async def program(*command):
    """One that ends with its input, and with us."""
    process = await asyncio.create_subprocess_exec(
        *command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, preexec_fn=before_others)
    line = (await asyncio.wait_for(process.stdout.readline(), 30)).decode().strip()
    if not line:
        raise RuntimeError(f"{command[0]} did not start")
    return process, line


class Shut:
    """A port where nobody ever gets through: whoever connects waits."""

    def __init__(self):
        self.server = socket.create_server(("127.0.0.1", 0), backlog=0)
        self.port = self.server.getsockname()[1]
        self.full = socket.create_connection(("127.0.0.1", self.port))   # that is all that it takes


class Network:
    """Ports of ours before servers; `ports` has what a pod is to be told."""

    def __init__(self, binary):
        self.binary, self.process, self.lock = binary, None, asyncio.Lock()
        self.ports = {name: stack.free_port() for name in ("pg", "kafka", "kafka_inner", "http")}

    async def start(self, targets):
        self.process, _ = await program(self.binary, *(f"{name}={self.ports[name]}:{targets[name]}" for name in targets))

    async def tell(self, name, *words):
        """pass; refuse, blackhole, slow MS or a fault of Kafka's requests until the next word; cut."""
        async with self.lock:
            self.process.stdin.write(f"{name} {' '.join(map(str, words))}\n".encode())
            answer = (await self.process.stdout.readline()).decode().strip()
        if answer != "ok":
            raise RuntimeError(f"{name} {words}: {answer or 'the network has ended'}")


class Packets:
    """Packets that are lost, as on a wire: a connection is not even made, and nobody is told. It takes a network namespace of our
    own, so that it meets nobody else, and that takes root and nftables; `can_be_lost` says whether it is so."""
    CLONE_NEWNET = 0x40000000

    def __init__(self):
        """Before there are threads and servers: they stay in the namespace that they began in."""
        self.can_be_lost = False
        if ctypes.CDLL(None).unshare(self.CLONE_NEWNET) == 0:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            self.can_be_lost = self.rules(
                "add table inet chaos; add set inet chaos lost { type inet_service; };"
                "add chain inet chaos input { type filter hook input priority 0; };"
                "add rule inet chaos input tcp dport @lost drop; add rule inet chaos input tcp sport @lost drop")

    @staticmethod
    def rules(text):
        return subprocess.run(["nft", text], stdin=subprocess.DEVNULL, check=False).returncode == 0

    def lose(self, port):
        """Both ways, from now on."""
        return self.rules(f"add element inet chaos lost {{ {port} }}")

    def keep(self, port):
        return self.rules(f"delete element inet chaos lost {{ {port} }}")
