"""Builds our Containerfiles with buildah on a debootstrap base, and runs commands in the images.

Needs root. Mounts exist only in each command's own namespace. The network is the host's. The base is cached in .deps/debian.
"""

import dataclasses
import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lib.stack import DEPS, ROOT

CACHE = Path(DEPS).resolve() / "debian"
SUITE = "trixie"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# As the official image, start no services. The rest only saves time.
BASE_FILES = {
    "usr/sbin/policy-rc.d": "#!/bin/sh\nexit 101\n",
    "etc/dpkg/dpkg.cfg.d/unsafe-io": "force-unsafe-io\n",
    "etc/apt/apt.conf.d/languages": 'Acquire::Languages "none";\n',
}


def mirror():
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    return next(iter(subprocess.check_output(command, text=True).split()), "http://deb.debian.org/debian")


@dataclasses.dataclass(frozen=True)
class Image:
    layers: tuple  # newest first
    env: dict
    user: str = "0:0"
    workdir: str = "/"
    entrypoint: tuple = ()
    cmd: tuple = ()

    def command(self, folder, arguments, env=None, mounts=None, read_only=False):
        """Returns a command line that runs `arguments` as PID 1. Its changes go to folder/files."""
        root = folder / "root"
        for name in ("files", "work", "root"):
            (folder / name).mkdir(parents=True, exist_ok=True)
        options = f"lowerdir={':'.join(map(str, self.layers))},upperdir={folder}/files,workdir={folder}/work"
        steps = [
            ["mount", "-t", "overlay", "-o", options, "overlay", root],
            ["mount", "-t", "proc", "proc", root / "proc"],
            ["mount", "-t", "tmpfs", "tmpfs", root / "dev/shm"],
            ["mkdir", "-p", f"{root}{self.workdir}"],
        ]
        for target, source in ({name: name for name in ("/etc/hosts", "/etc/resolv.conf")} | (mounts or {})).items():
            steps.append(["mkdir", "-p", Path(f"{root}{target}").parent])
            steps.append([*(["mkdir", "-p"] if Path(source).is_dir() else ["touch"]), f"{root}{target}"])
            steps.append(["mount", "--bind", "-o", "ro", source, f"{root}{target}"])
        if read_only:
            steps += [["mount", "-o", "remount,bind,ro", root], ["mount", "-t", "tmpfs", "tmpfs", root / "tmp"]]
        variables = [f"{name}={value}" for name, value in (self.env | (env or {})).items()]
        steps.append(
            ["exec", "chroot", f"--userspec={self.user}", root, "env", "-iC", self.workdir, *variables, *arguments]
        )
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        return ["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", script]


def require(*programs):
    for name in ("debootstrap", *programs):
        if not shutil.which(name):
            pytest.skip(f"no {name}")
    if subprocess.run(["unshare", "--mount", "--pid", "--fork", "true"], check=False).returncode:
        pytest.skip("needs root and permission to create namespaces")


def base_root(suite=SUITE):
    """Returns a minimal Debian root, which stands in for the official image."""
    root, url = CACHE / suite, mirror()
    if not root.with_suffix(".complete").exists():
        shutil.rmtree(root, ignore_errors=True)
        root.mkdir(parents=True)
        subprocess.run(["unshare", "--mount", "debootstrap", "--variant=minbase", suite, root, url], check=True)
        (root / "etc/apt/sources.list").unlink()
        sources = f"Types: deb\nURIs: {url}\nSuites: {suite}\nComponents: main\n"
        for name, text in (BASE_FILES | {"etc/apt/sources.list.d/debian.sources": sources}).items():
            (root / name).write_text(text)
        (root / "usr/sbin/policy-rc.d").chmod(0o755)
        root.with_suffix(".complete").touch()
    return root


def system(suite, *packages):
    """Returns a minimal Debian with these packages, whose commands run as an ordinary user."""
    base, layer = Image((base_root(suite),), {"PATH": PATH}), CACHE / "+".join((suite, "user", *packages))
    if not (layer / "complete").exists():
        shutil.rmtree(layer, ignore_errors=True)
        script = "useradd --create-home --uid 1000 newcomer"
        if packages:
            script += f"; apt-get update; apt-get install -y --no-install-recommends {shlex.join(packages)}"
        subprocess.run(base.command(layer, ["sh", "-ec", script], {"DEBIAN_FRONTEND": "noninteractive"}), check=True)
        (layer / "complete").touch()
    env = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": "/home/newcomer"}
    return Image((layer / "files", *base.layers), env, "1000:1000", env["HOME"])


def python():
    """Returns the mount that gives a system the SDK's Python, which Debian does not have."""
    require("micromamba")
    version = Path(ROOT, ".python-version").read_text().strip()
    prefix = CACHE / f"python-{version}"
    if not (prefix / "complete").exists():
        shutil.rmtree(prefix, ignore_errors=True)
        create = ["micromamba", "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge"]
        subprocess.run([*create, f"python={version}"], check=True, umask=0o022)
        (prefix / "complete").touch()
    return {"/usr/local": prefix}


class Builder:
    """Keeps its images in `folder`, and pulls none."""

    def __init__(self, folder):
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)
        self.base(f"docker.io/library/debian:{SUITE}-slim", base_root(), "/")
        self.base("docker.io/mambaorg/micromamba:2", shutil.which("micromamba"), "/bin/micromamba")
        # pip and micromamba use the host's package index and certificate authorities.
        index = f"index-url = {os.environ['PIP_INDEX_URL']}\n" if "PIP_INDEX_URL" in os.environ else ""
        (folder / "pip.conf").write_text(f"[global]\ncert = /run/ca.crt\n{index}")
        (folder / "condarc").write_text("ssl_verify: /run/ca.crt\n")

    def buildah(self, *words, script='exec "$@"'):
        storage = ["--root", self.folder / "images", "--runroot", self.folder / "run", "--storage-driver", "overlay"]
        command = ["unshare", "--mount", "sh", "-ec", script, "sh", "buildah", *storage, *words]
        environment = os.environ | {"BUILDAH_ISOLATION": "chroot"}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
        return done.stdout.strip()

    def base(self, tag, source, target):
        """Makes a stand-in for a third-party image, unless the folder has it."""
        if tag not in self.buildah("images", "--format", "{{.Name}}:{{.Tag}}").split():
            container = self.buildah("from", "scratch")
            self.buildah("add", container, source, target)
            self.buildah("config", "--env", f"PATH={PATH}", container)
            self.buildah("commit", "--rm", container, tag)

    def build(self, file, context, tag, *flags):
        """Returns the image's OCI configuration."""
        mounts = [
            "-v",
            "/etc/ssl/certs/ca-certificates.crt:/run/ca.crt:ro",
            "-v",
            f"{self.folder}/pip.conf:/etc/pip.conf:ro",
            "-v",
            f"{self.folder}/condarc:/root/.condarc:ro",
        ]
        self.buildah("build", "--pull-never", "--layers", *mounts, "-f", file, "-t", tag, *flags, context)
        return json.loads(self.buildah("inspect", "--type", "image", tag))["OCIv1"]

    def with_files(self, tag, script):
        """Runs a shell script while the image's files are mounted at $root."""
        container = self.buildah("from", "--pull-never", tag)
        try:
            self.buildah("mount", container, script=f'root=$("$@"); {script}')
        finally:
            self.buildah("rm", container)

    def runnable(self, file, context, tag, *flags):
        config, root = self.build(file, context, tag, *flags)["config"], self.folder / f"{tag.partition(':')[0]}.root"
        self.with_files(tag, f'cp -a "$root" {shlex.quote(str(root))}')
        return Image(
            (root,),
            dict(variable.split("=", 1) for variable in config["Env"]),
            config.get("User", "0:0"),
            config.get("WorkingDir", "/"),
            tuple(config.get("Entrypoint", ())),
            tuple(config.get("Cmd", ())),
        )
