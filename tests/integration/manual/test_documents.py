"""What is printed from the code is what stands in docs/, and what the documents name is there."""
import glob
import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.lib.stack import ROOT

PAGES = ["README.md", "tests/README.md", "schemas/sql/README.md"]
PAGES += sorted(glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True))


def test_state_diagrams_are_printed_from_the_rows():
    done = subprocess.run([sys.executable, os.path.join(ROOT, "scripts", "diagrams"), "--check"], capture_output=True,
                          text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout


def test_the_promised_effects_are_those_that_are_played():
    table = subprocess.run([sys.executable, os.path.join(ROOT, "tests", "effects", "matrix.py"), "--table"], capture_output=True,
                           text=True, timeout=60, check=True).stdout
    with open(os.path.join(ROOT, "tests/README.md"), encoding="utf-8") as page:
        assert table in page.read(), "tests/README.md lacks what tests/effects/matrix.py --table prints"


@pytest.mark.parametrize("page", PAGES)
def test_links_and_named_files_exist(page):
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        text = file.read()
    here = os.path.dirname(os.path.join(ROOT, page))
    prose = re.sub(r"(?s)```.*?```|`[^`\n]*`", "", text)  # Go's f[T](x) is not a link
    missing = [link for link in re.findall(r"\]\(([^)#:]+)(?:#[^)]*)?\)", prose)
               if not os.path.exists(os.path.join(here, link))]
    named = re.findall(r"`((?:base|broker|cli|config|console|docs|examples|fence|net|outbox|pool|schemas|scripts|tests)"
                       r"/[\w./-]+)`", text)
    missing += [name for name in named if not os.path.exists(os.path.join(ROOT, name.rstrip(".")))]
    assert not missing, f"{page} names what is not there: {missing}"


@pytest.mark.parametrize("page", PAGES)
def test_configuration_that_is_shown_can_be_read(page, tmp_path):
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        blocks = re.findall(r"```ini\n(.*?)```", file.read(), re.S)
    holdfast = os.path.join(os.environ.get("HOLDFAST_BUILD", os.path.join(ROOT, "build", "asan")), "cli", "holdfast")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
    for n, block in enumerate(blocks):
        (tmp_path / "secret").write_text("QUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUE=")
        (tmp_path / f"{n}.conf").write_text(re.sub(r"/run/secrets/[\w-]+", str(tmp_path / "secret"), block))
        # Some show a part of a section.
        parts = {name: text for name, text in re.findall(r"^\[([\w.]+)\]\n(.*?)(?=^\[|\Z)", block, re.S | re.M)}
        rest = [f"--set={name}.{need}" for kind, need in (("tool", "url=http://x"), ("handler", "command=x"),
                                                          ("handler", "kind=exec"))
                for name, text in parts.items() if name.startswith(kind + ".") and not re.search("^(url|command|library|kind) =", text, re.M)]
        secrets = dict.fromkeys(re.findall(r"_env = (\w+)", block), "QUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUE=")
        done = subprocess.run([holdfast, "config", "print", "-c", tmp_path / f"{n}.conf", *rest], capture_output=True, text=True,
                              env=environment | secrets, timeout=60, check=False)
        assert done.returncode == 0, (block, done.stderr)


def test_every_scene_named_in_the_documents_exists():
    with open(os.path.join(ROOT, "docs/reference/guarantees.md"), encoding="utf-8") as file:
        text = file.read()
    scenes = set()
    for group in re.findall(r"scenarios? ((?:`\w+`(?:, )?)+)", text):
        scenes.update(re.findall(r"`(\w+)`", group))
    there = {f.removesuffix(".scn") for f in os.listdir(os.path.join(ROOT, "tests", "scenario")) if f.endswith(".scn")}
    assert scenes and scenes <= there, scenes - there


def test_alerts_speak_of_metrics_that_there_are():
    """By name, and by every label that a rule selects or groups by."""
    with open(os.path.join(ROOT, "base", "metric.tbl.h"), encoding="utf-8") as table:
        metrics = {name: set(labels.split(",")) - {""} for name, labels in
                   re.findall(r'^METRIC\(\w+, \w+, "(\w+)", "([\w,]*)"', table.read(), re.M)}
    with open(os.path.join(ROOT, "docs", "alerts.yml"), encoding="utf-8") as page:
        rules = re.findall(r"- alert: (\w+)\n\s+expr: (.*)\n", page.read())
    assert len(rules) >= 8 and len({name for name, _ in rules}) == len(rules)
    for alert, expression in rules:
        used = set(re.findall(r'(?<!")\b((?:holdfast|tool|lease|workflow|protected)_\w+)', expression))
        assert used and used <= set(metrics), (alert, used - set(metrics))
        labels = set(re.findall(r"(\w+)=~?\"", expression)) | {
            label.strip() for group in re.findall(r"by \(([^)]*)\)", expression) for label in group.split(",")}
        assert labels <= set.union(*(metrics[name] for name in used)), (alert, labels)


def test_prometheus_takes_the_alerts():
    deps = os.environ.get("HOLDFAST_DEPS", os.path.join(ROOT, ".deps"))
    promtool = shutil.which("promtool") or os.path.join(deps, "promtool", "promtool")
    done = subprocess.run([promtool, "check", "rules", os.path.join(ROOT, "docs", "alerts.yml")], capture_output=True,
                          text=True, timeout=60, check=False)
    assert done.returncode == 0 and "SUCCESS" in done.stdout, done.stdout + done.stderr
