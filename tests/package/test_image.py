"""Builds both images from a clone of HEAD with buildah, installs the package with apt, and runs it."""

import dataclasses
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.package.installation import PATIENCE, ROOT, VERSION, await_ready, login_settings, run, run_task, start, tool
from tests.package.rootfs import Builder

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def images(outside):
    tool("debootstrap")
    tool("buildah")
    if subprocess.run(["unshare", "--mount", "--pid", "--fork", "true"], check=False).returncode:
        pytest.skip("needs root and permission to create namespaces")
    clone = outside / "clone"
    run("git", "clone", "--depth=1", ROOT.as_uri(), clone)
    shutil.rmtree(clone / ".git")
    builder, file = Builder(outside / "buildah"), clone / "deploy/Containerfile"
    build = builder.build(file, clone, "build", "--target", "build")
    builder.build(file, clone, f"holdfast:{VERSION}")
    yield {"build": build, "app": builder.build(clone / "deploy/python/Containerfile", clone / "deploy/python", "app")}
    shutil.rmtree(builder.folder)


def test_python_image_runs_a_task_as_pid_1_on_a_read_only_root(images, site):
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


def test_librdkafka_is_current_and_complete(images, tmp_path):
    image = images["app"]
    assert "=> /usr/local/lib/librdkafka.so.1" in run(*image.command(tmp_path, ["ldd", "/usr/bin/holdfast"]))
    program = """if True:
        from ctypes import *
        lib, features = CDLL("librdkafka.so.1"), create_string_buffer(1000)
        lib.rd_kafka_conf_new.restype = c_void_p
        lib.rd_kafka_conf_get(c_void_p(lib.rd_kafka_conf_new()), b"builtin.features", features, byref(c_size_t(1000)))
        print(lib.rd_kafka_version(), features.value.decode())"""
    version, features = run(*image.command(tmp_path, ["python", "-c", program])).split()
    assert int(version) >= 0x02100000  # 2.16
    assert set(features.split(",")) >= {"gzip", "snappy", "lz4", "zstd", "ssl", "sasl_scram", "oidc"}


def test_package_installs_keeps_its_configuration_and_purges(images, tmp_path):
    script = """exec 3>&1 >&2
        apt-get install -y --no-install-recommends /out/holdfast.deb
        stat -c '%U:%G %a' /etc/holdfast >&3
        printf '[pod]\\nname = edited\\n' > /etc/holdfast/holdfast.conf
        dpkg -i /out/holdfast.deb
        runuser -u holdfast -- holdfast config print -c /etc/holdfast/holdfast.conf | grep -o edited >&3
        dpkg --purge holdfast
        test ! -e /etc/holdfast"""
    command = images["build"].command(tmp_path, ["sh", "-ec", f"apt-get update >&2; {script}"])
    assert run(*command).splitlines() == ["root:holdfast 750", "edited"]


def test_scripts_deps_finds_its_packages(images, tmp_path):
    """Simulates the installation, which would take minutes, and really fetches promtool."""
    image = images["build"]
    script = "mkdir /tmp/copy && cp -R scripts /tmp/copy && /tmp/copy/scripts/deps --full"
    advice = run(*dataclasses.replace(image, user="65534:65534").command(tmp_path, ["sh", "-c", script]), code=2)
    script = f"""{advice.splitlines()[-1]} --simulate || exit
        source <(sed -n '/^install_promtool()/,/^}}/p' scripts/deps)
        deps=/tmp log_dir=/tmp install_promtool && /tmp/promtool/promtool --version 2>&1"""
    assert "promtool, version" in run(*image.command(tmp_path, ["bash", "-c", script]))
