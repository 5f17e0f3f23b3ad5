"""Builds the three images from a clone of HEAD with buildah, and runs them."""

import contextlib
import dataclasses
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.lib.pod import Pod
from tests.lib.stack import wait_until
from tests.package import rootfs
from tests.package.installation import PATIENCE, ROOT, VERSION, await_ready, login_settings, run, run_task, start

pytestmark = pytest.mark.full
SECRET = "secret-for-the-image"
SIBLING = """
import os, urllib.request
import holdfast
from app import app
with app.connect(), holdfast.Client() as client:
    print(client.submit("greet", {"name": "Ada"}).result(180))
assert b"<html" in urllib.request.urlopen(os.environ["HOLDFAST_CLIENT_API"]).read()
"""


@pytest.fixture(scope="module")
def builder(outside):
    rootfs.require("buildah", "micromamba")
    run("git", "clone", "--depth=1", ROOT.as_uri(), outside / "clone")
    shutil.rmtree(outside / "clone/.git")
    yield rootfs.Builder(outside / "buildah")
    shutil.rmtree(outside / "buildah")


@pytest.fixture(scope="module")
def images(builder, outside, release):
    clone = outside / "clone"
    file, package = clone / "deploy/Containerfile", f"--build-context=package={release}"
    builder.build(file, clone, f"holdfast:{VERSION}", package)
    return {
        "app": builder.runnable(clone / "deploy/python/Containerfile", clone / "deploy/python", "app"),
        "dev": builder.runnable(file, clone, "dev", "--target=dev", package),
    }


def test_python_image_runs_a_task_on_a_read_only_root(images, site):
    def container(login, *arguments):
        env = site.base | login_settings(site, login) | image.env
        return image.command(site.folder / "container", image.entrypoint + arguments, env, read_only=True)

    image = images["app"]
    run(*container("postgres", "migrate"))
    run(*container("postgres", "topics", "apply"))
    pod = start(site, container("holdfast_pod", *image.cmd), {"PATH": os.environ["PATH"]}, user={})
    pod.await_events("console.listening", PATIENCE)
    pid = int(run("pgrep", "-P", str(pod.process.pid)))
    try:
        await_ready(pod)
        status = Path(f"/proc/{pid}/status").read_text()
        assert re.search(r"^Uid:\t10001\t", status, re.M) and re.search(r"^NSpid:.*\t1$", status, re.M)
        assert json.loads(run_task(site, "greet", '{"name": "Ada"}')) == "Hello Ada"
    finally:
        os.kill(pid, signal.SIGTERM)
    assert pod.wait(PATIENCE) == 0


def test_python_trusts_the_authorities_of_the_system(images, tmp_path):
    script = "import os, ssl; print(*map(os.path.realpath, ssl.get_default_verify_paths()[:2]))"
    paths = run(*images["app"].command(tmp_path / "app", ["python", "-c", script]))
    assert paths.split() == ["/etc/ssl/certs/ca-certificates.crt", "/etc/ssl/certs"]


@contextlib.contextmanager
def network():
    """Yields the PID of a process in an empty network namespace."""
    command = ["unshare", "--net", "sh", "-c", "ip link set lo up; echo; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        yield holder.pid


def inside(pid, *command):
    return ["nsenter", "--net", f"--target={pid}", *command]


def test_a_sibling_container_uses_the_development_image(images, tmp_path):
    guide = (ROOT / "docs/guides/workers.md").read_text().partition("ADVERTISED_HOST")[2].split("```")[1]
    env = dict(re.findall(r"^ *(\w+): (\S+)$", guide.replace("$STACK_SECRET", SECRET), re.M))
    (hosts := tmp_path / "hosts").write_text("127.0.0.1 localhost\n192.0.2.1 holdfast\n")
    dev, stack = images["dev"], Pod("dev", tmp_path / "dev.log")

    def sibling(name, *command):
        return run(*inside(there, *images[name].command(tmp_path / name, command, env, {"/etc/hosts": hosts})))

    with network() as here, network() as there:
        run(*inside(here, "ip", "link", "add", "wire", "type", "veth", "peer", "name", "wire", "netns", str(there)))
        for pid, address in (here, "192.0.2.1"), (there, "192.0.2.2"):
            run(*inside(pid, "sh", "-c", f"ip address add {address}/30 dev wire && ip link set wire up"))
        command = dev.command(tmp_path / "stack", dev.entrypoint, {"STACK_SECRET": SECRET})
        stack.launch(inside(here, *command), {"PATH": os.environ["PATH"]})
        try:
            wait_until(lambda: "Ctrl-C" in stack.log.read_text() or not stack.alive(), PATIENCE, "the stack is up")
            assert stack.alive(), stack.tail()
            assert sibling("app", "python", "-c", SIBLING) == "Hello Ada\n"
            enqueue = "SELECT holdfast_v1.enqueue('greet', '{}')"
            assert "(1 row)" in sibling("dev", "psql", env["DATABASE_URL"], "-c", enqueue)
        finally:
            if stack.alive():
                os.kill(int(run("pgrep", "-P", str(stack.process.pid))), signal.SIGTERM)
        assert stack.wait(PATIENCE) == 0


def test_without_a_release_the_image_compiles_the_same_librdkafka(builder, images, outside, tmp_path):
    compiled = builder.runnable(outside / "clone/deploy/Containerfile", outside / "clone", "compiled")
    script = "holdfast --version; sha256sum $(ldd /usr/bin/holdfast | grep -o '/usr/.*librdkafka.so.1')"
    ours = run(*compiled.command(tmp_path / "compiled", ["sh", "-ec", script]))
    theirs = run(*images["app"].command(tmp_path / "released", ["sh", "-ec", script]))
    assert "lib/holdfast/librdkafka" in ours and ours == theirs


def test_scripts_deps_finds_its_packages(tmp_path):
    """Simulates the installation, which would take minutes, and really fetches promtool."""
    rootfs.require()
    user, mounts = rootfs.system("trixie"), {"/src/scripts": ROOT / "scripts"}
    # Debian does not have the toolchains, and scripts/deps first checks their versions.
    script = """cp -R /src/scripts . && mkdir tools && echo 99 >.python-version || exit
        for tool in gcc cmake python3 java mvn node go; do echo 'echo 99' >tools/$tool; done
        chmod +x tools/* && PATH=$PWD/tools:$PATH scripts/deps --full"""
    advice = run(*user.command(tmp_path, ["sh", "-c", script], mounts=mounts), code=2)
    script = f"""{advice.splitlines()[-1]} --simulate || exit
        source <(sed -n '/^install_promtool()/,/^}}/p' scripts/deps)
        deps=/tmp log_dir=/tmp install_promtool && /tmp/promtool/promtool --version 2>&1"""
    root = dataclasses.replace(user, user="0:0")
    assert "promtool, version" in run(*root.command(tmp_path, ["bash", "-c", script], {"PATH": rootfs.PATH}))
