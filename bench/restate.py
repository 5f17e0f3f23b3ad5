"""A single Restate node with default settings, its TypeScript service and a driver.

The server looks for a newer release even with telemetry off. All three therefore run in a network namespace that has only a
loopback interface, where this file is the main program.
"""

import contextlib
import json
import os
import subprocess
import sys
import urllib.request
from pathlib import Path

import stack as servers
import systems

VERSION = "1.7.12"
INSTALLED = Path(servers.DEPS, f"restate-{VERSION}").resolve()
SERVER = "@restatedev/" + systems.NODE.replace("node", "restate-server")
PACKAGES = [f"{systems.NODE}@22.23.5", "@restatedev/restate-sdk@1.17.2", f"{SERVER}@{VERSION}"]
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


def install() -> None:
    if not (INSTALLED / "installed").exists():
        npm = ["npm", "install", "--prefix", os.fspath(INSTALLED), "--no-audit", "--ignore-scripts", "--loglevel=error"]
        subprocess.run([*npm, *PACKAGES], check=True, stdout=sys.stderr)
        (INSTALLED / "installed").touch()


def accepted(port: int, path: str, body: object) -> bool:
    url, headers = f"http://{servers.HOST}:{port}{path}", {"Content-Type": "application/json"}
    try:
        with urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=30):
            return True
    except OSError:
        return False


def start() -> contextlib.AbstractContextManager["subprocess.Popen[str]"]:
    """Yields the driver."""
    install()
    return systems.isolated(__file__)


def main(folder: str) -> None:
    node, admin, ingress, service = range(7001, 7005)
    script = [INSTALLED / "node_modules" / systems.NODE / "bin/node", systems.DRIVERS / "restate.mjs"]
    config = Path(folder, "restate.toml")
    config.write_text(CONFIG.format(folder=folder, host=servers.HOST, node=node, admin=admin, ingress=ingress))
    server = INSTALLED / "node_modules" / SERVER / "bin/restate-server"
    os.environ |= {"RESTATE_LOGGING": "ERROR", "NODE_ENV": "production"}
    commands: list[list[str | Path]] = [
        [server, "--no-logo", "--config-file", config],
        [*script, "serve", str(service)],
    ]
    for command in commands:
        subprocess.Popen(
            command, cwd=INSTALLED, stdin=subprocess.DEVNULL, stdout=sys.stderr, preexec_fn=servers.die_with_parent
        )
    deployment = {"uri": f"http://{servers.HOST}:{service}"}
    servers.wait_until(lambda: accepted(admin, "/deployments", deployment), 60, "Restate has the service", 0.5)
    servers.wait_until(lambda: accepted(ingress, "/effects/actions", 0), 60, "Restate runs the service", 0.5)
    subprocess.run([*script, "drive", str(ingress)], check=True, preexec_fn=servers.die_with_parent)


if __name__ == "__main__":
    main(sys.argv[1])
