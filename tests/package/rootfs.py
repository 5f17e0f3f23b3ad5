"""Executes our Containerfiles without a container engine: debootstrap makes the base, and each step is an overlay.

Needs root. Mounts exist only in each command's own namespace. The network is the host's. Layers are cached in .deps/debian.
"""

import dataclasses
import hashlib
import json
import os
import shlex
import shutil
import string
import subprocess
from pathlib import Path

from tests.lib.stack import DEPS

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


def digest(path):
    files = sorted(file for file in path.rglob("*") if file.is_file()) if path.is_dir() else [path]
    return [(str(file.relative_to(path)), hashlib.sha256(file.read_bytes()).hexdigest()) for file in files]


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
            ["mkdir", "-p", f"{root}{self.workdir}"],
        ]
        for target, source in ({name: name for name in ("/etc/hosts", "/etc/resolv.conf")} | (mounts or {})).items():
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


class Builder:
    def __init__(self):
        self.used = set()
        base = self.layer(SUITE, self.bootstrap)
        self.images = {f"docker.io/library/debian:{SUITE}-slim": Image((base,), {"PATH": PATH})}

    def layer(self, key, make):
        folder = CACHE / hashlib.sha256(repr(key).encode()).hexdigest()[:16]
        self.used.add(folder)
        if not (folder / "complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(parents=True)
            make(folder)
            (folder / "complete").touch()
        return folder / "files"

    def prune(self):
        for folder in set(CACHE.iterdir()) - self.used:
            shutil.rmtree(folder)

    @staticmethod
    def bootstrap(folder):
        root, url = folder / "files", mirror()
        subprocess.run(["unshare", "--mount", "debootstrap", "--variant=minbase", SUITE, root, url], check=True)
        (root / "etc/apt/sources.list").unlink()
        sources = f"Types: deb\nURIs: {url}\nSuites: {SUITE}\nComponents: main\n"
        for name, text in (BASE_FILES | {"etc/apt/sources.list.d/debian.sources": sources}).items():
            (root / name).write_text(text)
        (root / "usr/sbin/policy-rc.d").chmod(0o755)

    def run(self, image, script, source=None):
        def make(folder):
            print("RUN", script, flush=True)
            # Downloads use the host's proxy, package index and certificate authorities.
            env = {
                name: os.environ[name] for name in ("http_proxy", "https_proxy", "PIP_INDEX_URL") if name in os.environ
            }
            mounts = {"/run/ca.crt": "/etc/ssl/certs/ca-certificates.crt"} | ({"/mnt": source.parent} if source else {})
            command = image.command(folder, ["sh", "-c", script], env | {"PIP_CERT": "/run/ca.crt"}, mounts)
            subprocess.run(command, stdin=subprocess.DEVNULL, check=True)

        layer = self.layer((image, script, source and digest(source)), make)
        return dataclasses.replace(image, layers=(layer, *image.layers))

    def copy(self, image, context, words):
        *flags, name, target = words
        if flags:  # the files must come from the last step of that stage
            context = self.images[flags[0].removeprefix("--from=")].layers[0]
        source = context / name.lstrip("/")
        inside = f"/mnt/{source.name}" + ("/." if source.is_dir() else "")
        return self.run(image, f"mkdir -p {target} && cp -R {inside} {target}", source)

    def build(self, file, context, tag):
        for line in file.read_text().replace("\\\n", "").splitlines():
            if not line or line.startswith("#"):
                continue
            instruction, text = line.split(" ", 1)
            match instruction:
                case "FROM":
                    parent, _, stage = text.partition(" AS ")
                    image = self.images[parent]
                case "RUN":
                    image = self.run(image, text)
                case "COPY":
                    image = self.copy(image, context, text.split())
                case "ENV":
                    name, value = string.Template(text).substitute(image.env).split("=", 1)
                    image = dataclasses.replace(image, env=image.env | {name: value})
                case "USER" | "WORKDIR":
                    image = dataclasses.replace(image, **{instruction.lower(): text})
                case "ENTRYPOINT" | "CMD":
                    image = dataclasses.replace(image, **{instruction.lower(): tuple(json.loads(text))})
                case _:
                    raise ValueError(f"{file}: unsupported instruction {instruction}")
            self.images[stage or tag] = image
        return image
