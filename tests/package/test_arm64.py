"""Cross-compiles the server against Debian's arm64 libraries, and runs tasks on it under qemu-user.

This shows neither Arm's memory ordering nor the toolchain of scripts/release.
"""

import json
import os
import platform
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.lib.stack import DEPS
from tests.package import rootfs
from tests.package.installation import (
    DEPLOY,
    PATIENCE,
    ROOT,
    await_ready,
    cli,
    login_settings,
    migrate,
    run,
    start,
    tool,
)

pytestmark = [pytest.mark.full, pytest.mark.timeout(2400)]
TRIPLET = "aarch64-linux-gnu"
LIBRARIES = ("c6", "csv", "curl4-openssl", "hiredis", "icu", "microhttpd", "msgpack", "pq", "rdkafka", "ssl")
KAFKA_LIBRARIES = ("liblz4-dev", "libsasl2-dev", "libzstd-dev", "zlib1g-dev")  # for its pkg-config file


def system_root():
    """Unpacks the libraries once, with an apt that shares no state with the host's."""
    suite = platform.freedesktop_os_release()["VERSION_CODENAME"]
    root = rootfs.CACHE / f"{suite}-arm64"
    if root.exists():
        return root
    rootfs.CACHE.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=rootfs.CACHE) as name:
        folder = Path(name)
        (folder / "sources.list").write_text(f"deb {rootfs.mirror()} {suite} main\n")
        options = {"APT::Architecture": "arm64", "APT::Architectures": "arm64", "APT::Install-Recommends": "false"}
        options |= {"Dir::State": folder, "Dir::State::status": os.devnull, "Dir::Cache": folder}
        options |= {"Dir::Etc::sourcelist": folder / "sources.list", "Dir::Etc::sourceparts": os.devnull}
        apt = ["apt-get", *(f"-o{key}={value}" for key, value in options.items())]
        run(*apt, "update")
        run(*apt, "install", "-y", "--download-only", *(f"lib{each}-dev" for each in LIBRARIES), *KAFKA_LIBRARIES)
        for package in folder.glob("archives/*.deb"):
            run("dpkg-deb", "--extract", package, folder / "root")
        if not (folder / "root/lib").exists():  # since Debian 13
            (folder / "root/lib").symlink_to("usr/lib")
        return (folder / "root").rename(root)


def cross_compile():
    """Returns the command that runs the server."""
    tool(f"{TRIPLET}-gcc")  # too old for C23, but its package has the linker and libgcc
    compiler, emulator = tool("clang-22"), tool("qemu-aarch64")
    root, build = system_root(), ROOT / "build/arm64"
    options = {
        "CMAKE_BUILD_TYPE": "Debug",
        "CMAKE_C_COMPILER": compiler,
        "CMAKE_C_COMPILER_EXTERNAL_TOOLCHAIN": "/usr",
        "CMAKE_C_COMPILER_TARGET": TRIPLET,
        "CMAKE_C_FLAGS_DEBUG": "-g0 -Dyyjson_inline=inline",  # compiles faster
        "CMAKE_EXE_LINKER_FLAGS": f"-Wl,-rpath-link,{root}/usr/lib/{TRIPLET}:{root}/lib/{TRIPLET}",
        "CMAKE_SYSROOT": root,
        "CMAKE_SYSTEM_NAME": "Linux",
        "HOLDFAST_DEPS": Path(DEPS).resolve(),
        "HOLDFAST_TESTS": "OFF",
    }
    modules = ":".join(map(str, root.glob("usr/**/pkgconfig")))
    env = os.environ | {"PKG_CONFIG_SYSROOT_DIR": str(root), "PKG_CONFIG_LIBDIR": modules}
    run("cmake", "-GNinja", "-S", ROOT, "-B", build, *(f"-D{key}={value}" for key, value in options.items()), env=env)
    subprocess.run(["cmake", "--build", build, "--target", "holdfast", "-j2"], env=env, check=True)
    return [emulator, "-L", root, build / "cli/holdfast"]


def test_a_pod_runs_twenty_tasks_with_a_native_worker(site):
    holdfast = cross_compile()
    worker = f"PYTHONPATH={ROOT}/sdk/python/src exec {sys.executable} -m holdfast {DEPLOY}/python/app.py"
    migrate(site)
    command = [*holdfast, "run", f"--set=worker.app.command={worker}", "--set=admin.listen=127.0.0.1:0"]
    pod = await_ready(start(site, command, login_settings(site, "holdfast_pod"), user={}))
    for name in (f"Zoë {n}" for n in range(20)):  # char is unsigned on Arm
        words = ["--task", name.split()[1], "--handler", "greet", "--input", json.dumps({"name": name})]
        assert json.loads(cli(site, "submit", *words, "--wait", "--timeout", str(PATIENCE))) == f"Hello {name}"
    pod.signal(signal.SIGTERM)
    assert pod.wait(PATIENCE) == 0
