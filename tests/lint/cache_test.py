"""A lint command is skipped only while nothing that it can read has changed."""

from pathlib import Path

from tests.lint.cache import digest, marker, shared_inputs
from tests.lint.run import language

FILES = ("a.c", "b.c", "a.h", "a.py", "b.py", "ruff.toml", "page.md")


def test_a_change_repeats_the_commands_that_can_read_it(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    commands = {"c": ["true", "a.c"], "python": ["true", "a.py"]}

    def markers():
        return {
            kind: marker(tmp_path, command, digest(shared_inputs(FILES, kind, language)))
            for kind, command in commands.items()
        }

    for name in FILES:
        Path(name).write_text("")
    repeated = {}
    for name in FILES:
        before = markers()
        Path(name).write_text("changed")
        repeated[name] = {kind for kind, path in markers().items() if path != before[kind]}
    assert repeated == {
        "a.c": {"c"},
        "b.c": set(),
        "a.h": {"c"},
        "a.py": {"python"},
        "b.py": {"python"},
        "ruff.toml": {"c", "python"},
        "page.md": set(),
    }
