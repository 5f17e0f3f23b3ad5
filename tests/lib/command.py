"""Runs a command that needs no installation."""

import os
import subprocess


def start(build, *arguments, **settings):
    sets = [word for name, value in settings.items() for word in ("--set", f"{name}={value}")]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
    return subprocess.Popen(
        [os.path.join(build, "cli", "holdfast"), *arguments, *sets],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=environment,
    )


def ended(process):
    output, _ = process.communicate(timeout=120)
    return process.returncode, output
