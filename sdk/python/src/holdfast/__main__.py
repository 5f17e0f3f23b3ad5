"""`python -m holdfast APP`: serves an application in the foreground."""

import argparse
import gc
import importlib
import sys
from pathlib import Path

from . import serving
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


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m holdfast",
        description="Serve an application to the pod that started this process, or connect it to one.",
    )
    parser.add_argument("app", help="app.py, package.module or package.module:name")
    target = parser.parse_args().app
    if not serving.claim_pipes() and not serving.find_socket():
        parser.error(
            f'a pod must start this command or listen for it: run "holdfast up {target}", '
            'start "holdfast up" in this folder first, or set HOLDFAST_WORKER_SOCKET'
        )
    gc.set_threshold(10_000, 5, 5)  # by default, suspended runs are scanned many times; the application may override it
    app = load(target)
    gc.freeze()  # imported modules need not be scanned again
    serving.serve_imported(app)


if __name__ == "__main__":
    main()
