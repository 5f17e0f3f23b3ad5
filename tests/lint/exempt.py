"""Finds the files to lint: those that do not descend from a file of release 0.1.0."""

import subprocess
from pathlib import Path

RELEASE = "d87e2cc2bba63514b82b722675c31c01e4939502"
CHANGES = ("-z", "--name-status", "--find-renames", "-l0", "--diff-filter=ADR")


def git(root, *arguments):
    """Returns the NUL-separated fields of a git command's output."""
    done = subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=True)
    return [field.strip("\n") for field in done.stdout.split("\0") if field.strip("\n")]


def untracked(root):
    return git(root, "ls-files", "-z", "--others", "--exclude-standard")


def steps(root, release):
    """Yields (added, deleted, renamed) for each commit since the release, then for the working tree."""
    log = git(root, "log", "--reverse", "--topo-order", "--format=tformat:commit", *CHANGES, f"{release}..HEAD")
    fields = iter([*log, "commit", *git(root, "diff", *CHANGES, "HEAD")])
    added, deleted, renamed = set(), set(), {}
    for status in fields:
        if status == "commit":
            yield added, deleted, renamed
            added, deleted, renamed = set(), set(), {}
        elif status.startswith("R"):
            old = next(fields)
            renamed[old] = next(fields)
        else:
            (added if status == "A" else deleted).add(next(fields))
    yield added | set(untracked(root)), deleted, renamed


def exempt_files(root, release=RELEASE):
    """Follows renames one commit at a time, so later edits cannot hide where a file came from."""
    exempt = set(git(root, "ls-tree", "-rz", "--name-only", release))
    for added, deleted, renamed in steps(root, release):
        moved = {new for old, new in renamed.items() if old in exempt}
        # Git misses a move if the same commit rewrites the file; its base name still identifies it.
        names = {Path(path).name for path in deleted & exempt}
        moved |= {path for path in added if Path(path).name in names}
        exempt = (exempt - deleted - set(renamed)) | moved
    return exempt


def project_files(root):
    return {path for path in git(root, "ls-files", "-z") + untracked(root) if Path(root, path).is_file()}
