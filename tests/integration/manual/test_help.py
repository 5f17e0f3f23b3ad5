"""The completion scripts in their shells, and the manual page in groff."""

import re
import subprocess
from pathlib import Path

import pytest

# Each prints the candidates for $LINE. zsh completes only in a terminal, so its output function is replaced.
DRIVERS = {
    "bash": 'source ./script; read -ra COMP_WORDS <<<"$LINE"; COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _holdfast;'
    'printf "%s\\n" "${COMPREPLY[@]}"',
    "zsh": "autoload compinit; compinit -Du; source ./script; words=(${=LINE}); CURRENT=$#words; PREFIX=$words[-1];"
    "_describe() { print -rl -- ${(M)${(P)2}:#$PREFIX*} }; $_comps[holdfast]",
    "fish": "function holdfast; end; source ./script; complete -C $LINE",
}


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False, **options)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.parametrize("shell", DRIVERS)
def test_completion(build, tmp_path, shell):
    (tmp_path / "script").write_text(run(Path(build, "cli/holdfast"), "completion", shell))
    for line, expected in {
        "to": ["tool", "topics"],
        "dlq r": ["replay"],
        "bulk retry --all --dr": ["--dry-run"],
    }.items():
        output = run("env", f"HOME={tmp_path}", f"LINE=holdfast {line}", shell, "-c", DRIVERS[shell], cwd=tmp_path)
        assert sorted(re.findall(r"(?m)^[\w-]+", output)) == expected


def test_the_manual_page_has_every_command_and_example(build):
    program = Path(build, "cli/holdfast")
    page = run("groff", "-man", "-Kutf8", "-Tutf8", "-ww", "-P-cbou", input=run(program, "man"))
    lines = re.findall(r"(?m)^(?:### )?(holdfast .*)$", re.sub(r"(?s)\n\n[A-Z].*?\n\n", "\n", run(program, "docs")))
    assert len(lines) > 80 and [line for line in lines if line not in page] == []


def test_the_help_describes_common_commands_and_names_the_others(build):
    program = Path(build, "cli/holdfast")
    common, advanced = run(program, "--help").split("Advanced commands and groups:\n")
    named, everything = advanced.split("\n\n")[0].split(), run(program, "help", "--all")
    assert "  submit " in common and "rekey" in named and "rekey" not in common
    described = re.findall(r"(?m)^  ([a-z]+) ", common)
    assert described[0] == "init"
    assert len(named) == len(set(named)) and not set(named) & set(described)
    commands = re.findall(r"(?m)^### holdfast (.*)", run(program, "docs"))
    assert len(commands) > 70
    for command in commands:
        assert f"\n  {command} " in everything
        group = command.split()[0]
        if f"\n  {command} " not in common and group not in named:
            assert group in described and f"\n  {command} " in run(program, group, "--help")


def test_the_help_and_the_reference_agree_on_the_common_options(build):
    program = Path(build, "cli/holdfast")
    tables = re.findall(r"(?s)Common options:\n\n(.*?)\n\n", run(program, "config", "docs"))
    common = re.findall(r"(?m)^\| `(\w+)`", "\n".join(tables))
    assert "capability" in common and "heartbeat_ms" not in common
    assert re.findall(r"(?m)^;?(\w+) =", run(program, "help", "options")) == common
