"""Builds released versions of holdfast from git history and caches them under .deps/releases."""

import fcntl
import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.lib.stack import DEPS, ROOT

COMMITS = {
    "0.1.0": "d87e2cc2bba63514b82b722675c31c01e4939502",
    "0.2.0": "a06ea03c9db0a67e87a7946e94cb0c41db78df9a",
    "0.3.0": "3b997e7731d1eeb51b1b168b21103d57b2429875",
    "0.4.0": "a445c3eb733e3399273328c0b8db7bba9a8c8b99",
    "0.5.0": "5f015c039cf364a29e88d3eb04e2919d41911108",
    "0.6.0": "a67893f5f39a62c1c77fe08bb6201b57bb4a5272",
    "0.7.0": "6d29ffe3e4c8055abcc9a532750e1c3be3cf2cc0",
    "0.8.0": "e619f729d50c7e9364d4eb2e5005686dd33026fd",
    "0.9.0": "0774b22498499bed24edc2efed28fbf326aa30dc",
    "0.10.0": "2809f8b07171bbc1ab041286fdaf8ab26a6083dd",
}
LATEST = list(COMMITS)[-1]


def extract(version: str, folder, *paths: str) -> None:
    commit = COMMITS[version]
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit, *paths], capture_output=True, check=False)
    if archive.returncode:
        raise RuntimeError(
            f"the upgrade test needs commit {commit}; in a shallow clone, run git fetch --unshallow: "
            + archive.stderr.decode(errors="replace")
        )
    subprocess.run(["tar", "-xm"], input=archive.stdout, cwd=folder, check=True)


def build_binary(version: str, target: Path, preset: str) -> None:
    with tempfile.TemporaryDirectory(prefix="holdfast-release-") as source:
        extract(version, source)
        Path(source, ".deps").symlink_to(Path(DEPS).resolve())
        options = ("-DHOLDFAST_TESTS=OFF", "-DCMAKE_C_FLAGS_DEBUG=-g0 -Dyyjson_inline=inline")  # compiles faster
        subprocess.run(["cmake", "--preset", preset, *options], cwd=source, check=True)
        subprocess.run(
            ["cmake", "--build", "--preset", preset, "--target", "holdfast", "-j", str(os.cpu_count() or 2)],
            cwd=source,
            check=True,
        )
        shutil.copy(Path(source, f"build/{preset}/cli/holdfast"), target)


def compile_typescript(package: Path) -> None:
    subprocess.run(["node", "node_modules/typescript/bin/tsc", "--noCheck"], cwd=package, check=True)
    if (package / "bundle.mjs").exists():
        subprocess.run(["node", "bundle.mjs"], cwd=package, check=True)


def build_clients(version: str, target: Path) -> None:
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir()
    extract(version, target, "sdk", "console/api/openapi.json")
    package = target / "sdk/typescript"
    subprocess.run(["npm", "ci", "--prefer-offline", "--no-audit", "--ignore-scripts"], cwd=package, check=True)
    compile_typescript(package)


def cached(version: str, name: str, build) -> Path:
    """Concurrent callers wait for a single build."""
    path = Path(DEPS, "releases", COMMITS[version][:7], name)
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            build(version, path.with_suffix(".partial"))
            path.with_suffix(".partial").rename(path)
    return path


def released_binary(version: str, preset: str = "debug") -> str:
    name = "holdfast" if preset == "debug" else f"holdfast-{preset}"
    return str(cached(version, name, functools.partial(build_binary, preset=preset)))


def released_clients(version: str) -> Path:
    """Returns a partial source tree with the release's SDKs, ready to import, and its OpenAPI document."""
    return cached(version, "clients", build_clients)
