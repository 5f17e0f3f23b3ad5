"""The contents of the Debian package, and a task run by its service's command."""

import gzip
import json
import re
import signal

import pytest

from tests.package.installation import (
    DEPLOY,
    PATIENCE,
    ROOT,
    VERSION,
    await_ready,
    login_settings,
    migrate,
    run,
    run_task,
    start,
    tool,
)

UNIT = "usr/lib/systemd/system/holdfast.service"


def test_the_manual_is_installed(package):
    pages = [path.relative_to(ROOT / "docs") for path in (ROOT / "docs").rglob("*") if path.is_file()]
    assert pages
    assert [page for page in pages if not (package / "usr/share/doc/holdfast" / page).is_file()] == []
    assert "## [tool.NAME]" in (package / "usr/share/doc/holdfast/reference/configuration.md").read_text()


def test_contents(package):
    control = (package / "DEBIAN/control").read_text()
    assert f"Version: {VERSION}\n" in control
    assert re.search(r"^Depends:.*libpq5.*librdkafka1", control, re.M)
    assert (package / (package / "DEBIAN/conffiles").read_text().strip("/\n")).is_file()
    share = package / "usr/share"
    assert b".TH HOLDFAST" in gzip.decompress((share / "man/man1/holdfast.1.gz").read_bytes())
    for name in ("holdfast/schemas/json/task.schema.json", "holdfast/logins.sql", "doc/holdfast/copyright"):
        assert (share / name).is_file()
    assert not [*package.rglob("__pycache__"), *package.rglob(".holdfast")]


def test_deployment_files_name_this_version():
    assert f"FROM holdfast:{VERSION}\n" in (DEPLOY / "python/Containerfile").read_text()
    assert f"appVersion: {VERSION}\n" in (DEPLOY / "helm/holdfast/Chart.yaml").read_text()


def test_example_plugin_compiles_against_the_packaged_header(package, tmp_path):
    flags = run("pkg-config", "--cflags", package / "usr/share/pkgconfig/holdfast.pc").split()
    run("gcc", "-shared", "-fPIC", *flags, package / "usr/share/doc/holdfast/examples/plugin/primes.c", cwd=tmp_path)
    assert (tmp_path / "a.out").is_file()


@pytest.mark.parametrize("name", ["holdfast", "holdfast-serve", "holdfast@9465"])
def test_unit_is_valid_and_sandboxed(package, tmp_path, name):
    unit = tmp_path / f"{name}.service"
    packaged = (package / UNIT).with_name(unit.name.replace("9465", ""))
    unit.write_text(packaged.read_text().replace("=/usr/bin", f"={package}/usr/bin"))
    run(tool("systemd-analyze"), "verify", "--man=no", "--recursive-errors=no", unit)
    assert " OK" in run(tool("systemd-analyze"), "security", "--offline=yes", "--threshold=20", unit)


def test_the_examples_of_the_packaged_configuration_are_valid(package, tmp_path):
    text = (package / "etc/holdfast/holdfast.conf").read_text()
    (tmp_path / "conf").write_text(re.sub(r"^; (\[|[a-z_.]+ = )", r"\1", text, flags=re.M))
    assert "venv/bin/python -m holdfast" in run(
        package / "usr/bin/holdfast", "config", "print", "-c", tmp_path / "conf"
    )


def test_service_command_runs_a_task_without_root(package, site):
    command = re.search(r"^ExecStart=(.*)", (package / UNIT).read_text(), re.M)[1].split()
    command = [f"{package}{word}" if word.startswith("/") else word for word in command]
    handler = ["--set", "handler.uid.kind=command", "--set", "handler.uid.command=id -u"]
    migrate(site)
    pod = await_ready(start(site, command + handler, login_settings(site, "holdfast_pod")))
    assert int(json.loads(run_task(site, "uid", "{}"))) != 0
    pod.signal(signal.SIGTERM)
    assert pod.wait(PATIENCE) == 0
