"""Packages and classes that all test processes share, built once for each state of their sources."""

import fcntl
import hashlib
import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def built_once(name: str, sources: Sequence[str], build: Callable[[Path], object]) -> Path:
    """Returns the folder that `build` has filled. Do not write to it. `sources` are paths in the repository."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *sources]
    if not (paths := subprocess.check_output(listing, cwd=ROOT, text=True)):
        raise RuntimeError(f"git lists no files for {sources} in {ROOT}, so a change would go unnoticed")
    digest = hashlib.sha256()
    for path in sorted(paths.split("\0")):
        if (ROOT / path).is_file():
            digest.update(path.encode() + b"\0" + (ROOT / path).read_bytes())
    folder = ROOT / "build/artifacts" / f"{name}-{digest.hexdigest()[:16]}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.with_suffix(".done").exists() or not folder.exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            build(folder)
            folder.with_suffix(".done").touch()
    return folder
