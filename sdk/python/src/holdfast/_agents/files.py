"""Keeps each file of a conversation in the journal once, however many tool calls receive the conversation."""

import hashlib
import json
import re

from .._run._replay import Run

_BASE64 = re.compile(r'"[A-Za-z0-9+/=_-]{50000,}')


def extracted(run: Run, text: str) -> str:
    """Replace each file in one line of JSON with a line that names its memo."""

    def store(file: re.Match[str]) -> str:
        key = f"$file:{hashlib.sha256(file[0].encode()).hexdigest()}"
        if key not in run.journal.memos:
            value = run.journal.memos[key] = json.dumps({"$agent": file[0]})
            run.journal.add(journal={"type": "memo", "name": "$memo", "key": key, "value": value})
        return f"\n{key}\n"

    return _BASE64.sub(store, text)


def inserted(run: Run, text: str) -> str:
    """The inverse of extracted()."""
    return re.sub(r"\n(.*)\n", lambda line: json.loads(run.journal.memos[line[1]])["$agent"], text)
