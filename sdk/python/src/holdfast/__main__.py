"""`python -m holdfast APP`: the command of a [worker.NAME] section."""

import argparse
import asyncio
import gc
import importlib
import os
import sys
from pathlib import Path

from . import _logs, _loop, _worker
from .app import App


def load(target: str) -> App:
    name, _, attribute = target.partition(":")
    if name.endswith(".py"):
        path = Path(name).resolve()
        if not path.is_file():
            sys.exit(f"holdfast: {name} does not exist")
        root = path.parent
        while (root / "__init__.py").exists():
            root = root.parent
        sys.path.insert(0, str(root))
        name = ".".join(path.with_suffix("").relative_to(root).parts)
    module = importlib.import_module(name)
    apps = {value for key, value in vars(module).items() if isinstance(value, App) and attribute in ("", key)}
    if len(apps) != 1:
        sys.exit(
            f"holdfast: expected one holdfast.App in {module.__file__}, found {len(apps)}; select one with MODULE:NAME"
        )
    return apps.pop()


async def serve(app: App) -> None:
    async with app.hooks.running():
        _logs.keep_levels()
        await _worker.serve(app)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m holdfast", description="Serve an application to the pod that started this process."
    )
    parser.add_argument("app", help="app.py, package.module or package.module:name")
    target = parser.parse_args().app
    if os.environ.pop("HOLDFAST_WORKER_PROTOCOL", None) is None:
        parser.error(
            f'a pod must start this command: run "holdfast up {target}", or set it as the command of a [worker.NAME] section'
        )
    if int(os.environ.get("HOLDFAST_WORKER_PROTOCOL_MAX", "1")) < _worker.PROTOCOL:
        sys.exit("holdfast: this SDK needs holdfast 0.4.0 or later; upgrade the pod or install the SDK of its release")
    for fd in (_worker.INPUT_FD, _worker.OUTPUT_FD):
        os.set_inheritable(fd, False)
    _logs.capture()
    app = load(target)
    gc.freeze()  # imported modules need not be scanned again
    with asyncio.Runner(loop_factory=_loop.Loop) as runner:
        runner.run(serve(app))


if __name__ == "__main__":
    main()
