"""Links, anchors and the names that readers look up in the manual must exist."""

import os
import pathlib
import re
import shutil
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]


def tracked(*patterns):
    names = subprocess.check_output(["git", "ls-files", "-z", "--", *patterns], cwd=ROOT, text=True)
    return [ROOT / name for name in names.split("\0") if (ROOT / name).is_file()]


def read(path):
    return (ROOT / path).read_text(encoding="utf-8")


def prose(page):
    return re.sub(r"^ *```.*?^ *```", "", read(page), flags=re.S | re.M)


def anchors(page):
    """The anchors that GitHub generates for the headings."""
    slugs = [
        re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in re.findall(r"^#+ (.+)", prose(page), re.M)
    ]
    return {f"{slug}-{n}" if n else slug for slug in slugs for n in range(slugs.count(slug))}


def broken_links(page):
    for link in re.findall(r"\]\(([^):\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target)):
            yield link


def test_broken_links_are_detected(tmp_path):
    page = tmp_path / "a.md"
    page.write_text(
        "# The `x.y` option\n```sh\n# comment\n```\n"
        "[ok](a.md#the-xy-option) [ok](https://example.com) `f[0](x)` [bad](b.md) [bad](#comment)\n"
    )
    assert list(broken_links(page)) == ["b.md", "#comment"]


def test_links_and_anchors_resolve():
    pages = tracked("*.md")
    assert ROOT / "README.md" in pages
    assert [f"{page.relative_to(ROOT)}: {link}" for page in pages for link in broken_links(page)] == []


def test_pages_named_in_source_files_exist():
    search = ["git", "grep", "-IoE", r"\b(docs|sdk|share/doc/holdfast)/[A-Za-z/-]+\.md"]
    named = [line.split(":") for line in subprocess.check_output(search, cwd=ROOT, text=True).splitlines()]
    assert named
    missing = [(path, name) for path, name in named if not (ROOT / name.replace("share/doc/holdfast", "docs")).exists()]
    assert missing == []


def test_generated_pages_are_current():
    done = subprocess.run([ROOT / "scripts/reference", "--check"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_a_stale_page_is_reported_and_regenerated(tmp_path):
    for name in ("scripts/reference", "base/metric.tbl.h", "config/holdfast.conf"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "docs/reference").mkdir(parents=True)
    (tmp_path / "docs/reference/cli.md").write_text("# Commands\n")
    environment = {**os.environ, "HOLDFAST_BUILD": str(ROOT / os.environ.get("HOLDFAST_BUILD", "build/debug"))}

    def reference(*flags):
        command = [tmp_path / "scripts/reference", *flags]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    stale = reference("--check")
    assert stale.returncode == 1 and "cli.md" in stale.stderr and "run scripts/reference" in stale.stderr
    assert reference().returncode == 0
    assert reference("--check").returncode == 0


def test_troubleshooting_covers_every_alert():
    alerts = set(re.findall(r"- alert: (\w+)", read("docs/alerts.yml")))
    assert alerts
    assert set(re.findall(r"`(Holdfast\w+)`", read("docs/operations/monitoring.md"))) == alerts


def test_troubleshooting_lists_real_log_events_and_metrics():
    source = "".join(read(path) for path in tracked("*.c", "*.h", ":!tests", ":!drill"))
    first_cells = " ".join(re.findall(r"^\| ([^|]+)", read("docs/operations/monitoring.md"), re.M))
    names = re.findall(r"`([a-z_]+\.[a-z_]+|(?:holdfast|protected|workflow)_\w+)`", first_cells)
    assert names
    assert [name for name in names if f'"{name}"' not in source] == []


def test_the_sample_for_the_drill_names_every_command():
    commands = re.findall(r"^    COMMAND\((\w+), '", read("drill/commands.h"), re.M)
    assert commands
    assert re.findall(r'^# (\w+) = ""$', read("deploy/drill-commands.toml"), re.M) == commands
