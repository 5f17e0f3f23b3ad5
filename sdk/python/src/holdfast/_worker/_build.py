"""The build ID that an application has named, or else one that is derived from its source files."""

import hashlib
import os
import sys
import sysconfig
from pathlib import Path

from .._values._values import Object
from ..app import App


def of(app: App) -> Object:
    """Return the fields of a hello that name the build."""
    if name := app.build or os.environ.get("HOLDFAST_WORKER_BUILD", "").strip():
        return {"build": name, "build_named": True}
    return {"build": build_id(app)}


def _selection(app: App) -> list[bytes]:
    """Return which code serves each name. It differs between the programs of one folder."""
    parts = []
    for name, item in [*sorted(app.tasks.items()), *sorted(app.tools.items())]:
        module = sys.modules.get(str(getattr(item.function, "__module__", "")))
        file = Path(getattr(module, "__file__", None) or "")
        parts.append(f"{name} {getattr(item.function, '__qualname__', '')} ".encode())
        parts.append(hashlib.sha256(file.read_bytes()).digest() if file.is_file() else b"")
    return parts


def build_id(app: App) -> str:
    """Return a digest of the SDK, the packages that define tasks and tools, and imported modules that are not installed.

    It depends on contents only, so equal code in another folder has the same ID.
    """
    functions = [task.function for task in app.tasks.values()] + [tool.function for tool in app.tools.values()]
    own = {"holdfast", *(str(getattr(function, "__module__", "")).partition(".")[0] for function in functions)}
    standard = Path(sysconfig.get_path("stdlib"))
    files: set[Path] = set()
    for name, module in list(sys.modules.items()):
        file = getattr(module, "__dict__", {}).get("__file__")
        if not isinstance(file, str):
            continue
        path = Path(file)
        installed = path.is_relative_to(standard) or {"site-packages", "dist-packages"} & set(path.parts)
        if name.partition(".")[0] in own or not installed:
            files.add(path)
        if name in own and path.name == "__init__.py":
            files.update(path.parent.rglob("*.py"))  # also modules that are imported later
        elif name in own and not installed:
            files.update(path.parent.glob("*.py"))
    digests = sorted(hashlib.sha256(path.read_bytes()).digest() for path in files if path.is_file())
    return hashlib.sha256(b"".join(digests + _selection(app))).hexdigest()[:12]
