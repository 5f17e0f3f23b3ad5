"""A single Restate node with default settings, its TypeScript service and a driver.

The server looks for a newer release even with telemetry off. All three therefore run in a network namespace that has only a
loopback interface, where this file is the main program.
"""

import contextlib
import json
import os
import platform
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import stack as servers
import systems

VERSION = "1.8.1"
INSTALLED = Path(servers.DEPS, f"restate-{VERSION}").resolve()
SERVER = "@restatedev/restate-server-linux-" + ("arm64" if platform.machine() == "aarch64" else "x64")
PACKAGES = ["@restatedev/restate-sdk@1.18.4", f"{SERVER}@{VERSION}", "kafkajs@2.2.4"]
SCRIPT = systems.DRIVERS / "restate.mjs"
NODE_PORT, ADMIN_PORT, INGRESS_PORT, SERVICE_PORT = range(7001, 7005)
CONFIG = """\
base-dir = "{folder}/data"
listen-mode = "tcp"
bind-ip = "{host}"
advertised-host = "{host}"
bind-port = {node}
disable-telemetry = true
log-filter = "error,octocrab=off"
[admin]
bind-ip = "{host}"
bind-port = {admin}
disable-web-ui = true
[ingress]
bind-ip = "{host}"
bind-port = {ingress}
"""
KAFKA = """\
[[ingress.kafka-clusters]]
name = "k"
brokers = ["PLAINTEXT://{bootstrap}"]
"""


def install() -> None:
    stamp = INSTALLED / "packages.txt"
    if not stamp.exists() or stamp.read_text().split() != PACKAGES:
        npm = ["npm", "install", "--prefix", os.fspath(INSTALLED), "--no-audit", "--ignore-scripts", "--loglevel=error"]
        subprocess.run([*npm, *PACKAGES], check=True, stdout=sys.stderr)
        stamp.write_text("\n".join(PACKAGES))


def accepted(port: int, path: str, body: object) -> bool:
    url, headers = f"http://{servers.HOST}:{port}{path}", {"Content-Type": "application/json"}
    try:
        with urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=30):
            return True
    except OSError:
        return False


def start() -> contextlib.AbstractContextManager[subprocess.Popen[str]]:
    """Yields the driver."""
    install()
    return systems.isolated(__file__)


@contextlib.contextmanager
def serving(folder: str, bootstrap: str = "", results: str = "", tool_url: str = "") -> Iterator[list[int]]:
    """Runs the server and the service in this network namespace, and yields their process IDs.

    With a Kafka address, the server knows that cluster as `k`, and the handler `publishing` writes to the topic `results`.
    """
    config = Path(folder, "restate.toml")
    text = CONFIG.format(folder=folder, host=servers.HOST, node=NODE_PORT, admin=ADMIN_PORT, ingress=INGRESS_PORT)
    config.write_text(text + (KAFKA.format(bootstrap=bootstrap) if bootstrap else ""))
    server = INSTALLED / "node_modules" / SERVER / "bin/restate-server"
    environment = os.environ | {"RESTATE_LOGGING": "ERROR", "NODE_ENV": "production"}
    commands: list[list[str | Path]] = [
        [server, "--no-logo", "--config-file", config],
        ["node", SCRIPT, "serve", str(SERVICE_PORT), bootstrap, results, tool_url],
    ]
    with contextlib.ExitStack() as running:
        pids = []
        for command in commands:
            child = subprocess.Popen(
                command,
                cwd=INSTALLED,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=sys.stderr,
                preexec_fn=servers.die_with_parent,
            )
            running.enter_context(child)
            running.callback(child.kill)
            pids.append(child.pid)
        deployment = {"uri": f"http://{servers.HOST}:{SERVICE_PORT}"}
        servers.wait_until(lambda: accepted(ADMIN_PORT, "/deployments", deployment), 60, "Restate has the service", 0.5)
        servers.wait_until(lambda: accepted(INGRESS_PORT, "/effects/actions", 0), 60, "Restate runs the service", 0.5)
        yield pids


def subscribe(topic: str) -> None:
    subscription = {
        "source": f"kafka://k/{topic}",
        "sink": "service://effects/publishing",
        "options": {"auto.offset.reset": "earliest"},
    }
    servers.wait_until(lambda: accepted(ADMIN_PORT, "/subscriptions", subscription), 60, "Restate subscribes", 0.5)


def main(folder: str) -> None:
    with serving(folder):
        subprocess.run(["node", SCRIPT, "drive", str(INGRESS_PORT)], check=True, preexec_fn=servers.die_with_parent)


if __name__ == "__main__":
    main(sys.argv[1])
