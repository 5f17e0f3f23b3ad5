"""Derives a build ID from an application's source files."""

import hashlib
import sys
import sysconfig
from pathlib import Path

from ..app import App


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
    return hashlib.sha256(b"".join(digests)).hexdigest()[:12]
