"""Remembers the lint commands that have passed, so that one runs again only if something that it can read has changed."""

import hashlib
import shutil
from pathlib import Path


def digest(paths) -> str:
    whole = hashlib.sha256()
    for path in sorted(paths):
        whole.update(f"{path}\0".encode() + hashlib.sha256(Path(path).read_bytes()).digest())
    return whole.hexdigest()


def shared_inputs(files, kind, language) -> list[str]:
    """What a linter of this language can read beside its arguments: its language, and the files of none, such as settings.

    A C source file is compiled alone, so other source files do not matter to it."""
    return [
        path
        for path in files
        if path.startswith("tests/lint/")
        or (language(path) in (kind, None) and not path.endswith((".c", ".md")))
        or (kind == "sql" and path.startswith(("tests/lib/", "config/")))
    ]


def marker(folder: Path, command, shared: str) -> Path:
    """The file whose presence says that the command has passed on these inputs, with this version of its program."""
    words = [str(word) for word in command]
    program = Path(shutil.which(words[0]) or words[0]).resolve().stat()
    named = digest(word for word in words[1:] if word.endswith(".c") and len(word) < 256 and Path(word).is_file())
    key = repr((words, shared, named, program.st_size, int(program.st_mtime)))
    return folder / hashlib.sha256(key.encode()).hexdigest()
